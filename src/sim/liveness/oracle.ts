// Derives from the faults alone whether a cluster must work, and how fast. It must never look at a member: its bounds
// are what Raft needs on these disks, CPUs and links. A periodic fault counts as if it never ended.
import { quorumOf } from "../../core/cluster/quorum.ts";
import { type MemberOptions, requestTimeoutMillis } from "../../member/options.ts";
import type { LastingFault } from "./plan.ts";

export type Expectation = {
  /** By member: how long a request may take under a stable leader. Infinite if the member need not serve. */
  readonly requestMillis: readonly number[];
  /** The same for the members of the leader's fastest quorum, whichever they are. */
  readonly clusterMillis: number;
  /** By member: whether it may send its clients to the others instead. */
  readonly mayRefuse: readonly boolean[];
  /** The most that the faults can force. A transfer keeps the remaining TTL of leases, and an election does not. */
  readonly change: "none" | "transfer" | "election";
  /** What a change of leader may add to any wait. */
  readonly recoveryMillis: number;
  /** By how much the term may rise, at the beginning and each time a fault returns. */
  readonly termsMax: number;
};

type Timing = Pick<MemberOptions, "heartbeatMillis" | "electionMillis">;

/** A successor may be impaired too, and votes can split several times. */
const TERMS_MAX = { none: 0, transfer: 2, election: 5 };
const ELECTION_ROUNDS = 2;
/** How long a leader may take to notice that it holds its clients back. */
export const NOTICE_MILLIS = 4000;
/** Covers timers and retries, which do not depend on a fault. */
const BASE_MILLIS = 1000;
/** A write waits for the running fsync and then its own. A new log segment takes two more. */
const FSYNCS_PER_REQUEST = 4;
/** A request travels to the leader, to a follower, and back. A lagging follower needs one more round trip. */
const HOPS_PER_REQUEST = 6;
/** A request may need several blocks, and each may wait for the reads of other clients. */
const READS_PER_REQUEST = 10;
/** With slower fsyncs many writes exceed the request timeout of seven seconds. */
const FSYNC_MILLIS_MAX = 2000;
const NEVER = Number.POSITIVE_INFINITY;

/** Undefined if the faults leave no quorum that must work. */
export function expectationOf(
  faults: readonly LastingFault[],
  members: number,
  timing: Timing,
): Expectation | undefined {
  const ids = Array.from({ length: members }, (_, id) => id);
  const cases = ids.map((struck) => new ImpairedCluster(faults, ids, struck, timing));
  const first = cases[0]!;
  let change = first.changeUnder(0);
  // A successor can have a fault that was not visible when it was chosen.
  if (
    change === "transfer" &&
    ids.some((id) => cases[id]!.changeUnder(id) === "election" && cases[id]!.mayLead(id))
  )
    change = "election";
  const possible = change === "none" ? [first] : cases;
  if (!possible.every((each) => each.hasQuorum(ids))) return undefined;
  const leaders = change === "none" ? [0] : ids;
  const requestMillis = ids.map((id) => Math.max(...possible.map((each) => each.requestMillis(id, leaders))));
  const roundMillis = Math.max(...possible.map((each) => each.electionRoundMillis()));
  // No election need end between two faults that follow each other too closely.
  const isTooFrequent = ({ period }: LastingFault): boolean =>
    period !== undefined && period.everyMillis < ELECTION_ROUNDS * roundMillis;
  if (change === "election" && faults.some(isTooFrequent)) return undefined;
  return {
    requestMillis,
    clusterMillis: Math.max(...possible.map((each) => each.clusterMillis(leaders))),
    mayRefuse: ids.map((id) => possible.some((each) => each.mayRefuse(id))),
    change,
    recoveryMillis: change === "none" ? 0 : NOTICE_MILLIS + ELECTION_ROUNDS * roundMillis,
    termsMax: TERMS_MAX[change],
  };
}

/** The cluster while all faults are active, and the one that follows the leader strikes the member `struck`. */
class ImpairedCluster {
  readonly #faults: readonly (readonly LastingFault[])[];
  readonly #ids: readonly number[];
  readonly #quorum: number;
  readonly #timing: Timing;

  constructor(faults: readonly LastingFault[], ids: readonly number[], struck: number, timing: Timing) {
    this.#faults = ids.map((id) =>
      faults.filter(({ member }) => (member === "leader" ? struck : member) === id),
    );
    this.#ids = ids;
    this.#quorum = quorumOf(ids.length);
    this.#timing = timing;
  }

  /** Whether `among` contains a quorum of working members that all reach each other. */
  hasQuorum(among: readonly number[], size: number = this.#quorum): boolean {
    const peersOf = (id: number): number[] =>
      among.filter((other) => other > id && this.#isLinked(id, other));
    return size === 0 || among.some((id) => this.#works(id) && this.hasQuorum(peersOf(id), size - 1));
  }

  changeUnder(leader: number): Expectation["change"] {
    // A heartbeat or its response that is this late can let an election timeout pass.
    const isHeard = (id: number): boolean =>
      this.#isLinked(leader, id) && this.#silenceMillis(leader, id) < this.#timing.electionMillis;
    if (this.#ids.filter(isHeard).length < this.#quorum) return "election";
    if (!this.#works(leader)) return "transfer";
    const isStarved = this.#millis(leader, "cpu") > 0;
    // One flush can take several fsyncs, and a member cannot tell such a flush from a hung disk.
    const seemsHung = 2 * this.#millis(leader, "fsync") >= this.#timing.electionMillis;
    const isBetter = (id: number, kind: "cpu" | "fsync"): boolean =>
      this.#millis(id, kind, true) < this.#millis(leader, kind);
    const better = this.#ids.filter(
      (id) =>
        id !== leader &&
        this.#isLinked(leader, id, true) &&
        ((isStarved && isBetter(id, "cpu")) || (seemsHung && isBetter(id, "fsync"))),
    );
    return better.length >= this.#quorum ? "transfer" : "none";
  }

  /** Whether the member reaches a quorum at least between the periodic faults. */
  mayLead(id: number): boolean {
    return this.#ids.filter((other) => this.#isLinked(id, other, true)).length >= this.#quorum;
  }

  mayRefuse(id: number): boolean {
    const isSlow = (["fsync", "cpu", "reads"] as const).some((kind) => this.#millis(id, kind) > 0);
    const others = this.#ids.filter((other) => other !== id && this.#isLinked(id, other, true));
    return isSlow && others.length >= this.#quorum;
  }

  /** Raft keeps any leader that a quorum hears, so the bound is that of the worst one among `leaders`. */
  requestMillis(id: number, leaders: readonly number[]): number {
    if (!this.#works(id)) return NEVER;
    const bounds = leaders
      .filter((leader) => this.#mayStay(leader))
      .map((leader) => {
        if (!this.#isLinked(id, leader)) return NEVER;
        const commit = this.#ofQuorum(
          leader,
          (each) =>
            FSYNCS_PER_REQUEST * this.#millis(each, "fsync") +
            HOPS_PER_REQUEST * this.#hopMillis(leader, each),
        );
        // A member that has reached its bound, or stores a new term, waits for its own disk.
        const own =
          FSYNCS_PER_REQUEST * this.#millis(id, "fsync") + HOPS_PER_REQUEST * this.#hopMillis(leader, id);
        const reads = READS_PER_REQUEST * Math.max(this.#millis(id, "reads"), this.#millis(leader, "reads"));
        // A write that outlasts the request timeout fails, as on etcd, and its client repeats it.
        const timeout = requestTimeoutMillis(this.#timing);
        return BASE_MILLIS + Math.max(commit, own) + reads + (commit > timeout ? timeout : 0);
      });
    return Math.max(...bounds);
  }

  clusterMillis(leaders: readonly number[]): number {
    const staying = leaders.filter((leader) => this.#mayStay(leader));
    return Math.max(
      ...staying.map((leader) => this.#ofQuorum(leader, (id) => this.requestMillis(id, [leader]))),
    );
  }

  /** The longest election timeout, a pre-vote, and a vote with the fsyncs of the candidate and the voter. */
  electionRoundMillis(): number {
    const { electionMillis, heartbeatMillis } = this.#timing;
    const rounds = this.#ids
      .filter((id) => this.#works(id))
      .map((id) => {
        // As in etcd, timeouts are counted in ticks, and a stopped process misses ticks.
        const timeout = 2 * electionMillis * (1 + this.#millis(id, "cpu") / heartbeatMillis);
        return timeout + 2 * this.#millis(id, "fsync") + 8 * this.#millis(id, "distance");
      });
    return Math.max(...rounds);
  }

  #mayStay(leader: number): boolean {
    const linked = this.#ids.filter((id) => this.#isLinked(leader, id));
    return this.#runs(leader) && linked.length >= this.#quorum;
  }

  /** The cost of the slowest member in the leader's fastest quorum. */
  #ofQuorum(leader: number, cost: (id: number) => number): number {
    const costs = this.#ids.filter((id) => this.#works(id) && this.#isLinked(leader, id)).map(cost);
    return costs.sort((a, b) => a - b)[this.#quorum - 1] ?? NEVER;
  }

  #hopMillis(from: number, to: number): number {
    const distance = from === to ? 0 : this.#millis(from, "distance") + this.#millis(to, "distance");
    return distance + Math.max(this.#millis(from, "cpu"), this.#millis(to, "cpu"));
  }

  #silenceMillis(leader: number, id: number): number {
    const delay = (each: number): number =>
      this.#millis(each, "cpu") + this.#millis(each, "reads") + 2 * this.#millis(each, "distance");
    return 2 * this.#timing.heartbeatMillis + delay(leader) + (id === leader ? 0 : delay(id));
  }

  #runs(id: number): boolean {
    return Math.max(this.#millis(id, "cpu"), this.#millis(id, "reads")) < this.#timing.electionMillis;
  }

  #works(id: number): boolean {
    const stops = (fault: LastingFault): boolean =>
      fault.kind === "dead" || fault.kind === "full-disk" || (fault.kind === "memory" && fault.share >= 1);
    return this.#runs(id) && this.#millis(id, "fsync") <= FSYNC_MILLIS_MAX && !this.#faults[id]!.some(stops);
  }

  /** Whether messages pass in both directions. */
  #isLinked(a: number, b: number, betweenPeriods = false): boolean {
    const cuts = (id: number, other: number): boolean =>
      this.#faultsOf(id, betweenPeriods).some(
        (fault) =>
          fault.kind === "dead" ||
          (fault.kind === "partition" && id !== other && (fault.peer ?? other) === other),
      );
    return !cuts(a, b) && !cuts(b, a);
  }

  #millis(id: number, kind: "fsync" | "reads" | "distance" | "cpu", betweenPeriods = false): number {
    const fault = this.#faultsOf(id, betweenPeriods).find((each) => each.kind === kind);
    return fault !== undefined && "millis" in fault ? fault.millis : 0;
  }

  #faultsOf(id: number, betweenPeriods: boolean): readonly LastingFault[] {
    return this.#faults[id]!.filter(({ period }) => !betweenPeriods || period === undefined);
  }
}
