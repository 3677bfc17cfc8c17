// Draws the history of a twin run: the clients with their loads, deadlines and links, and the faults. Everything is drawn
// before the run, so that both twins get the same history.
import type { SeededRandom } from "../random.ts";

/** The thread time of a call. A slow member needs few calls for an overload, which keeps a history cheap. */
export const CALL_MILLIS = 25;
/** A new process needs this many calls to compile its code. Like a real one, it could serve them in about ten seconds. */
export const COLD_CALLS = 400;

/** Loads are multiples of what a member's thread can serve. */
export type Pattern =
  | { readonly kind: "steady"; readonly load: number; readonly peak: Period & { readonly load: number } }
  | { readonly kind: "burst"; readonly at: number; readonly calls: number }
  | { readonly kind: "workers"; readonly workers: number; readonly pauseMillis: number };

export type ClientPlan = {
  readonly host: string;
  readonly prefix: string;
  readonly calls: "put" | "large put" | "txn" | "get" | "list";
  readonly pattern: Pattern;
  readonly timeoutMillis: number;
  /** The time for which a request or a response occupies the link. Headers take none. */
  readonly linkMillis: number;
  /** Undefined if it calls all members in turn. */
  readonly member: number | undefined;
};

type Period = { readonly from: number; readonly to: number };

/** `size` is from 0 to 1. */
export type FaultPlan = Period & {
  readonly kind: "slowing disk" | "narrow disk" | "cpu quota" | "pause" | "failover" | "cold start";
  readonly size: number;
};

export type Plan = {
  readonly seed: number;
  readonly members: number;
  readonly millis: number;
  /** How much slower than usual the members are at first, from 0 to 1. At 0 they have been serving for a long time. */
  readonly coldness: number;
  readonly clients: readonly ClientPlan[];
  readonly faults: readonly FaultPlan[];
};

export function drawPlan(random: SeededRandom): Plan {
  const members = random.once(4) ? 3 : 1;
  const millis = random.between(10_000, 24_000);
  const period = (longest: number): Period => {
    const from = random.between(0, millis - 4000);
    return { from, to: Math.min(millis, from + random.between(longest / 10, longest)) };
  };
  const isHeavy = random.once(2);
  const pattern = (): Pattern => {
    const kind = random.pick(["steady", "steady", "steady", "burst", "workers"] as const);
    if (kind === "burst") return { kind, at: random.below(millis / 2), calls: random.between(20, 400) };
    if (kind === "workers")
      return { kind, workers: random.pick([1, 10, 50, 150]), pauseMillis: random.pick([0, 50, 1000, 4000]) };
    const load = random.pick([0.02, 0.1, 0.3]);
    const peak = random.pick(isHeavy ? [0.7, 1, 1.2, 2, 2, 4] : [load, 0.5]);
    return { kind, load, peak: { ...period(18_000), load: peak } };
  };
  const clients = Array.from({ length: random.between(1, 3) }, (): ClientPlan => {
    const timeoutMillis = random.pick([250, 1000, 1000, 2000, 5000, 5000, 60_000, Number.POSITIVE_INFINITY]);
    return {
      host: `10.1.0.${random.between(1, 3)}`,
      prefix: random.pick(["/registry/events/", "/registry/pods/"]),
      calls: random.pick(["put", "put", "large put", "txn", "get", "list"] as const),
      pattern: pattern(),
      timeoutMillis,
      linkMillis: random.once(4) ? random.pick([1, 2, 8]) * CALL_MILLIS : 0,
      member: random.once(2) ? random.below(members) : undefined,
    };
  });
  const faults = Array.from({ length: random.below(3) }, (): FaultPlan => {
    const kinds = ["slowing disk", "narrow disk", "cpu quota", "pause", "failover", "cold start"] as const;
    const kind = random.pick(kinds);
    const isOutage = kind === "pause" || kind === "failover" || kind === "cold start";
    return { kind, ...period(isOutage ? 4000 : 12_000), size: random.fraction() };
  });
  const [seed, coldness] = [random.below(1 << 30), random.once(4) ? random.fraction() : 0];
  return { seed, members, millis, coldness, clients: clients.filter(isDistinct), faults };
}

/** Draws workers that send their next call as soon as the last one has ended, up to twice as many as can be served in time. */
export function drawImport(random: SeededRandom): Plan {
  const timeoutMillis = random.pick([2000, 5000, 5000]);
  const workers = random.between(timeoutMillis / 4 / CALL_MILLIS, (2 * timeoutMillis) / CALL_MILLIS);
  const client: ClientPlan = {
    host: "10.1.0.1",
    prefix: "/registry/pods/",
    calls: random.pick(["put", "put", "large put", "txn", "get", "list"] as const),
    pattern: { kind: "workers", workers, pauseMillis: 0 },
    timeoutMillis,
    linkMillis: 0,
    member: 0,
  };
  const [members, coldness] = [random.once(4) ? 3 : 1, random.once(3) ? 0 : random.fraction()];
  return { seed: random.below(1 << 30), members, millis: 30_000, coldness, clients: [client], faults: [] };
}

/** A member cannot tell two programs apart if they have the same host, prefix and deadline, so they are one client. */
function isDistinct(client: ClientPlan, at: number, all: readonly ClientPlan[]): boolean {
  const isSame = ({ host, prefix, timeoutMillis }: ClientPlan): boolean =>
    host === client.host && prefix === client.prefix && timeoutMillis === client.timeoutMillis;
  return all.findIndex(isSame) === at;
}
