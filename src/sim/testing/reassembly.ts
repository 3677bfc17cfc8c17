// A killed cluster whose records a test can erase, and the restarts with which its members reassemble their logs.
import assert from "node:assert/strict";
import { ReopenError } from "../../member/membership/advice.ts";
import { copiesOf } from "../check/damage.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, started } from "./cluster.ts";

export const KEYS = 24;
export const WAITING = "/data/member/cairn/WAITING";
export const valueFor = (n: number): string => `<${n}>`.padEnd(300, "v");
export const count = ({ lines }: Cluster, text: string): number =>
  lines.filter((line) => line.includes(text)).length;

/** A killed cluster. Its checkpoints have the first six keys, and the others are from two later terms. */
export async function killed(members = 3): Promise<Cluster> {
  const cluster = await started(members, { electionMillis: 500, catchUpEntries: 2 });
  for (let n = 0; n < KEYS; n++) {
    if (n === 6) for (const machine of cluster.machines) await cluster.finish("a stop", machine.stop());
    if (n === 12) for (const machine of cluster.machines) machine.kill();
    await cluster.start();
    await cluster.put(await cluster.leader(), `k${n}`, valueFor(n));
  }
  await cluster.pass(3000);
  for (const machine of cluster.machines) machine.kill();
  return cluster;
}

/** Zeroes the record of a key with its frame, or everything from there on. */
export function erase(machine: Machine, n: number, extent: "record" | "tail" = "record"): void {
  machine.disk.restart();
  const { path, from, to } = copiesOf(machine, valueFor(n))[0]!;
  machine.disk.place(
    path,
    machine.disk.bytesOf(path).fill(0, from - 120, extent === "tail" ? undefined : to),
  );
}

/** Keeps the machines running until all have their data, and returns false if that takes longer than `millis`. */
export async function heals(
  cluster: Cluster,
  machines = cluster.machines,
  millis = 15_000,
): Promise<boolean> {
  for (const end = cluster.clock.now() + millis; cluster.clock.now() < end; await cluster.pass(100)) {
    for (const machine of machines.filter(({ on }) => !on)) {
      if (!(machine.fatal instanceof ReopenError)) assert.ifError(machine.fatal);
      await cluster.finish("a start", machine.start());
    }
    if (machines.every(({ memberIfAny }) => memberIfAny?.replica.conditions.has("rebuilding") === false))
      return true;
  }
  return false;
}

export async function assertWhole(cluster: Cluster): Promise<void> {
  assert.ok(await heals(cluster));
  const leader = await cluster.leader();
  for (let n = 0; n < KEYS; n++) assert.equal(await cluster.get(leader, `k${n}`), valueFor(n));
  assert.equal(new Set(await cluster.hashes()).size, 1);
  for (const { disk } of cluster.machines)
    assert.deepEqual(
      [...disk.inodes.keys()].filter((path) => /reassembly|WAITING/.test(path)),
      [],
    );
}
