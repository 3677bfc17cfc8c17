// Goal: a copy with a write that the other lacks is never called contained, unless no evidence of the loss is left, and
// ordinary copies raise no alarm. Method: seeded histories in a model that remembers every revision, and single cases.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { SeededRandom } from "../../../sim/random.ts";
import { compareCopies } from "./compare.ts";
import type { Copy, KeyState, KeyVersion } from "./copy.ts";
import { originRevision, restoredIdentity } from "./origin.ts";
import { type CopySource, readAndCompare } from "./sources.ts";

const NOW = Date.UTC(2026, 11, 26);
const SEEDS = 3000;
const ONLY_KEYS = { authRevision: 1, hasAuth: false, leases: [] };

/** One copy, with the state after each revision of its history and of the histories that it was restored from. */
class Model {
  states: KeyState[] = [{ revision: 1, keys: new Map() }];
  clusterId: bigint | undefined = 7n;
  compacted = 0;

  get last(): KeyState {
    return this.states.at(-1)!;
  }

  /** Writes one revision. An undefined value deletes the key. */
  write(changes: Record<string, number | undefined>): this {
    const keys = new Map(this.last.keys);
    const modRevision = this.last.revision + 1;
    for (const [key, checksum] of Object.entries(changes)) {
      const { createRevision = modRevision, version = 0 } = keys.get(key) ?? {};
      if (checksum === undefined) keys.delete(key);
      else keys.set(key, { createRevision, modRevision, version: version + 1, checksum, hasLease: false });
    }
    this.states.push({ revision: modRevision, keys });
    return this;
  }

  put(...keys: string[]): this {
    for (const key of keys) this.write({ [key]: 1 });
    return this;
  }

  /** The first `length` states as another copy. */
  clone(length = this.states.length): Model {
    return Object.assign(new Model(), { states: this.states.slice(0, length), clusterId: this.clusterId });
  }

  compact(revision = this.last.revision): this {
    this.compacted = Math.max(this.compacted, revision);
    return this;
  }

  bump(revision: number): this {
    this.states.push({ revision, keys: this.last.keys });
    return this.compact();
  }

  restore(from: "member" | "file" = "member", now = NOW): this {
    const origin = { clusterId: from === "file" ? undefined : this.clusterId, revision: this.last.revision };
    const { clusterId, revision } = restoredIdentity(origin, 0, now);
    this.clusterId = clusterId;
    return this.bump(revision);
  }

  readonly stateFrom = (from: number): KeyState =>
    this.states.find(({ revision }) => revision >= Math.max(from, this.compacted))!;

  source(name: string, more: Partial<Copy> = {}): CopySource {
    const copy = {
      ...ONLY_KEYS,
      name,
      condition: "whole",
      clusterId: this.clusterId,
      revision: this.last.revision,
    } as const;
    return async () => ({ copy: { ...copy, ...more }, stateFrom: async (from) => this.stateFrom(from) });
  }
}

const compare = (givenUp: Model, stays: Model, mine?: Partial<Copy>, theirs?: Partial<Copy>) =>
  readAndCompare(givenUp.source("m1", mine), stays.source("the cluster", theirs));

/** Few keys and few values, so that different histories often look alike. */
function writeAtRandom(model: Model, random: SeededRandom, count: number): void {
  const keys = random.pick([2, 6, 40]);
  for (let i = 0; i < count; i++) {
    const changes: Record<string, number | undefined> = {};
    do {
      const key = `k${random.below(keys)}`;
      changes[key] = model.last.keys.has(key) && random.once(4) ? undefined : random.below(2);
    } while (random.once(5));
    model.write(changes);
  }
}

/** Like Kubernetes: objects that stay, heartbeats that are overwritten, and pods that come and go. */
function runWorkload(model: Model, random: SeededRandom, count: number): void {
  for (let i = 0; i < count; i++) {
    const pod = [...model.last.keys.keys()].find((key) => key.startsWith("pod"));
    const value = random.below(2 ** 30);
    if (random.once(10)) model.write({ [`object${value}`]: value });
    else if (random.once(6)) model.write({ [`pod${value}`]: value });
    else if (pod !== undefined && random.once(4)) model.write({ [pod]: undefined });
    else model.write({ [`heartbeat${random.below(3)}`]: value });
  }
}

function installed(random: SeededRandom): Model {
  const model = new Model();
  for (let i = 0; i < 12; i++) model.write({ [`role${i}`]: random.below(2 ** 30) });
  return model;
}

/** Whether some writes after `from` lead to exactly `to`. No observer of the two states can then detect a fork. */
function canFollow(from: KeyState, to: KeyState): boolean {
  return [...to.keys].every(([key, wanted]) => {
    if (wanted.createRevision > from.revision) return true;
    let held: KeyVersion | undefined = from.keys.get(key);
    if (held === undefined) return false;
    const first = Math.max(from.revision + 1, wanted.modRevision - (wanted.version - held.version) + 1);
    for (let modRevision = first; modRevision <= wanted.modRevision; modRevision++)
      held = { ...held, modRevision, version: held.version + 1, checksum: wanted.checksum };
    return isDeepStrictEqual(held, wanted);
  });
}

/** Returns a copy, and a cluster that has its first `kept` states and then went its own way. */
function accident(random: SeededRandom, start: Model, write: typeof writeAtRandom) {
  write(start, random, random.between(1, 30));
  const { length } = start.states;
  const kept = random.pick([1, length, random.between(1, length), Math.max(1, length - 1)]);
  const stays = start.clone(kept);
  if (random.once(2)) write(stays, random, random.below(40));
  const restore = random.pick(["member", "file", "etcdutl", "twice", "no", "no", "no"] as const);
  if (restore === "etcdutl") stays.bump(stays.last.revision + 1e9);
  else if (restore === "twice")
    stays
      .restore()
      .put("between")
      .restore("member", NOW + 1000);
  else if (restore !== "no") stays.restore(restore);
  write(stays, random, random.below(40));
  for (const model of [start, stays]) if (!random.once(3)) model.compact(random.pick(model.states).revision);
  return { givenUp: start, stays, isPrefix: stays.states.includes(start.last), restore };
}

test("a copy is contained only if no evidence of a loss is left, and is never wrongly called forked", async () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < SEEDS; seed++) {
    const { givenUp, stays, isPrefix, restore } = accident(
      new SeededRandom(seed),
      new Model(),
      writeAtRandom,
    );
    const { relation, isContained, isProven, text, lostKeys = [] } = await compare(givenUp, stays);
    const about = `seed ${seed}: ${text}`;
    for (const key of lostKeys)
      assert.ok(
        givenUp.states.some(({ keys }) => keys.has(key)),
        `${about}: it never had ${key}`,
      );
    const [mine, theirs] = [
      givenUp.last,
      stays.stateFrom(Math.min(givenUp.last.revision, stays.last.revision)),
    ];
    seen.add(`${relation} ${isProven}`);
    if (isPrefix) assert.ok(isContained || (relation === "unknown" && theirs !== mine), about);
    if (!isContained) continue;
    assert.ok(canFollow(mine, theirs), about);
    if (isProven) for (const [key, held] of mine.keys) assert.deepEqual(theirs.keys.get(key), held, about);
    else assert.ok(stays.compacted > mine.revision && restore !== "etcdutl" && restore !== "twice", about);
  }
  const expected = [
    "ahead true",
    "behind false",
    "behind true",
    "equal true",
    "forked true",
    "unknown false",
  ];
  assert.deepEqual([...seen].sort(), expected);
});

test("under a workload like Kubernetes', old members raise no alarm, and a wipe or a restore of less is always seen", async () => {
  for (let seed = 0; seed < SEEDS / 10; seed++) {
    const random = new SeededRandom(seed);
    const member = installed(random);
    runWorkload(member, random, random.between(1, 40));
    const outcome = async (cluster: Model): Promise<string> => {
      runWorkload(cluster, random, 100);
      return (await compare(member, cluster.compact())).relation;
    };
    const [better, worse] = [member.clone(), member.clone(member.states.length - 1)];
    runWorkload(better, random, random.below(20));
    const from = random.pick(["member", "file"] as const);
    const clusters = [member.clone(), better.restore(from), worse.restore(from), installed(random)];
    const relations = [];
    for (const cluster of clusters) relations.push(await outcome(cluster));
    assert.deepEqual(relations, ["behind", "behind", "ahead", "forked"], `seed ${seed}`);
  }
});

test("a loss is spelled out with its revisions and some of its keys", async () => {
  const old = new Model().put("a", "gone");
  const member = old.clone().put("b", "c", "d").write({ gone: undefined });
  assert.equal(
    (await compare(member, old.clone().restore().put("later"))).text,
    'm1 (4 keys at revision 7) is ahead of the cluster (restored from revision 3). Giving it up loses revisions 4 to 7, with changes to 4 keys, such as "b", "c", "d".',
  );
  assert.equal(
    (await compare(old.clone().put("\xff"), old.clone().put("a", "a").compact())).text,
    'm1 (3 keys at revision 4) and the cluster (revision 5) have different histories. Giving up the former may lose its changes to 2 keys: "a", "\\xff". The cluster has 1 of them too, and keeps its own value, which may be the same.',
  );
});

test("a fork counts every key that only the staying copy has", async () => {
  const old = new Model().put("a", "b", "c").restore().put("d", "e");
  assert.match((await compare(new Model().put("new"), old)).text, /keeps 5 keys that m1 has deleted/);
});

test("a restore of older data is not called ahead, and its writes are still a loss", async () => {
  const early = new Model().put("a");
  const later = Object.assign(early.clone().put("b", "c"), { clusterId: undefined });
  const { text, isContained } = await compare(early.clone().restore("file").put("own"), later);
  assert.match(
    text,
    /restored from revision 2, .* since that restore, with changes to 1 key: "own".* keeps 2/,
  );
  assert.equal(isContained, false);
});

test("a rolled-back cluster that overwrote and compacted its traces does not outvote most of a copy's keys", async () => {
  const old = new Model().put("old");
  const cluster = old.clone().put("x", "x", "x", "x").write({ x: undefined }).compact();
  const { relation, isPlausible, lostKeys } = await compare(old.clone().put("a", "b", "c"), cluster);
  assert.deepEqual([relation, isPlausible, lostKeys?.length], ["unknown", false, 3]);
});

test("two restores of one file differ only by what was written since", async () => {
  const file = new Model().put("a", "b");
  const [first, second] = [file.clone().restore("file"), file.clone().restore("file", NOW + 1)];
  file.clusterId = undefined;
  assert.equal((await compare(first, file)).relation, "equal");
  assert.equal((await compare(first, second)).relation, "behind");
  assert.equal((await compare(first.put("c"), file)).relation, "ahead");
  assert.equal((await compare(first, second)).relation, "unknown");
});

test("uncommitted entries are never contained, and are a certain loss unless a later leader has replaced them", async () => {
  const base = new Model().put("a", "b");
  const member = base.clone().put("c", "d");
  const relation = async (stays: Model, term: number, committedRevision = 3) =>
    (await compare(member, stays, { term: 2, committedRevision }, { term })).relation;
  assert.equal(await relation(base, 3), "unknown");
  assert.equal(await relation(base.clone().put("e", "e", "e").compact(), 3), "unknown");
  assert.equal(await relation(base.clone().put("e").restore(), 2), "unknown");
  assert.equal(await relation(base, 2), "ahead");
  assert.equal(await relation(base.clone().restore(), 3), "ahead");
  assert.equal(await relation(base, 3, 4), "ahead");
  assert.equal(await relation(base.clone().put("e", "e"), 3, 4), "forked");
});

test("a write beyond the stored commit index is not given up to a second restore of the same file", async () => {
  const file = new Model().put("a");
  const second = file
    .clone()
    .restore("file", NOW + 1000)
    .put("other");
  for (const key of ["a", "new"]) {
    const first = file.clone().restore("file");
    const committedRevision = first.last.revision;
    assert.equal((await compare(first.put(key), second, { committedRevision })).isContained, false, key);
  }
});

test("damage and changes to users are never overlooked", async () => {
  const member = new Model().put("a");
  const damaged = await compare(member, member.clone().put("b"), { condition: "partial" });
  assert.deepEqual([damaged.relation, damaged.isPlausible], ["unknown", true]);
  assert.equal((await compare(member, new Model(), { condition: "partial" })).relation, "ahead");
  assert.equal((await compare(member, member, { authRevision: 3 }, { authRevision: 2 })).relation, "ahead");
  assert.equal(
    (await compare(new Model(), member, { authRevision: 3 }, { authRevision: 1 })).relation,
    "ahead",
  );
});

test("users and leases that cannot be read are not taken for contained", async () => {
  const member = new Model().put("a");
  const noAuth = { authRevision: undefined, hasAuth: undefined };
  const cases: [mine: Partial<Copy>, theirs: Partial<Copy>, expected: string][] = [
    [noAuth, {}, "unknown"],
    [noAuth, noAuth, "unknown"],
    [{ authRevision: 3 }, noAuth, "unknown"],
    [{ leases: undefined }, {}, "unknown"],
    [{ leases: [1n] }, { leases: undefined }, "unknown"],
    [{}, { ...noAuth, leases: undefined }, "equal"],
  ];
  for (const [mine, theirs, expected] of cases)
    assert.equal((await compare(member, member, mine, theirs)).relation, expected);
});

test("without keys, only a hash shows that a copy is contained", () => {
  const member: Copy = {
    ...ONLY_KEYS,
    name: "m1",
    condition: "whole",
    clusterId: 7n,
    revision: 50,
    term: 2,
    index: 60,
    commitIndex: 60,
  };
  const hashes = (hash: number, compactRevision = 10) => ({
    hashes: [{ revision: 50, compactRevision, hash }],
  });
  const restored = (revision: number) => restoredIdentity({ clusterId: 7n, revision }, 0, NOW);
  const later = { revision: 90, index: 100, term: 3 };
  const cases: [mine: Partial<Copy>, theirs: Partial<Copy>, expected: string][] = [
    [{}, {}, "plausible"],
    [{}, later, "plausible"],
    [{}, { ...later, clusterId: 8n }, "unknown"],
    [{}, { ...later, revision: 1e9 }, "unknown"],
    [{}, { revision: 49, term: 3 }, "ahead"],
    [{ commitIndex: 59 }, { revision: 49, term: 3 }, "plausible"],
    [{}, { revision: 52, index: 55 }, "forked"],
    [{}, restored(50), "plausible"],
    [{}, restored(49), "ahead"],
    [hashes(1), hashes(1), "equal"],
    [hashes(1), { ...later, ...hashes(1) }, "behind"],
    [hashes(1), { ...later, ...hashes(2) }, "forked"],
    [hashes(1), { ...later, ...hashes(2, 20) }, "plausible"],
    [{ condition: "empty" }, { condition: "unreadable" }, "behind"],
    [{}, { condition: "empty", clusterId: undefined }, "ahead"],
    [{}, { condition: "unreadable" }, "unknown"],
    [{ condition: "unreadable" }, later, "unknown"],
    [{ condition: "partial", revision: undefined }, later, "plausible"],
    [{ condition: "partial", revision: undefined }, { index: 5 }, "ahead"],
  ];
  for (const [mine, theirs, expected] of cases) {
    const { relation, isPlausible, text } = compareCopies({ ...member, ...mine }, { ...member, ...theirs });
    assert.equal(isPlausible ? "plausible" : relation, expected, text);
  }
});

test("a restored cluster's id records its origin, and its revision exceeds that of every earlier restore", () => {
  const origin = { clusterId: 7n, revision: 2 ** 50 + 3 };
  const first = restoredIdentity(origin, 0, NOW);
  // Existing clusters depend on this encoding.
  assert.deepEqual(first.clusterId, 0x82dbeac000000003n);
  assert.ok(first.revision >= origin.revision + 1e9);
  assert.match(first.warnings.join(), /more than 14 digits/);
  for (const distance of [-1e8, -4, 0, 1e8])
    assert.equal(
      originRevision(first.clusterId, { ...origin, revision: origin.revision + distance }),
      origin.revision,
    );
  assert.equal(originRevision(first.clusterId, { ...origin, clusterId: 8n }), undefined);
  assert.equal(originRevision(first.clusterId, { ...origin, revision: 3 }), undefined);
  const second = restoredIdentity(origin, 0, NOW + 1000);
  assert.ok(second.clusterId !== first.clusterId && second.revision >= first.revision + 1000);
  for (const now of [0, NOW, Date.UTC(2300, 0)]) {
    const { revision, warnings } = restoredIdentity(origin, second.revision, now);
    assert.ok(revision >= second.revision + 1e9);
    assert.match(warnings.join(), /Check the clock/);
  }
  assert.throws(() => restoredIdentity(origin, 2 ** 53 - 2, NOW), /maximum revision/);
});

test("with any clock, a restored revision stays below 10^14, and a later restore is higher", () => {
  for (const year of [1970, 2025, 2026, 2027, 2085, 2087, 2300, 9999])
    for (const revision of [1, 3e9, 5e13, 9.9e13]) {
      const restore = (millis: number) =>
        restoredIdentity({ clusterId: 7n, revision }, 0, Date.UTC(year, 0) + millis).revision;
      assert.ok(
        revision < restore(0) && restore(0) + 1000 <= restore(1000) && restore(1000) < 1e14,
        `${year}`,
      );
    }
  const origin = { clusterId: 7n, revision: 9 };
  assert.ok(restoredIdentity(origin, 1e14 - 100, NOW).revision < 1e14);
  const { revision, warnings } = restoredIdentity(origin, 0, NOW);
  // Later versions must not restore below this.
  assert.deepEqual([revision, warnings], [1_551_880_000_000, []]);
});

test("a bump leaves headroom below 2^53, and warns just below 10^14", () => {
  const bumped = (bump: number) => restoredIdentity({ clusterId: 7n, revision: 2 }, 0, NOW, bump);
  assert.throws(() => bumped(2 ** 53 - 4), /maximum revision/);
  assert.match(bumped(1e14 - 1000).warnings.join(), /after 998 writes.*Lua/);
  assert.deepEqual(bumped(5e13).warnings, []);
});
