// How a member of this machine is run, from its settings.

import { sh } from "../../../../base/shell.ts";
import { ownProcedure } from "../../../host/procedure/distributions.ts";
import type { LogSource, MemberSettings } from "../../../host/settings/member-settings.ts";
import { POD_LOG } from "../../facts/node-facts.ts";
import type { Supervisor } from "../../model/observation.ts";

/** A lab passes its own command in CAIRN_LAB_COMMAND, so that printed steps work in it. */
export function supervisorOf({ pod, unit, distribution }: Partial<MemberSettings> = {}): Supervisor {
  const lab = process.env["CAIRN_LAB_COMMAND"];
  if (lab !== undefined) return { kind: "lab", logs: `${lab} member logs {name}` };
  if (pod !== undefined && distribution !== "rke2") return { kind: "static-pod", logs: POD_LOG };
  const name = unit?.replace(/\.service$/, "") ?? "etcd";
  const logs = logCommand({ kind: "unit", name });
  if (ownProcedure(distribution, "other") === undefined)
    return { kind: unit === undefined ? "unknown" : "systemd", logs };
  const start = sh`systemctl start ${name}`;
  // RKE2's pods outlive its unit.
  const own =
    distribution === "rke2"
      ? { start, stop: "rke2-killall.sh", restart: `rke2-killall.sh && ${start}` }
      : { start, stop: sh`systemctl stop ${name}`, restart: sh`systemctl restart ${name}` };
  return { kind: "systemd", logs, own };
}

export function logCommand(log: LogSource | undefined): string {
  if (log?.kind === "file") return sh`tail -n 50 ${log.path}`;
  return log?.kind === "unit" ? sh`journalctl -u ${log.name} -n 50 --no-pager` : log ? POD_LOG : "";
}
