// The states of a cluster for which the doctor must plan a recovery, and how to bring a running cluster into one.
import { until } from "../until.ts";
import { LIMIT_MS, type Machine } from "./machine.ts";
import { dataFiles, overwrite, type Site, succeed, wipe, write } from "./site.ts";

/** The state of each member. The doctor has no access to the hosts marked with "?". Every third plan uses --wal-dir. */
export const PLANS = [
  "well wiped",
  "wiped +backup",
  "damaged +backup",
  "stopped",
  "well stopped",
  "well damaged",
  "stopped foreign",
  "well ?damaged",
  "wiped wiped +backup",
  "stopped wiped +backup",
  "well well damaged",
  "wiped well well",
  "well foreign well",
  "well stopped behind",
  "behind stopped wiped",
  "damaged damaged well",
  "damaged ?damaged well",
  "foreign foreign well",
  "wiped wiped stopped +backup",
  "wiped wiped wiped +backup",
  "well ?stopped ?stopped",
  "behind wiped wiped",
  "stopped stopped foreign",
  "well ?wiped wiped",
  "well well well damaged wiped",
  "behind stopped wiped wiped damaged",
  "well stopped behind foreign wiped",
  "foreign foreign foreign well well",
  "well well ?stopped damaged wiped",
  "well damaged damaged ?behind wiped +backup",
];
const TRAILER = " +backup";

export const statesOf = (plan: string): string[] => plan.replace(TRAILER, "").split(" ");

/** Key a is in the backup, key b is on lagging and up-to-date members, and key c is only on up-to-date members. */
export async function injectFault(site: Site, plan: string): Promise<void> {
  const states = statesOf(plan);
  const those = (pattern: RegExp): Machine[] => site.machines.filter((_, at) => pattern.test(states[at]!));
  const first = site.machines[0]!;
  await write(site, "a");
  if (plan.endsWith(TRAILER))
    await succeed(site, 0, `etcdctl --endpoints ${first.url} snapshot save backup.db`);
  await write(site, "b");
  for (const machine of those(/behind/)) await machine.stop();
  await write(site, "c");
  // A leader that stops hands over, and its successor commits an entry. The members that lose their data stop first, so
  // that none of them has an entry that the intact ones lack.
  const losing = those(/wiped|foreign|damaged/);
  for (const machine of new Set([...losing, ...site.machines])) await machine.stop();
  await Promise.all(those(/wiped|foreign/).map(wipe));
  for (const path of those(/damaged/).flatMap(dataFiles)) overwrite(path, 0, "y\n".repeat(8192));
  for (const machine of those(/foreign/)) machine.setFlags({ "initial-cluster-token": "other" });
  await Promise.all(those(/foreign/).map((machine) => machine.start()));
  await Promise.all(those(/well/).map((machine) => machine.start()));
  for (const group of [those(/well/), those(/foreign/)])
    for (const machine of group.length * 2 > states.length ? group : [])
      await until(() => machine.view(), `a read on ${machine.name}`, LIMIT_MS);
}
