// Measures what the clients of a cluster notice, with five writes per second through each member.
import type { Cluster } from "../../test/framework/cluster.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { runAlongside } from "../../test/framework/process/alongside.ts";
import { sum } from "../../test/framework/statistics.ts";

/** Members count from 0, and times are in seconds since the start. */
type Write = {
  readonly member: number;
  readonly began: number;
  readonly ended: number;
  readonly error?: string;
};

export type Availability = {
  readonly writes: number;
  /** The message of each failed write. */
  readonly errors: readonly string[];
  /** The sum of the pauses in which no member acknowledged a write. */
  readonly clusterPauseSeconds: number;
  /** The same for the writes through one member, averaged over the members. */
  readonly memberPauseSeconds: number;
  /** From the end of the faults until every member has acknowledged a new write. */
  readonly recoverySeconds: number;
  readonly fastestMillis: number;
};

/** Shorter gaps between two acknowledgments come from the rate of the writes and from single retransmissions. */
const PAUSE_SECONDS_MIN = 0.75;

/** Writes during `faults`, and then until every member is back. Throws if that takes more than 90 s. */
export async function measureAvailability(
  cluster: Cluster,
  faults: () => Promise<void>,
): Promise<Availability> {
  const output = await runAlongside(
    [await peer("network"), "writes", ...cluster.endpoints.split(",")],
    faults,
  );
  const { stopped, writes } = JSON.parse(output) as { stopped: number; writes: Write[] };
  const acknowledged = writes.filter(({ error }) => error === undefined);
  const byMember = cluster.members.map((_, index) => acknowledged.filter(({ member }) => member === index));
  const back = Math.max(...byMember.map((own) => own.find(({ began }) => began > stopped)!.ended));
  // No write begins once all members are back, so a later gap is not a pause.
  const pauseSeconds = (some: readonly Write[]): number => {
    const times = [0, ...some.map(({ ended }) => ended).filter((time) => time < back), back];
    const gaps = times.slice(1).map((time, index) => time - times[index]!);
    return sum(gaps.filter((gap) => gap >= PAUSE_SECONDS_MIN));
  };
  return {
    writes: writes.length,
    errors: writes.flatMap(({ error }) => error ?? []),
    clusterPauseSeconds: pauseSeconds(acknowledged),
    memberPauseSeconds: sum(byMember.map(pauseSeconds)) / byMember.length,
    recoverySeconds: back - stopped,
    fastestMillis: 1000 * Math.min(...acknowledged.map(({ began, ended }) => ended - began)),
  };
}
