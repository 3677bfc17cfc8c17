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

const VALUE = "v".repeat(3000);

const write: Work = (cluster, machine) => cluster.put(machine, "during", VALUE);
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

function putBack(machine: Machine, copy: Copy): void {
  machine.kill();
  machine.disk.wipe();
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

const CASES: readonly (readonly [members: number, works: readonly Work[], outcomes: string])[] = [
  [1, [wait], "starts"],
  [1, [write], "refuses starts"],
  [1, [checkpoint], "refuses starts"],
  [1, [write, reclaim], "refuses starts"],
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
      }
    assert.equal([...outcomes].sort().join(" "), expected);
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
