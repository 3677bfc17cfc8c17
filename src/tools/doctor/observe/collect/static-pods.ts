// Finds the logs of static pods on this machine, and how often etcd's was restarted.
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { misdirectedAtMember } from "../../../host/settings/probes.ts";
import type { NodeView } from "../../model/observation.ts";
import type { LocalMember } from "./local-members.ts";

const POD_LOGS = "/var/log/pods";

/**
 * kubelet keeps one file for each start of the container, 0.log first:
 * /var/log/pods/kube-system_etcd-NODE_UID/etcd/3.log.
 */
export function podLogFiles(root: string, container = "etcd"): string[] {
  const pods = root + POD_LOGS;
  if (!existsSync(pods)) return [];
  return readdirSync(pods)
    .filter((name) =>
      ["kube-system", `openshift-${container}`].some((space) => name.startsWith(`${space}_${container}-`)),
    )
    .flatMap((pod) => {
      const folder = join(pods, pod, container);
      return existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
    })
    .filter((path) => path.endsWith(".log"))
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
}

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export function containerOf({ pod, flags, nextFlags }: LocalMember, root: string): NodeView["container"] {
  const { probes = [], hasSidecars } = pod ?? {};
  if (probes.length === 0) return undefined;
  const restarts = Number(/(?<!\d)(\d+)\.log$/.exec(podLogFiles(root)[0] ?? "")?.[1] ?? 0);
  const livenessPath = probes.find(({ kind }) => kind === "liveness")?.path ?? "";
  const misdirected = hasSidecars ? [] : misdirectedAtMember(probes, nextFlags ?? flags);
  return { restarts, livenessPath, ...(misdirected.length > 0 && { misdirected }) };
}
