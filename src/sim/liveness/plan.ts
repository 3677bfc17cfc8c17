// The faults that stay in a liveness history, as plain data that a seed draws. Members are numbered from 0, which is
// the leader when the faults begin.
import type { SeededRandom } from "../random.ts";

/** Longer than any history. */
export const HUNG_MILLIS = 1_000_000;

export type Impairment =
  /** The duration of an fsync, of a read that misses the page cache, or of a message's way to or from the member. */
  | { readonly kind: "fsync" | "reads" | "distance"; readonly millis: number }
  /** The process is stopped for `millis` after each burst. */
  | { readonly kind: "cpu"; readonly millis: number; readonly burstMillis: number }
  /** Messages from or to `peer` are dropped, or those of all peers if it is undefined. */
  | { readonly kind: "partition"; readonly drops: "in" | "out" | "both"; readonly peer?: number }
  /** The data takes this share of the memory quota. */
  | { readonly kind: "memory"; readonly share: number }
  | { readonly kind: "full-disk" | "dead" };

export type LastingFault = Impairment & {
  /** A fault of the "leader" strikes the member that leads each time it returns. A plan has at most one. */
  readonly member: number | "leader";
  /** Undefined if the fault never ends. */
  readonly period?: Period;
};

export type Period = {
  readonly firstMillis: number;
  readonly forMillis: number;
  readonly everyMillis: number;
};

const KINDS = [
  ...(["fsync", "fsync", "fsync", "fsync", "cpu", "cpu", "cpu", "reads", "reads"] as const),
  ...(["partition", "partition", "dead", "dead", "distance", "memory", "full-disk"] as const),
];
const DRAWS = [1, 1, 2, 2, 2, 2, 3, 4] as const;
const DEGREES_MILLIS = {
  fsync: [5, 80, 80, 300, 700, 700, 1500, 1500, 4000, HUNG_MILLIS, HUNG_MILLIS],
  reads: [2, 20, 100, 100, 300, 5000],
  distance: [5, 40, 100, 250],
  cpu: [20, 80, 170, 170, 400, 700, 3000],
} as const;

/** etcd makes no promise for a member whose own disk, CPU or memory is short, so only these strike one that behaves like it. */
export function mayStrikeEtcd({ kind }: Impairment): boolean {
  return kind === "dead" || kind === "partition" || kind === "distance";
}

/** A member has at most one fault of each kind. */
export function drawFaults(random: SeededRandom, members: number): LastingFault[] {
  const faults: LastingFault[] = [];
  for (let draws = random.pick(DRAWS); draws > 0; draws--) {
    const impairment = drawImpairment(random, members);
    const { kind } = impairment;
    const period = kind !== "memory" && random.once(kind === "dead" ? 2 : 4) ? drawPeriod(random) : undefined;
    const taken = faults.filter((each) => each.kind === kind).map(({ member }) => member);
    if (taken.includes("leader")) continue;
    const mayFollow = taken.length === 0 && faults.every(({ member }) => member !== "leader");
    if (period !== undefined && mayFollow && random.once(2))
      faults.push({ ...impairment, member: "leader", period });
    else
      for (const member of drawMembers(random, members, "millis" in impairment))
        if (!taken.includes(member)) faults.push({ ...impairment, member, ...(period && { period }) });
  }
  return faults;
}

function drawImpairment(random: SeededRandom, members: number): Impairment {
  const kind = random.pick(KINDS);
  switch (kind) {
    case "dead":
    case "full-disk":
      return { kind };
    case "memory":
      return { kind, share: random.pick([0.9, 1.2, 1.4, 3]) };
    case "partition": {
      const drops = random.pick(["in", "out", "both"] as const);
      return random.once(3) ? { kind, drops, peer: random.below(members) } : { kind, drops };
    }
    default: {
      const millis = Math.round((random.pick(DEGREES_MILLIS[kind]) * random.between(75, 125)) / 100);
      return kind === "cpu" ? { kind, millis, burstMillis: random.pick([20, 30, 100]) } : { kind, millis };
    }
  }
}

function drawPeriod(random: SeededRandom): Period {
  const forMillis = random.pick([300, 2000, 6000, 6000]);
  return {
    firstMillis: random.below(3000),
    forMillis,
    everyMillis: forMillis + random.between(4000, 10_000),
  };
}

/** A fault without degrees seldom strikes several members, because little can be checked without a quorum. */
function drawMembers(random: SeededRandom, members: number, hasDegrees: boolean): number[] {
  const first = random.once(3) ? 0 : random.below(members);
  const count = random.once(hasDegrees ? 3 : 10) ? random.between(2, members) : 1;
  return Array.from({ length: count }, (_, n) => (first + n) % members);
}

/** `names` has the members' names by their numbers. */
export function describeFault(fault: LastingFault, names: readonly string[]): string {
  const { kind, member, period } = fault;
  const words = [member === "leader" ? "each leader" : names[member], kind];
  if ("millis" in fault) words.push(`${fault.millis} ms`);
  if (kind === "cpu") words.push(`after bursts of ${fault.burstMillis} ms`);
  if (kind === "memory") words.push(`at ${fault.share} quotas`);
  if (kind === "partition")
    words.push(`(${fault.drops}, ${fault.peer === undefined ? "all" : names[fault.peer]})`);
  if (period !== undefined) words.push(`for ${period.forMillis} ms in every ${period.everyMillis}`);
  return words.join(" ");
}
