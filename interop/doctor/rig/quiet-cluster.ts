// The rig for accidents of data and membership: machines made of namespaces, on which nobody writes but the accident,
// so that it is known which copy has which key.
import { programsOf, withInstallation } from "../../../test/framework/machines/installation/build.ts";
import { LIMIT_MS, type Machine } from "../../../test/framework/machines/machine.ts";
import type { Site } from "../../../test/framework/machines/site.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { until } from "../../../test/framework/until.ts";
import type { Rig, Scene, Trial } from "../fault.ts";
import { drawSetting, type Setting, scatter, servesOwnData, terminalOf } from "./setting.ts";

export type QuietScene = Scene & { readonly site: Site };

/** This covers several elections. */
const SETTLE_MILLIS = 10_000;

/** TLS has no part in these accidents, and its handshakes would take most of the CPU time. */
const settingOf = (trial: Trial): Setting => drawSetting(trial, false);

export const QUIET_CLUSTER: Rig<QuietScene> = {
  describe: (trial) => settingOf(trial).name,
  prepare: (trial) => programsOf(settingOf(trial).installation).then(() => realPeer("etcdutl")),
  run(trial, play) {
    const setting = settingOf(trial);
    return withInstallation(setting.installation, async (site, cluster) => {
      await scatter(setting, cluster);
      site.values.set("backup.db", "/var/backups/backup.db");
      const left = (): Machine[] => site.machines.filter(({ isGone }) => !isGone);
      return await play({
        ...{
          trial,
          site,
          member: "the cluster",
          ofInstallation: setting.truths,
          settleMillis: SETTLE_MILLIS,
        },
        terminals: () => left().map(terminalOf),
        servesOwnData: () => servesOwnData(left()),
        works: () => isOneCluster(left()),
        async missingKeys() {
          const views = await Promise.all(
            left().map((machine) => until(() => machine.view(), "a read", LIMIT_MS)),
          );
          return [...site.acknowledged]
            .filter(([key]) => views.some(({ keys }) => !keys.includes(key)))
            .map(([key, revision]) => ({
              key,
              destroyedAt: trial.fault.destroyed?.includes(key) ? revision : undefined,
            }));
        },
      });
    });
  },
};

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
