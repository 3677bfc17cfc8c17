// Plays one accident on machines of its own, reads the doctor's report of it, and has it repaired.

import { withInstallation } from "../../../test/framework/machines/installation/build.ts";
import { V3_7 } from "../../../test/framework/machines/installation/versions.ts";
import { LIMIT_MS, type Machine } from "../../../test/framework/machines/machine.ts";
import { until } from "../../../test/framework/until.ts";
import { repairAndJudge } from "../repair/outcome.ts";
import { readReports } from "../reports.ts";
import { type Judged, resultOf } from "../results.ts";
import { type Setting, scatter, servesOwnData, terminalOf } from "../setting.ts";
import type { DataFault } from "./faults.ts";

/** This covers several elections. */
const SETTLE_MILLIS = 10_000;

export function runDataIncident(
  fault: DataFault,
  setting: Setting,
  options: { readonly before?: string | undefined; readonly "no-repair": boolean },
): Promise<Judged> {
  return withInstallation(setting.installation, async (site, cluster) => {
    await scatter(setting, cluster);
    site.values.set("backup.db", "/var/backups/backup.db");
    await fault.inject(site);
    const left = site.machines.filter(({ isGone }) => !isGone);
    const terminals = left.map(terminalOf);
    const { truths, etcdTruths = [] } = fault;
    const known = [
      ...truths,
      ...(setting.installation.versions.includes(V3_7) ? etcdTruths : []),
      ...setting.truths,
    ];
    const readings = await readReports(terminals[0]!.run, known, options);
    if (options["no-repair"]) return resultOf({}, [], { readings, repair: undefined });
    const { isBypassed } = fault;
    const repair = await repairAndJudge({
      terminals,
      remedy: fault.remedy?.(site),
      ...(isBypassed && { isBypassed: isBypassed === "never" ? isBypassed : async () => isBypassed(site) }),
      settleMillis: SETTLE_MILLIS,
      works: () => isOneCluster(left),
      async missingKeys() {
        const views = await Promise.all(
          left.map((machine) => until(() => machine.view(), "a read", LIMIT_MS)),
        );
        return [...site.acknowledged]
          .filter(([key]) => views.some(({ keys }) => !keys.includes(key)))
          .map(([key, revision]) => ({
            key,
            destroyedAt: fault.destroyed?.includes(key) ? revision : undefined,
          }));
      },
    });
    return resultOf({ ownData: await servesOwnData(left) }, [], { readings, repair });
  });
}

/**
 * Writes through every member, and reads that through all. Nothing is written while the members visibly differ, because
 * a write would change the copies between which the doctor has to choose.
 */
async function isOneCluster(machines: readonly Machine[]): Promise<boolean> {
  const agree = async (): Promise<boolean> => {
    const views = await Promise.all(machines.map((machine) => machine.view()));
    return views.every((view) => view !== undefined && JSON.stringify(view) === JSON.stringify(views[0]));
  };
  if (!(await agree())) return false;
  for (const [at, machine] of machines.entries())
    if ((await machine.call("kv/put", { key: btoa(String(at)) })) === undefined) return false;
  return await agree();
}
