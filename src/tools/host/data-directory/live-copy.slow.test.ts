// Goal: the tools and a start agree on a copy of a running member's directory, as `kubeadm upgrade` makes one, and no copy
// loses what was acknowledged before it began. Method: a simulated member works between any two files of the copy.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { localProblems } from "../../../member/health/problems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import type { Machine } from "../../../sim/machine.ts";
import { type Cluster, started } from "../../../sim/testing/cluster.ts";
import { encodeCompactionRequest } from "../../../wire/generated/etcdserverpb.ts";
import { startOnDamage } from "./facts.ts";
import { inspectDirectory } from "./inspect.ts";
import { oldCopiesOf } from "./old-copies.ts";
import { withSalvaged } from "./salvage.ts";

type Work = (cluster: Cluster, machine: Machine) => Promise<unknown>;
type Copy = Map<string, Uint8Array>;

const LOG = "/data/member/cairn";
const VALUE = "v".repeat(3000);

const write: Work = (cluster, machine) => cluster.put(machine, "during", VALUE);
const fillSegments: Work = async (cluster, machine) => {
  const count = () => pathsOf(machine).filter((path) => path.endsWith(".segment")).length;
  for (const first = count(); count() < first + 3;) await write(cluster, machine);
};
const restart: Work = (cluster, machine) => {
  machine.kill();
  return start(cluster, machine);
};
const wait: Work = (cluster) => cluster.pass(2500);
const checkpoint: Work = (cluster, { member }) =>
  cluster.finish("a checkpoint", member.housekeeping.checkpointNow());
const reclaim: Work = async (cluster, machine) => {
  const request = encodeCompactionRequest({
    revision: machine.member.replica.store.currentRevision,
    physical: true,
  });
  await cluster.call(machine, "KV/Compact", request, () => {});
  await cluster.call(machine, "Maintenance/Defragment", new Uint8Array(), () => {});
};

async function prepared(members: number) {
  const cluster = await started(members);
  const leader = await cluster.leader();
  await cluster.put(leader, "before", "old");
  await checkpoint(cluster, leader);
  await cluster.put(leader, "before", VALUE);
  return { cluster, leader };
}

const pathsOf = ({ disk }: Machine): string[] => [...disk.inodes.keys()].sort();

function copyOf({ disk }: Machine, paths: readonly string[]): Copy {
  return new Map(paths.map((path) => [path, disk.bytesOf(path)]));
}

function putBack(machine: Machine, copy: Copy, isOverFiles = false): void {
  machine.kill();
  if (!isOverFiles) machine.disk.wipe();
  for (const [path, bytes] of copy) machine.disk.place(path, bytes);
}

function placed(copy: Copy): string {
  const top = temporaryDirectory();
  for (const [path, bytes] of copy) {
    mkdirSync(dirname(top + path), { recursive: true });
    writeFileSync(top + path, bytes);
  }
  return top;
}

async function predict(copy: Copy): Promise<string> {
  const facts = await inspectDirectory({ dataDirectory: `${placed(copy)}/data`, walDirectory: "" });
  if (facts.condition === "whole") return "starts";
  assert.ok(facts.isSalvageable);
  const { loss } = await withSalvaged(facts);
  assert.ok(loss.revision >= 3);
  assert.deepEqual(loss.unreadableKeys, []);
  return startOnDamage(facts);
}

async function start(cluster: Cluster, machine: Machine): Promise<string> {
  const refusal = await cluster.finish(
    "a start",
    machine.start().then(() => undefined, String),
  );
  if (refusal !== undefined) {
    assert.match(refusal, /cairn restore --from-member .*--data-dir=\/data/);
    return "refuses";
  }
  const { conditions } = machine.member.replica;
  const outcome = conditions.has("rebuilding") ? "rebuilds" : "starts";
  await cluster.until("it serves", () => conditions.active.every(({ isNotice }) => isNotice));
  assert.equal(await cluster.get(machine, "before"), VALUE);
  return outcome;
}

/** The next start no longer takes the directory for a copy. */
async function keepsWriting(cluster: Cluster, machine: Machine): Promise<void> {
  await cluster.put(machine, "after", "the copy");
  assert.equal(await restart(cluster, machine), "starts");
  assert.equal(await cluster.get(machine, "after"), "the copy");
}

const CASES: readonly (readonly [members: number, works: readonly Work[], outcomes: string])[] = [
  [1, [wait], "starts"],
  [1, [write], "starts"],
  [1, [checkpoint], "starts"],
  [1, [write, reclaim], "starts"],
  [1, [fillSegments], "starts"],
  [1, [fillSegments, checkpoint], "starts"],
  [3, [write], "rebuilds starts"],
  [3, [write, reclaim], "rebuilds starts"],
];

for (const [members, works, expected] of CASES)
  test(`a copy of one of ${members} members during ${works.map(({ name }) => name)} is judged as by its start`, async () => {
    const outcomes = new Set<string>();
    // The order of `cp -r` depends on the file system.
    for (const isReversed of [false, true])
      for (let at = 0, count = 0; at <= count; at++) {
        const { cluster, leader } = await prepared(members);
        const paths = isReversed ? pathsOf(leader).reverse() : pathsOf(leader);
        count = paths.length;
        const first = copyOf(leader, paths.slice(0, at));
        for (const work of works) await work(cluster, leader);
        // The program that copies reports a file that has vanished.
        if (paths.slice(at).some((path) => !leader.disk.inodes.has(path))) continue;
        const copy = new Map([...first, ...copyOf(leader, paths.slice(at))]);
        putBack(leader, copy);
        const outcome = await start(cluster, leader);
        assert.equal(await predict(copy), outcome, `before ${paths[at]}`);
        outcomes.add(outcome);
        if (members === 1) await keepsWriting(cluster, leader);
      }
    assert.equal([...outcomes].sort().join(" "), expected);
  });

for (const works of [
  [write],
  [fillSegments],
  [fillSegments, reclaim],
  [restart, write],
  [restart, fillSegments, reclaim],
  [restart, fillSegments, reclaim, wait, wait],
])
  test(`a copy starts when it is put over the files after ${works.map(({ name }) => name)}`, async () => {
    const { cluster, leader } = await prepared(1);
    const copy = copyOf(leader, pathsOf(leader));
    await write(cluster, leader);
    for (const [path, bytes] of copyOf(leader, [`${LOG}/FLUSHED`])) copy.set(path, bytes);
    for (const work of works) await work(cluster, leader);
    const later = pathsOf(leader).filter((path) => path.endsWith(".segment") && !copy.has(path));
    const written = later.filter((path) => Buffer.from(leader.disk.bytesOf(path)).includes(VALUE));
    putBack(leader, copy, true);
    assert.equal(await predict(copyOf(leader, pathsOf(leader))), "starts");
    assert.equal(await start(cluster, leader), "starts");
    if (works.includes(restart)) assert.equal(await cluster.get(leader, "during"), undefined);
    for (const path of written) assert.ok(pathsOf(leader).some((each) => each.endsWith(basename(path))));
    await keepsWriting(cluster, leader);
  });

/** `from` is where the log ended before three more writes, and `to` where it ends now. */
type Change = (segment: Uint8Array, from: number, to: number) => Uint8Array;
const sector = (offset: number): number => Math.ceil(offset / 512) * 512;
const lateWrites: Change = (bytes, from) => bytes.fill(0, from);

const overtaken: Change = (bytes, from) => bytes.fill(0, from, sector(from + 4000));

/** Kills a single member after three writes, and changes its segment. A copy has the header from before those writes. */
async function changed(kind: "a copy" | "an original", change: Change) {
  const { cluster, leader } = await prepared(1);
  const { disk } = leader;
  await reclaim(cluster, leader);
  await fillSegments(cluster, leader);
  const mark = (at: number) => new DataView(disk.bytesOf(`${LOG}/FLUSHED`).buffer).getUint32(at, true);
  while (mark(48) < 4096 || mark(48) > 30_000) await write(cluster, leader);
  const [from, path] = [mark(48), `${LOG}/${String(mark(40)).padStart(10, "0")}.segment`];
  const [listed, header] = [pathsOf(leader), disk.bytesOf(path).slice(0, 64)];
  for (let i = 0; i < 3; i++) await cluster.put(leader, `late-${i}`, VALUE);
  const revision = leader.member.replica.store.currentRevision;
  const bytes = change(disk.bytesOf(path), from, mark(48));
  if (kind === "a copy") bytes.set(header);
  putBack(
    leader,
    copyOf(leader, kind === "a copy" ? listed.filter((each) => disk.inodes.has(each)) : pathsOf(leader)).set(
      path,
      bytes,
    ),
  );
  return { cluster, leader, revision };
}

for (const [kind, what, outcome, change] of [
  ["a copy", "lacks the last writes", "starts", lateWrites],
  ["an original", "lacks the last writes", "refuses", lateWrites],
  ["a copy", "was overtaken by the member", "starts", overtaken],
  ["an original", "has a stale page", "refuses", overtaken],
  ["a copy", "has overtaken a write", "starts", (bytes, from) => bytes.fill(0, from + 1000)],
  ["a copy", "has lost the end of an earlier write", "refuses", (bytes, from) => bytes.fill(0, from - 1000)],
  ["an original", "has a garbled write", "refuses", (bytes, _, to) => bytes.fill(1, to - 1000, to - 996)],
  ["a copy", "is cut off at a record", "refuses", (bytes, from) => bytes.slice(0, from)],
  ["a copy", "is cut off in its zeros", "refuses", (bytes, from) => bytes.fill(0, from).slice(0, from + 700)],
] satisfies ["a copy" | "an original", string, string, Change][])
  test(`${kind} that ${what} ${outcome}`, async () => {
    const { cluster, leader } = await changed(kind, change);
    assert.equal(await start(cluster, leader), outcome);
    if (outcome === "starts") await keepsWriting(cluster, leader);
  });

test("a start that lacks writes is a restore, and keeps their records for the salvage", async () => {
  const { cluster, leader, revision } = await changed("a copy", overtaken);
  const top = placed(copyOf(leader, pathsOf(leader)));
  assert.equal(
    (await inspectDirectory({ dataDirectory: `${top}/data`, walDirectory: "" })).isEarlierCopy,
    true,
  );
  await start(cluster, leader);
  const replica = () => leader.member.replica;
  const { currentRevision, compactedRevision } = replica().store;
  assert.ok(currentRevision > revision + 1e9 && compactedRevision === currentRevision);
  await restart(cluster, leader);
  assert.equal(replica().store.currentRevision, currentRevision);
  const message = `its data ended at revision ${revision - 3}, and continues at ${currentRevision}`;
  assert.ok(localProblems(replica()).join().endsWith(message));
  const directories = { dataDirectory: `${placed(copyOf(leader, pathsOf(leader)))}/data`, walDirectory: "" };
  const { later, notes } = oldCopiesOf(directories);
  const { loss } = await withSalvaged(await inspectDirectory({ dataDirectory: later[0]!, walDirectory: "" }));
  assert.deepEqual([loss.laterKeys, loss.gap?.isCrossed], [["late-2"], true]);
  await leader.disk.remove(`${LOG}/${basename(notes[0]!)}`);
  await cluster.until("the notice ends", () => localProblems(replica()).length === 0);
});

test("a whole copy that is put over a restore of a torn one has all its writes", async () => {
  const cluster = await started(1);
  const leader = await cluster.leader();
  await cluster.put(leader, "before", VALUE);
  const torn = copyOf(leader, pathsOf(leader));
  for (const key of ["first", "second"]) await cluster.put(leader, key, "v");
  const whole = copyOf(leader, pathsOf(leader));
  putBack(leader, torn.set(`${LOG}/FLUSHED`, whole.get(`${LOG}/FLUSHED`)!));
  await start(cluster, leader);
  await write(cluster, leader);
  const { currentRevision } = leader.member.replica.store;
  putBack(leader, whole, true);
  assert.equal(await start(cluster, leader), "starts");
  assert.deepEqual([await cluster.get(leader, "first"), await cluster.get(leader, "second")], ["v", "v"]);
  assert.ok(leader.member.replica.store.compactedRevision > currentRevision);
  await keepsWriting(cluster, leader);
});

test("a restore is finished by the next start, at whichever operation the power fails", async () => {
  for (let at = 1, hasFailed = true; hasFailed; at++) {
    const { cluster, leader, revision } = await changed("a copy", overtaken);
    let count = 0;
    leader.fault = (kind) => (kind !== "read" && kind !== "open" && ++count === at ? "crash" : undefined);
    hasFailed = !(await cluster.finish("a start", leader.start()));
    leader.fault = undefined;
    assert.equal(await restart(cluster, leader), "starts");
    assert.ok(leader.member.replica.store.compactedRevision > revision, `operation ${at}`);
    const kept = pathsOf(leader).filter((path) => path.includes("/set-aside/"));
    assert.ok(
      kept.some((path) => Buffer.from(leader.disk.bytesOf(path)).includes("late-2")),
      `operation ${at}`,
    );
  }
});

for (const [seconds, outcome] of [
  [0, "starts"],
  [3, "refuses"],
] as const)
  test(`a copy of a running 0.3.0 whose mark was read ${seconds} s after its segment ${outcome}`, async () => {
    const { cluster, leader } = await prepared(1);
    const copy = copyOf(
      leader,
      pathsOf(leader).filter((path) => !path.includes("WITNESS")),
    );
    await cluster.put(leader, "late", "v");
    await cluster.pass(1000 * seconds);
    const marks = Buffer.from(leader.disk.bytesOf(`${LOG}/FLUSHED`));
    // That release wrote a checksum of inodes there.
    for (const at of [0, 32]) {
      marks.writeUInt32LE(0xc0ffee, at + 24);
      marks.writeUInt32LE(crc32(marks.subarray(at, at + 28)), at + 28);
    }
    putBack(leader, copy.set(`${LOG}/FLUSHED`, marks));
    assert.equal(await start(cluster, leader), outcome);
  });

test("a copy that has lost its newest segments is refused", async () => {
  const { cluster, leader } = await prepared(1);
  await fillSegments(cluster, leader);
  await wait(cluster, leader);
  const newest = new DataView(leader.disk.bytesOf(`${LOG}/FLUSHED`).buffer).getUint32(40, true);
  const isLost = (path: string) => Number(/(\d+)\.segment$/.exec(path)?.[1]) >= newest;
  putBack(
    leader,
    copyOf(
      leader,
      pathsOf(leader).filter((path) => !isLost(path)),
    ),
  );
  assert.equal(await start(cluster, leader), "refuses");
});

test("a member that has lost its first segment, and kept the prepared one, is refused", async () => {
  const cluster = await started(1);
  const leader = await cluster.leader();
  const segments = () => pathsOf(leader).filter((path) => path.endsWith(".segment"));
  while (segments().length < 2) await cluster.put(leader, "before", "v".repeat(100));
  putBack(
    leader,
    copyOf(
      leader,
      pathsOf(leader).filter((path) => path !== segments()[0]),
    ),
  );
  await assert.rejects(cluster.finish("a start", leader.start()), /the segment is missing/);
});

test("a copy of a stopped member must have every write", async () => {
  const { cluster, leader } = await prepared(1);
  const segments = copyOf(
    leader,
    pathsOf(leader).filter((path) => path.endsWith(".segment")),
  );
  await write(cluster, leader);
  await cluster.finish("a stop", leader.stop());
  putBack(leader, segments, true);
  assert.equal(await start(cluster, leader), "refuses");
});

for (const torn of [1, 3])
  test(`three copies, of which ${torn} show a lost write, ${torn === 1 ? "elect a leader" : "wait for an operator"}`, async () => {
    const { cluster, leader } = await prepared(3);
    await wait(cluster, leader);
    const before = cluster.machines.map((machine) =>
      copyOf(
        machine,
        pathsOf(machine).filter((path) => path.endsWith(".segment")),
      ),
    );
    await write(cluster, leader);
    await cluster.pass(100);
    for (const [at, machine] of cluster.machines.entries())
      putBack(machine, new Map([...copyOf(machine, pathsOf(machine)), ...(at < torn ? before[at]! : [])]));
    for (const machine of cluster.machines) await cluster.finish("a start", machine.start());
    if (torn === 1) assert.equal(await cluster.get(await cluster.leader(), "during"), VALUE);
    else
      await cluster.until(
        "a report",
        () => cluster.lines.some((line) => line.includes("waiting for a leader")),
        60_000,
      );
  });
