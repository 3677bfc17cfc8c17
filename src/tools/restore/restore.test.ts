// Goal: a restore begins only if no other member runs, the directory is the member's, and every loss is accepted. It never
// discards the writes since an earlier restore, and never reports success over other data. Method: the command against a
// cluster in memory, with an input on each side of each refusal. Most runs are ended before their first step.
import assert from "node:assert/strict";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SilentExit } from "../../cli/exit.ts";
import { RESTORE_FENCE } from "../../member/directory/layout.ts";
import { memberFiles } from "../../member/testing/snapshots.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { HEADER_BYTES } from "../../storage/log/files/format.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { snapshotOf } from "../backup/testing/model.ts";
import { listed } from "../host/cluster/peer.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { History } from "../host/testing/history.ts";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { LocalNode, type Options, type Situation } from "../member/testing/local-node.ts";
import { MemoryCluster } from "../member/testing/memory-cluster.ts";
import { withPeerUrls } from "./destination.ts";
import { lastSteps, nextAfterRestore } from "./finish.ts";
import { rivalSteps } from "./others.ts";
import { type Receipt, readReceipt, writeReceipt } from "./receipt.ts";
import { restoreCluster } from "./restore.ts";
import { OWN_DATA, type Snapshot, type Source } from "./source.ts";

/** The outcome of a run that has passed all checks. */
const BEGINS = /^begins$/;
const STOPPED: Situation = { own: "stopped", others: ["stopped", "stopped"] };
const ACCEPT = { acceptsLoss: true };

type Case = Options & {
  readonly situation?: Partial<Situation>;
  readonly facts?: Partial<DirectoryFacts>;
  /** By default the snapshot has the cluster's newest revision, which is 4. */
  readonly snapshot?: Partial<Snapshot> | "own data";
  readonly arrange?: (local: LocalNode) => unknown;
  /** The number of steps that are carried out. */
  readonly steps?: number;
  /** The node of an earlier run. */
  readonly node?: LocalNode;
};

async function restore({ situation, facts = {}, snapshot, arrange, steps = 0, node, ...options }: Case) {
  const local = Object.assign(node ?? new LocalNode({ ...STOPPED, ...situation }), { facts });
  const bytes = bytesSource(snapshotOf(local.cluster.history));
  const source: Source =
    snapshot === "own data"
      ? OWN_DATA
      : { name: "the file", id: "file", open: (use) => use({ bytes, ...snapshot }) };
  arrange?.(local);
  let left = steps;
  const errors: unknown[] = [];
  const { refusal = "ends", text } = await local.run(async (procedure) => {
    const onStep = (): void => {
      if (left-- === 0) throw new Refusal("begins");
      procedure.onStep();
    };
    const invocation = { ...procedure.invocation, err: (text: string) => void errors.push(text) };
    await restoreCluster({ ...procedure, invocation, onStep }, source).catch((error: unknown) => {
      throw error instanceof SilentExit ? new Refusal(errors.join("")) : error;
    });
  }, options);
  return { local, refusal, text };
}

async function judge(
  rows: readonly (readonly [what: string, given: Case, expected: RegExp])[],
): Promise<void> {
  for (const [what, given, expected] of rows) {
    const { refusal } = await restore(given);
    assert.match(refusal, expected, `${what}: ${refusal}`);
  }
}

function plantReceipt({ dataDirectory }: LocalNode, changes: Partial<Receipt> = {}): void {
  const flags = { givesUpNewerWrites: false, isBehindBackup: false, hadAcceptLoss: false, isFinished: true };
  const receipt = { source: "file", time: 0, clusterId: "c", revision: 4, stopped: [], gone: [], ...flags };
  writeReceipt(`${dataDirectory}/member`, { ...receipt, ...changes }, undefined);
}

test("a restore needs every other member stopped or named as gone, and runs on one node", async (t) => {
  useVirtualTime(t);
  const beside = (...others: Situation["others"]): Case => ({ situation: { others } });
  const byHand = (name: string): Case => ({
    arrange: (local) => {
      local.hasService = false;
      local.facts = { members: local.cluster.members.map((one, at) => (at === 1 ? { ...one, name } : one)) };
    },
  });
  const running = { ...beside("up", "stopped"), snapshot: "own data" } as const;
  await judge([
    ["all are stopped", {}, BEGINS],
    ["one runs", { ...beside("stopped", "up"), ...ACCEPT, gone: ["c"] }, /Still running: c\./],
    ["one runs with the same data", running, /Still running: b\./],
    [
      "one runs with newer data",
      { ...running, situation: { others: ["up", "stopped"], data: "behind" } },
      /^b has newer data than a/,
    ],
    [
      "one was restored",
      { ...running, arrange: ({ cluster }) => cluster.nodes[1]!.clusterId++ },
      /^b serves another cluster/,
    ],
    [
      "one was restored, and this node is wiped",
      {
        situation: { others: ["up", "stopped"], data: "none" },
        arrange: ({ cluster }) => cluster.nodes[1]!.clusterId++,
      },
      /^b serves another cluster/,
    ],
    [
      "the others serve, and this node is wiped",
      { situation: { others: ["up", "up"], data: "none" } },
      /Still running: b, c/,
    ],
    [
      "two are unreachable, and one is gone",
      { ...beside("off", "off"), gone: ["b"] },
      /^c cannot be reached/,
    ],
    ["both are gone", { ...beside("off", "off"), gone: ["b", "c"] }, BEGINS],
    [
      "a wiped node knows the others from its settings",
      { situation: { others: ["off", "stopped"], data: "none" } },
      /^b cannot be reached/,
    ],
    ["it is started by hand, and has the first name", byHand("b"), BEGINS],
    ["another has the first name", byHand("0"), /one node only.* --only-here$/],
    ["the operator confirms it", { ...byHand("0"), flags: { "only-here": true } }, BEGINS],
  ]);
});

test("a restore replaces only a directory that is the member's own, and that it can read", async (t) => {
  useVirtualTime(t);
  const withLog = (path: string): Case => ({
    arrange: (local) => Object.assign(local, { walDirectory: local.dataDirectory + path }),
  });
  const flags = { "journal-url": "postgres://db" };
  const own = { snapshot: "own data", flags: { "from-member": true } } as const;
  await judge([
    ["a replica", { arrange: ({ settings }) => Object.assign(settings, { flags }) }, /belongs to a replica/],
    ["a log inside the member directory", withLog("/member/logs"), BEGINS],
    ["a log around it", withLog("/member"), /use a separate directory/],
    ["a newer format", { facts: { hasOtherFormat: true, problem: "newer" } }, /^newer/],
    ["a wrong place", { facts: { isMisplaced: true, problem: "misplaced" } }, /^misplaced/],
    [
      "an unreadable directory",
      { facts: { condition: "unreadable" }, ...ACCEPT },
      /may contain the newest data/,
    ],
    ["a damaged one", { facts: { condition: "damaged" }, ...ACCEPT }, BEGINS],
    ["a log that is elsewhere", { facts: { isLogMissing: true }, ...ACCEPT }, /its log is not in/],
    ["its own data", own, BEGINS],
    [
      "its own data without a log",
      { ...own, facts: { isLogMissing: true } },
      /--from-member cannot work here/,
    ],
    ["its own data on a wiped node", { ...own, situation: { data: "none" } }, /is empty: restore on another/],
    ["more data than the disk holds", { ...own, facts: { liveBytes: 2 ** 60 } }, /of free space/],
    [
      "a member that nothing can stop",
      { situation: { own: "up" }, arrange: (local) => Object.assign(local, { hasService: false }) },
      /stop this member first/,
    ],
  ]);
});

test("a restore gives up a write only with --accept-loss, and never repeats a revision", async (t) => {
  useVirtualTime(t);
  const bumped = (bump: number, more: Case = {}): Case => ({
    flags: { "bump-revision": `${bump}` },
    ...more,
  });
  const ahead = { situation: { data: "ahead" } } as const;
  const stalled = { situation: { own: "stalled" } } as const;
  const quota = (bytes: number): Case => ({
    facts: { format: "etcd" },
    arrange: ({ settings }) => Object.assign(settings, { flags: { "quota-backend-bytes": `${bytes}` } }),
  });
  await judge([
    ["the directory has one write more", ahead, /needs --accept-loss/],
    ["that is accepted", { ...ahead, ...ACCEPT }, BEGINS],
    ["it has one write less", { situation: { data: "behind" } }, BEGINS],
    ["it has another history", { situation: { data: "forked" } }, /needs --accept-loss/],
    ["the backup has later writes", { snapshot: { loss: "Later writes." } }, /needs --accept-loss/],
    ["the snapshot has all that is only in memory", stalled, BEGINS],
    ["it lacks one such write", { situation: { own: "stalled", data: "ahead" } }, /only in its memory/],
    ["there is no snapshot of it", { ...stalled, snapshot: "own data" }, /only in its memory/],
    ["the bump reaches the directory's revision", bumped(1, { ...ahead, ...ACCEPT }), /must be above 1$/],
    ["it exceeds it", bumped(2, { ...ahead, ...ACCEPT }), BEGINS],
    ["it reaches the backup's revision", bumped(6, { snapshot: { highest: 10 } }), /must be above 6$/],
    [
      "it reaches that of an earlier restore",
      bumped(6, { arrange: (local) => plantReceipt(local, { source: "another", revision: 10 }) }),
      /must be above 6$/,
    ],
    ["it reaches 2^52", bumped(2 ** 52 - 4), BEGINS],
    ["it exceeds that", bumped(2 ** 52 - 3), /maximum revision/],
    ["etcd's quota is too small", quota(10_000), /^etcd would need/],
    ["it suffices", quota(100_000), BEGINS],
  ]);
});

test("the plan names the users that come back or are lost, and warns if authentication ends", async (t) => {
  useVirtualTime(t);
  const back = "are restored, with their old passwords: back";
  for (const [users, restored, expected] of [
    [[], [], []],
    [
      ["kept", "lost"],
      ["back", "kept"],
      [back, "are lost: lost"],
    ],
    [["lost"], [], ["are lost: lost", "authentication is disabled"]],
  ] as const) {
    const bytes = bytesSource(snapshotOf(new History(), restored));
    const { text } = await restore({ facts: { users }, snapshot: { bytes } });
    assert.deepEqual(
      [...(text.match(/are (restored, with|lost:).*|authentication is disabled/g) ?? [])],
      expected,
    );
  }
});

test("a write that arrives between the plan and the stop ends the restore, unless its loss is accepted", async (t) => {
  useVirtualTime(t);
  const atStop = (change: (local: LocalNode) => unknown): Case => ({
    situation: { own: "up" },
    steps: 2,
    arrange: (local) => Object.assign(local.cluster, { onAction: () => change(local) }),
  });
  const write = atStop(({ node }) => node.history!.write({ key: "late", value: "" }));
  const wal = { isContained: true, laterKeys: [], alternative: [] };
  const entry = atStop((local) => Object.assign(local, { facts: { lastIndex: 9 } }));
  for (const [given, expected] of [
    [write, /received writes before it stopped/],
    [{ ...write, ...ACCEPT }, BEGINS],
    [{ ...entry, ...ACCEPT, snapshot: { wal } }, /grew before it stopped/],
    [{ ...atStop(() => {}), snapshot: { wal } }, BEGINS],
  ] as const) {
    const { local, refusal } = await restore(given);
    assert.match(refusal, expected);
    assert.equal(existsSync(`${local.dataDirectory}/${RESTORE_FENCE}`), expected === BEGINS);
  }
});

test("the same command does not restore again, unless the operator shows a new decision", async (t) => {
  useVirtualTime(t);
  const outcomeOf = async (receipt: Partial<Receipt>, more: Case = {}): Promise<string> => {
    const arrange = (local: LocalNode): void => plantReceipt(local, receipt);
    const { refusal, text } = await restore({ situation: { others: [] }, arrange, ...more });
    if (/has been written to since/.test(refusal)) return "refused";
    assert.match(refusal, BEGINS);
    return /Put the new data in place/.test(text) ? "restored" : "kept";
  };
  const written = { revision: 3 };
  for (const [what, receipt, more, expected] of [
    ["nothing was written since", {}, {}, "kept"],
    ["one write was made", written, {}, "refused"],
    ["the first run has not finished", { ...written, isFinished: false }, ACCEPT, "kept"],
    ["--again is added", written, { flags: { again: true } }, "restored"],
    ["--accept-loss is added", written, ACCEPT, "restored"],
    ["--accept-loss is repeated", { ...written, hadAcceptLoss: true }, ACCEPT, "refused"],
    ["the source is another", { ...written, source: "another" }, {}, "restored"],
    ["the data is of another cluster", { ...written, clusterId: "d" }, {}, "restored"],
    ["a member has joined, and runs", written, { situation: { others: ["stopped", "up"] } }, "refused"],
    ["those that have joined were stopped", written, { situation: STOPPED }, "restored"],
  ] as const)
    assert.equal(await outcomeOf(receipt, more), expected, what);
});

test("a restore fails if its member serves other data, or another node serves a second cluster", async (t) => {
  useVirtualTime(t);
  for (const [stranger, expected] of [
    [undefined, /^ends$/],
    [0, /does not serve the restored data/],
    [1, /b now serves another cluster.* keep the cluster of a/],
  ] as const) {
    const local = new LocalNode({ own: "up", others: ["up", "up"] });
    plantReceipt(local);
    if (stranger !== undefined) local.cluster.nodes[stranger]!.clusterId++;
    const { refusal = "ends" } = await local.run(async (procedure) => {
      const [start] = await lastSteps(procedure);
      const others = local.cluster.members.slice(1).map(listed);
      for (const { run } of [start!, ...rivalSteps(procedure, others)]) await run(() => {});
    });
    assert.match(refusal, expected);
  }
});

test("--save-later-keys replaces no file that has other content", async (t) => {
  useVirtualTime(t);
  for (const [content, expected] of [
    ["", BEGINS],
    ["\n", /has other content/],
  ] as const) {
    const path = join(temporaryDirectory(), "keys.jsonl");
    writeFileSync(path, content);
    const facts = { format: "etcd", isSalvageable: true, logDirectory: temporaryDirectory() } as const;
    assert.match((await restore({ facts, flags: { "save-later-keys": path } })).refusal, expected);
    assert.equal(readFileSync(path, "utf8"), content);
  }
});

test("damaged data is salvaged only if a state is left, and only with the loss that the plan has named", async (t) => {
  const files = Object.entries(await memberFiles());
  useVirtualTime(t);
  const salvage = (present: typeof files, flags = {}): Case => ({
    ...{ snapshot: "own data", ...ACCEPT, flags: { "from-member": true, ...flags } },
    ...{ situation: { own: "up" }, facts: { condition: "damaged", isSalvageable: true } },
    arrange: ({ dataDirectory }) => writeFiles(dataDirectory, Object.fromEntries(present)),
  });
  // A receipt that appears at the stop makes the check of the revision end the run, before it writes any data.
  const untilNextCheck = (planned: typeof files, atStop: typeof files): Case => ({
    ...salvage(planned, { "bump-revision": "1000000" }),
    steps: 2,
    arrange(local) {
      writeFiles(local.dataDirectory, Object.fromEntries(planned));
      local.cluster.onAction = () => {
        writeFiles(local.dataDirectory, Object.fromEntries(atStop));
        plantReceipt(local, { revision: 2_000_000 });
      };
    },
  });
  const without = (value: string, from?: number): typeof files =>
    files.map(([path, bytes]) => {
      const at = Buffer.from(bytes).indexOf(value);
      return [path, at < 0 ? bytes : Buffer.from(bytes).fill(0, from ?? at, at + value.length)];
    });
  const withoutCheckpoint = without("old-0", HEADER_BYTES).filter(([path]) => !path.endsWith(".image"));
  const worse = without("new-1");
  await judge([
    ["nothing is left", salvage([]), /cannot be salvaged.* Instead, restore on another member/],
    ["only the last writes are left", salvage(withoutCheckpoint), /Otherwise recover the writes/],
    ["the operator wants them", salvage(withoutCheckpoint, { "keep-later-writes": true }), BEGINS],
    ["the damage stays the same", untilNextCheck(worse, worse), /must be above/],
    ["it grows after the plan", untilNextCheck(files, worse), /more data is damaged than the plan/],
  ]);
});

test("a node without an address gets etcd's default only if nothing suggests another", () => {
  const { members } = new MemoryCluster(["up", "up"]);
  const peerUrlsOf = (name: string, count: number): readonly string[] => {
    const procedure = { local: { name, peerUrls: [] }, again: () => ({}) } as unknown as Procedure;
    return withPeerUrls(procedure, members.slice(0, count)).local.peerUrls;
  };
  assert.deepEqual(peerUrlsOf("default", 1), ["http://localhost:2380"]);
  assert.throws(() => peerUrlsOf("default", 2), /does not say which member this is/);
  assert.throws(() => peerUrlsOf("a", 1), /does not say which member this is/);
});

const nextIn = (text: string): string[] => text.match(/(?<=^Next, on ).*/gm) ?? [];

test("a restore records its result, reports it to its source, and is completed after an interruption", async (t) => {
  useVirtualTime(t);
  t.mock.method(Date, "now", () => 1.8e12);
  const reported: object[] = [];
  const given: Case = {
    ...{ ...ACCEPT, gone: ["c"], flags: { "bump-revision": "10" } },
    situation: { others: ["stopped", "off"], data: "ahead" },
    snapshot: { loss: "Later writes.", onRestored: async (restored) => void reported.push(restored) },
    arrange: (local) => Object.assign(local, { hasService: false }),
  };
  const { local } = await restore({ ...given, steps: 1 });
  const { refusal, text } = await restore({ ...given, node: local, steps: 1 });
  const { clusterId, ...receipt } = readReceipt(local.dataDirectory)!;
  assert.deepEqual([refusal, reported], ["ends", [{ clusterId, revision: 14 }]]);
  assert.notEqual(clusterId, "c");
  assert.deepEqual(receipt, {
    ...{ source: "file", time: 1.8e12, revision: 14, stopped: ["b"], gone: ["c"], isFinished: true },
    ...{
      hadAcceptLoss: true,
      givesUpNewerWrites: true,
      isSalvaged: false,
      isBehindBackup: true,
      oldRevision: 5,
    },
  });
  assert.match(
    nextIn(text).join("\n"),
    /^a: start.*\nb: member join \S+\nc or its replacement: member join \S+$/,
  );
});

test("a restore that fails on a new node leaves a fence, and the same command continues", async (t) => {
  useVirtualTime(t);
  const arrange = (local: LocalNode) => Object.assign(local, { hasService: false });
  const facts = { format: undefined, condition: "empty" } as const;
  const write = t.mock.method(ScratchFile, "with", () => Promise.reject(new Refusal("killed")));
  const { local, refusal } = await restore({ ...ACCEPT, facts, arrange, steps: 9 });
  assert.deepEqual([refusal, statSync(join(local.dataDirectory, RESTORE_FENCE)).size], ["killed", 0]);
  write.mock.restore();
  const fenced = { ...facts, isRestoring: true } as const;
  assert.equal((await restore({ ...ACCEPT, node: local, facts: fenced, steps: 9 })).refusal, "ends");
  assert.ok(!existsSync(join(local.dataDirectory, RESTORE_FENCE)));
});

test("the members that have not joined yet are told to, as a dry run if they may have more data", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: [] });
  for (const [changes, flag] of [
    [{}, " --apply"],
    [{ isSalvaged: true }, ""],
    [{ givesUpNewerWrites: true }, ""],
  ] as const) {
    plantReceipt(local, { stopped: ["b", "c"], gone: ["d"], isFinished: false, ...changes });
    const check = async (procedure: Procedure) =>
      assert.deepEqual(
        (await nextAfterRestore(procedure, ["b", "d"])).map(({ on, command }) => ({ on, command })),
        [{ on: "c", command: `member join --endpoints=http://10.0.0.1:2379${flag}` }],
      );
    await local.run(check, { isDryRun: true });
    assert.equal(readReceipt(local.dataDirectory)!.isFinished, false);
  }
});

test("the WAL is read only for a damaged directory of etcd", async (t) => {
  useVirtualTime(t);
  const damaged = { format: "etcd", isSalvageable: true, logDirectory: temporaryDirectory() } as const;
  for (const change of [undefined, { format: "cairn" }, { isSalvageable: false }] as const) {
    const path = join(temporaryDirectory(), "keys.jsonl");
    const { text } = await restore({ facts: { ...damaged, ...change }, flags: { "save-later-keys": path } });
    assert.deepEqual([/^WAL /m.test(text), existsSync(path)], [!change, !change]);
    if (!change && process.platform !== "win32") assert.equal(statSync(path).mode & 0o777, 0o600);
  }
});
