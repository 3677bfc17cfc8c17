// Damages the stored value of a key on a simulated member, and waits for its repair.
import { utf8ToBytes } from "../../base/bytes.ts";
import type { Machine } from "../machine.ts";
import type { Cluster } from "./cluster.ts";

/** Returns a function that flips a bit of the key's value, and returns the path of its file. */
export function flipper({ member, disk }: Machine, key: string): () => string {
  const { store, log } = member.replica;
  const slot = store.find(utf8ToBytes(key), store.currentRevision);
  const [{ path }, offset] = [log.values.fileOf(store.fileOf(slot))!.disk, store.offsetOf(slot)];
  return () => {
    disk.flipBit(path, offset + 1, 2);
    return path;
  };
}

export const flip = (machine: Machine, key: string): string => flipper(machine, key)();

export function repaired(cluster: Cluster, machine: Machine, files = 1): Promise<void> {
  const { repairer } = machine.member;
  return cluster.until("the repair", () => repairer.filesRepaired >= files && repairer.damagedFiles === 0);
}
