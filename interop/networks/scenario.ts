// What a seed draws: a cluster, the quality of its links, and outages. It never depends on the server under test.
import { random } from "../../test/framework/random.ts";
import type { Link, Quality } from "./switched-network.ts";

/** Which links an outage cuts. The roles are those at its start. */
export const CUTS = {
  leader: (link, leader) => link.includes(leader),
  follower: (link, _, follower) => link.includes(follower),
  "one link": (link, leader, follower) => link.includes(leader) && link.includes(follower),
  "to leader": ([, to], leader) => to === leader,
  "to follower": ([, to], _, follower) => to === follower,
  "all links": () => true,
} satisfies Record<string, (link: Link, leader: number, follower: number) => boolean>;

export type Outage = { readonly cut: keyof typeof CUTS; readonly seconds: number };

export type Scenario = {
  readonly seed: number;
  readonly members: number;
  readonly electionMillis: number;
  readonly hasPeerTls: boolean;
  readonly quality: Quality;
  readonly dnsMillis: number;
  readonly outages: readonly Outage[];
};

/** The time between two outages. */
export const CALM_SECONDS = 4;
/** The time from the start of the first outage to the end of the last. */
const SPAN_SECONDS_MAX = 16;

export function drawScenario(seed: number): Scenario {
  const fraction = random(seed);
  const pick = <T>(...choices: T[]): T => choices[Math.floor(fraction() * choices.length)]!;
  const rttMillis = pick(2, 10, 20, 50, 100);
  const outages: Outage[] = [];
  for (let elapsed = 0; ; elapsed += CALM_SECONDS) {
    const seconds = pick(0.5, 1, 1.5, 2, 2.5, 3, 4, 5, 7, 10);
    elapsed += seconds;
    if (elapsed > SPAN_SECONDS_MAX) break;
    outages.push({ cut: pick(...(Object.keys(CUTS) as Outage["cut"][])), seconds });
  }
  return {
    seed,
    members: pick(3, 3, 5),
    electionMillis: pick(1000, 1000, 2500, 5000),
    hasPeerTls: pick(false, true),
    quality: {
      rttMillis,
      jitterMillis: (rttMillis * pick(0, 10, 50)) / 100,
      loss: pick(0, 0.001, 0.01, 0.03),
      megabits: pick(2, 10, 100, 1000),
    },
    dnsMillis: pick(0, 200, 1000),
    outages,
  };
}

export function describeScenario(scenario: Scenario): string {
  const { members, hasPeerTls, electionMillis, dnsMillis, outages } = scenario;
  const { rttMillis, jitterMillis, loss = 0, megabits } = scenario.quality;
  return [
    `${members} members${hasPeerTls ? " with TLS" : ""}, election timeout ${electionMillis} ms`,
    `round trip ${rttMillis} ms, jitter ${jitterMillis} ms, loss ${loss * 100} %, ${megabits} Mbit/s, DNS ${dnsMillis} ms`,
    outages.map(({ cut, seconds }) => `${cut} ${seconds} s`).join(", "),
  ].join("; ");
}
