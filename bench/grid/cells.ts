// The cells of the grid, and their results.

export const RESOURCES = ["fsync", "reads", "cpu"] as const;
export type Resource = (typeof RESOURCES)[number];
/** Milliseconds per fsync, reads per second, or thousandths of a core. */
export type Degree = number | "hung";

/** The degraded members. Member 0 is the leader when the fault begins. */
export const PLACES = { leader: [0], follower: [1], two: [0, 1], all: [0, 1, 2] } as const;
export type DegradedMembers = keyof typeof PLACES;

export const VICTIMS = ["auto", "leader", "follower", "degraded"] as const;
export type Victim = (typeof VICTIMS)[number];

export const SIDES = ["cairn", "etcd"] as const;
export type Side = (typeof SIDES)[number];

export type Cell = {
  readonly resource: Resource;
  readonly degree: Degree;
  readonly place: DegradedMembers;
  readonly kills: boolean;
};

/** Results are comparable only if these are equal. */
export type Settings = {
  readonly seconds: number;
  readonly killAfterSeconds: number;
  readonly warmUpSeconds: number;
  readonly victim: Victim;
  readonly writesPerSecond: number;
};

/** In seconds. The delay of events is zero if no member of that kind survives. */
export type Times = {
  readonly writeGap: number;
  readonly healthyEventDelay: number;
  readonly degradedEventDelay: number;
};

/** What the cluster did after the fault had ended. `lostWrites` has a sentence for each member that lacks writes. */
export type Recovery =
  | { readonly seconds: number; readonly checkedWrites: number; readonly lostWrites: readonly string[] }
  | { readonly error: string };

export type Measurement = Times & {
  readonly recovery: Recovery;
  readonly terms: number;
  readonly writes: number;
  readonly lists: number;
  /** The names of the members in the order of `PLACES`, for reading their logs. */
  readonly members: readonly string[];
  readonly killed: string | null;
  /** For each of these members, how often it has ended a watch while it was alive. */
  readonly endedWatches: readonly number[];
  /** For each degraded member, what shows that the fault was in effect. */
  readonly evidence: readonly string[];
};

export type Outcome = Measurement | { readonly error: string };
export type Comparison = { readonly cell: Cell } & Readonly<Record<Side, Outcome>>;

export const TIMES = [
  ["writeGap", "gap in writes"],
  ["healthyEventDelay", "delay of events on healthy members"],
  ["degradedEventDelay", "delay of events on degraded members"],
] as const;

export function cellsOf(resource: Resource, degree: Degree): Cell[] {
  const places = Object.keys(PLACES) as DegradedMembers[];
  return [false, true].flatMap((kills) => places.map((place) => ({ resource, degree, place, kills })));
}

export function nameOf({ resource, degree, place, kills }: Cell): string {
  return `${resource}-${degree}-${place}-${kills ? "kill" : "alive"}`;
}

export function isMuchWorse(seconds: number, otherSeconds: number): boolean {
  return seconds >= 2 * otherSeconds && seconds >= otherSeconds + 3;
}
