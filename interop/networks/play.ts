// Plays a scenario on a real cluster. It fails if the history is not linearizable, a write is lost or applied twice, a
// member does not come back, or the members' hashes differ. Failed requests and pauses are only reported.
import { appendFileSync, readdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { check, match } from "../../test/framework/case.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { runAlongside } from "../../test/framework/process/alongside.ts";
import { until } from "../../test/framework/until.ts";
import { type Availability, measureAvailability } from "./availability.ts";
import { CALM_SECONDS, CUTS, type Scenario } from "./scenario.ts";
import { type Site, startNetwork } from "./switched-network.ts";

export type Outcome = Availability & {
  /** These two count the calls of the checked history as well as the writes. */
  readonly requests: number;
  readonly failed: number;
  readonly droppedInOutages: number;
};

type Play = Site & {
  readonly scenario: Scenario;
  /** A file that is deleted once the cluster is up. The scenario then waits until the file's directory is empty. */
  readonly startingMarker?: string;
};

export async function playScenario({ scenario, startingMarker, ...site }: Play): Promise<Outcome> {
  const { cluster, names, mesh, set } = await startNetwork(site, scenario);
  if (startingMarker !== undefined) {
    rmSync(startingMarker);
    await until(() => readdirSync(dirname(startingMarker)).length === 0, "the other clusters", 300_000, 100);
  }
  await set(mesh, scenario.quality);
  names.delayMillis = scenario.dnsMillis;
  let droppedInOutages = 0;
  const playOutages = async (): Promise<void> => {
    for (const [index, { cut, seconds }] of scenario.outages.entries()) {
      await sleep(1000 * (index === 0 ? 1 : CALM_SECONDS));
      const leader = cluster.members.indexOf(await cluster.leader(90_000)) + 1;
      const links = mesh.filter((link) => CUTS[cut](link, leader, (leader % scenario.members) + 1));
      const note = `${new Date().toISOString()} m${leader} leads; cut for ${seconds} s: ${links.join(" ")}\n`;
      appendFileSync(join(site.dir, "outages.log"), note);
      await set(links, { loss: 1 });
      await sleep(1000 * seconds);
      droppedInOutages += await set(links, scenario.quality);
    }
  };
  let availability!: Availability;
  const history = [await peer("history"), "--think=1s", "--endpoints", cluster.endpoints];
  const verdict = await runAlongside(history, async () => {
    await until(async () => (await cluster.tryEtcdctl(["get", "history/0"])).stdout, "the history to begin");
    availability = await measureAvailability(cluster, playOutages);
    await set(mesh, {});
  });
  await cluster.equalHashes();
  check(
    availability.fastestMillis >= (scenario.quality.rttMillis ?? 0),
    "a write took less than a round trip",
  );
  const [, calls, unanswered] = match(verdict, /^(\d+) calls are linearizable; (\d+) had/, "the verdict");
  return {
    ...availability,
    requests: availability.writes + Number(calls),
    failed: availability.errors.length + Number(unanswered),
    droppedInOutages,
  };
}
