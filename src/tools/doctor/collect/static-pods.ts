// Reads kubelet's static pods on this machine: restarts of etcd, its liveness probe, and the endpoints that
// the API server uses.
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { KUBEADM_MANIFEST } from "../../../node/settings/static-pods.ts";
import type { NodeView } from "../observation.ts";
import { readManifest } from "../target.ts";

const POD_LOGS = "/var/log/pods";

/**
 * kubelet keeps one file for each start of the container, 0.log first:
 * /var/log/pods/kube-system_etcd-NODE_UID/etcd/3.log.
 */
export function podLogFiles(root: string): string[] {
  const pods = root + POD_LOGS;
  if (!existsSync(pods)) return [];
  return readdirSync(pods)
    .filter((name) => name.startsWith("kube-system_etcd-"))
    .flatMap((pod) => {
      const folder = join(pods, pod, "etcd");
      return existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : [];
    })
    .filter((path) => path.endsWith(".log"))
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
}

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export function staticPodFacts(root: string): Pick<NodeView, "apiServerFlags" | "container"> {
  const manifestPath = root + KUBEADM_MANIFEST;
  if (!existsSync(manifestPath)) return {};
  const apiServer = join(dirname(manifestPath), "kube-apiserver.yaml");
  const manifest = readFileSync(manifestPath, "utf8");
  const livenessPath = /livenessProbe:[\s\S]*?\n\s+path:\s*["']?([^\s"']+)/.exec(manifest)?.[1];
  const restarts = /(\d+)\.log$/.exec(podLogFiles(root)[0] ?? "")?.[1];
  return {
    ...(existsSync(apiServer) ? { apiServerFlags: readManifest(readFileSync(apiServer, "utf8")) } : {}),
    ...(livenessPath === undefined || restarts === undefined
      ? {}
      : { container: { restarts: Number(restarts), livenessPath } }),
  };
}
