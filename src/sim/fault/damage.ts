// Flips bits, zeroes blocks and makes sectors unreadable, in any file of running and stopped members. The faults do not
// avoid damage that is beyond repair: check/damage.ts recognizes it.
import { sleep } from "../../ports/clock.ts";
import { copiesOf, dataFiles, type FileRange, isSetAside } from "../check/damage.ts";
import { putRequest, SimClient } from "../client.ts";
import { countFault, type FaultKind, leading, type SimContext } from "../context.ts";
import { type Damage, SECTOR_BYTES } from "../disk-inode.ts";
import { fileKind } from "../file-kind.ts";
import { usedBytes } from "../flips.ts";
import type { Machine } from "../machine.ts";
import type { SeededRandom } from "../random.ts";

const KINDS: readonly Damage["kind"][] = ["flipped bit", "flipped bit", "zeroed block", "bad sector"];
const BLOCK_BYTES = [SECTOR_BYTES, 4096];
/** More than the frame, the request header and a short key. */
const RECORD_HEAD_BYTES = 80;
const RECENT_VALUES = 40;

/** Damages a random file on one member, or on up to all. */
export const damageFiles: FaultKind = {
  name: "damage-files",
  inject: (sim, random) => {
    const count = random.once(3) ? random.between(1, sim.members.length) : 1;
    return onMembers(sim, random, count, (machine) => {
      const paths = random.once(2) ? dataFiles(machine) : [...machine.disk.inodes.keys()];
      const path = pickFile(machine, paths, random);
      return path === undefined ? [] : [{ path, from: 0, to: usedBytes(machine.disk.bytesOf(path)) }];
    });
  },
};

/** Damages another value on every member. */
export const damageValues: FaultKind = {
  name: "damage-values",
  inject: async (sim, random) => {
    const values = sim.damage!.liveValues();
    if (values.length > 0)
      await onMembers(sim, random, sim.members.length, (machine) => copiesOf(machine, random.pick(values)));
  },
};

/** Damages the same value on all members but one, and rarely on all. */
export const damageCopies: FaultKind = {
  name: "damage-copies",
  inject: async (sim, random) => {
    const values = sim.damage!.liveValues();
    if (values.length === 0) return;
    const value = random.pick(values);
    const count = sim.members.length - (random.once(20) ? 0 : 1);
    await onMembers(sim, random, count, (machine) => copiesOf(machine, value));
  },
};

/**
 * Commits a write on a bare majority, and destroys the frame of its record on one follower. That follower then
 * reaches only the members that lack the write, and must not help them to elect a leader.
 */
export const damageVoter: FaultKind = {
  name: "damage-voter",
  inject: async (sim, random) => {
    const { members, network, clock } = sim;
    const leader = leading(sim);
    if (leader === undefined || network === undefined || members.length < 3) return;
    const [voter, ...rest] = shuffled(members, random).filter((machine) => machine !== leader) as [
      Machine,
      ...Machine[],
    ];
    const behind = rest.splice(0, (members.length - 1) >> 1).map(({ id }) => id);
    const ahead = [leader, ...rest].map(({ id }) => id);
    network.partition([[...ahead, voter.id], behind]);
    const value = `voter.${sim.history.records.length}.`;
    // The second write keeps this fault away from a case in which Cairn, like etcd, loses a committed write. If the
    // last flush is damaged and the power fails before the flush mark is fsynced, recovery sees a torn write, and the
    // member votes without the record. A later flush proves that the record was durable.
    let isAcknowledged = true;
    for (const each of [value, value.replace("voter", "later")])
      isAcknowledged &&=
        (await new SimClient(sim, 300).put(putRequest("d/voter", each), leader)).kind === "ok";
    const [copy] = copiesOf(voter, value);
    network.heal();
    if (copy === undefined || !isAcknowledged) return;
    network.partition([ahead, [...behind, voter.id]]);
    voter.kill();
    const from = Math.max(0, copy.from - RECORD_HEAD_BYTES);
    sim.damage!.inject(voter, copy.path, { kind: "zeroed block", from, to: copy.from });
    countFault(sim, "damage-voter");
    await sleep(clock, 4 * leader.memberOptions.electionMillis);
    network.heal();
  },
};

/** Cuts the power of all members at once, and zeroes a sector with a recent value on each. */
export const damageTogether: FaultKind = {
  name: "damage-together",
  inject: async (sim, random) => {
    for (const machine of sim.members) machine.powerLoss();
    const recent = sim.damage!.liveValues().slice(-RECENT_VALUES);
    for (const machine of sim.members) {
      // The end of the log is spared, because zeros in the last flush can lose a committed write (see `damageVoter`).
      const ranges = recent
        .flatMap((value) => copiesOf(machine, value))
        .filter(({ path, to }) => to + 4 * SECTOR_BYTES < usedBytes(machine.disk.bytesOf(path)));
      if (ranges.length === 0) continue;
      const { path, from: at } = random.pick(ranges);
      const from = at - (at % SECTOR_BYTES);
      sim.damage!.inject(machine, path, { kind: "zeroed block", from, to: from + SECTOR_BYTES });
    }
    countFault(sim, "damage: on all members at once");
  },
};

async function onMembers(
  sim: SimContext,
  random: SeededRandom,
  count: number,
  rangesOf: (machine: Machine) => readonly FileRange[],
): Promise<void> {
  for (const machine of shuffled(sim.members, random).slice(0, count)) {
    const roll = random.below(12);
    if (roll === 0 && machine.up) await machine.stop();
    else if (roll === 1) machine.kill();
    else if (roll === 2) machine.powerLoss();
    for (const range of rangesOf(machine)) damage(sim, random, machine, range);
  }
  if (count === sim.members.length) countFault(sim, "damage: on all members at once");
}

/** Chooses the kind of file first, so that the small files get their share. */
function pickFile({ disk }: Machine, paths: readonly string[], random: SeededRandom): string | undefined {
  const kindOf = (path: string): string => (isSetAside(path) ? "" : fileKind(path));
  const filled = paths.filter((path) => disk.sizeOf(path) > 0);
  if (filled.length === 0) return undefined;
  const kind = random.pick([...new Set(filled.map(kindOf))]);
  return random.pick(filled.filter((path) => kindOf(path) === kind));
}

function damage(sim: SimContext, random: SeededRandom, machine: Machine, range: FileRange): void {
  const kind = random.pick(KINDS);
  const bytes = kind === "flipped bit" ? 1 : random.pick(BLOCK_BYTES);
  const at = random.between(range.from, range.to - 1);
  const from = at - (at % bytes);
  const to = Math.min(from + bytes, machine.disk.sizeOf(range.path));
  sim.damage!.inject(machine, range.path, { kind, from, to, bit: random.below(8) });
  countFault(sim, `damage: on a ${machine.on ? "running" : "stopped"} member`);
}

function shuffled(machines: readonly Machine[], random: SeededRandom): Machine[] {
  const left = [...machines];
  return machines.map(() => left.splice(random.below(left.length), 1)[0]!);
}
