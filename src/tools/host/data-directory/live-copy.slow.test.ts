// Goal: the tools and a start agree on a copy of a running member's directory, as `kubeadm upgrade` makes one, and no copy
// loses what was acknowledged before it began. Method: a simulated member works between any two files of the copy.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import type { Machine } from "../../../sim/machine.ts";
import { type Cluster, started } from "../../../sim/testing/cluster.ts";
import { encodeCompactionRequest } from "../../../wire/generated/etcdserverpb.ts";
import { startOnDamage } from "./facts.ts";
import { inspectDirectory } from "./inspect.ts";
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
  machine.disk.renumber();
  for (const [path, bytes] of copy) machine.disk.place(path, bytes);
}

async function predict(copy: Copy): Promise<string> {
  const top = temporaryDirectory();
  for (const [path, bytes] of copy) {
    mkdirSync(dirname(top + path), { recursive: true });
    writeFileSync(top + path, bytes);
  }
  const facts = await inspectDirectory({ dataDirectory: `${top}/data`, walDirectory: "" });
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
  await cluster.until("it serves", () => conditions.active.length === 0);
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
    for (const path of written) assert.ok(pathsOf(leader).some((each) => each.startsWith(path)));
    await keepsWriting(cluster, leader);
  });

/** `from` is where the log ended before three more writes, and `to` where it ends now. */
type Change = (segment: Uint8Array, from: number, to: number) => Uint8Array;
const sector = (offset: number): number => Math.ceil(offset / 512) * 512;
const lateWrites: Change = (bytes, from) => bytes.fill(0, from);

const IDENTITIES = {
  "a copy": { inode: 9n },
  "a copy in the same inodes": { changedNanos: 9n },
  "a copy in reused inodes": { bornNanos: 9n, changedNanos: 9n },
  "an original": {},
  "an original with a new owner": { changedNanos: 9n, access: "other" },
};

for (const [what, kind, outcome, change] of [
  ["lacks the last writes", "a copy", "starts", lateWrites],
  ["lacks the last writes", "a copy in the same inodes", "starts", lateWrites],
  ["lacks the last writes", "a copy in reused inodes", "starts", lateWrites],
  ["lacks the last writes", "an original", "refuses", lateWrites],
  ["lacks the last writes", "an original with a new owner", "refuses", lateWrites],
  [
    "was overtaken by the member",
    "a copy",
    "starts",
    (bytes, from) => bytes.fill(0, from, sector(from + 4000)),
  ],
  ["has overtaken a write", "a copy", "starts", (bytes, from) => bytes.fill(0, from + 1000)],
  [
    "has a zeroed sector",
    "a copy",
    "refuses",
    (bytes, from) => bytes.fill(0, sector(from), sector(from) + 512),
  ],
  ["has lost the end of its last write", "a copy", "refuses", (bytes, _, to) => bytes.fill(0, to - 1000)],
  ["has a garbled write", "a copy", "refuses", (bytes, _, to) => bytes.fill(1, to - 1000, to - 996)],
  ["is truncated", "a copy", "refuses", (bytes, from) => bytes.slice(0, from)],
] satisfies [string, keyof typeof IDENTITIES, string, Change][])
  test(`${kind} that ${what} ${outcome}`, async () => {
    const { cluster, leader } = await prepared(1);
    await fillSegments(cluster, leader);
    const mark = () => new DataView(leader.disk.bytesOf(`${LOG}/FLUSHED`).buffer);
    const from = mark().getUint32(48, true);
    for (let i = 0; i < 3; i++) await write(cluster, leader);
    const path = `${LOG}/${String(mark().getUint32(40, true)).padStart(10, "0")}.segment`;
    leader.kill();
    leader.disk.place(path, change(leader.disk.bytesOf(path), from, mark().getUint32(48, true)));
    leader.disk.reidentify(IDENTITIES[kind]);
    assert.equal(await start(cluster, leader), outcome);
    if (outcome === "starts") await keepsWriting(cluster, leader);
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
