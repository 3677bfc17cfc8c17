// Finds the static pods that start a member, and where their volumes lie on the host.
import { join, relative, resolve } from "node:path";
import { type Launch, serverWords } from "./flags.ts";
import type { MachineFiles } from "./machine-files.ts";

export const KUBEADM_MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
/** A static pod is stopped by moving its manifest away, usually one folder up. */
export const KUBEADM_ASIDE = "/etc/kubernetes/etcd.yaml";
const RKE2_MANIFEST = "/var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml";

type Container = {
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly env?: readonly { name: string; value?: string }[];
  readonly volumeMounts?: readonly { name: string; mountPath: string; subPath?: string }[];
};
type Volume = { readonly name: string; readonly hostPath?: { path: string } };
type Pod = { readonly spec: { containers: readonly Container[]; volumes?: readonly Volume[] } };

export async function podLaunches(files: MachineFiles): Promise<Launch[]> {
  for (const source of [KUBEADM_MANIFEST, RKE2_MANIFEST, KUBEADM_ASIDE]) {
    const launches = await files.yaml(source, ({ spec }: Pod) =>
      spec.containers.flatMap((container) => launchOf(source, container, spec.volumes ?? []) ?? []),
    );
    if (launches !== undefined) return launches;
  }
  return [];
}

function launchOf(source: string, container: Container, volumes: readonly Volume[]): Launch | undefined {
  const variables = Object.fromEntries(
    (container.env ?? []).map(({ name, value }) => [name, String(value ?? "")]),
  );
  const typed = [...(container.command ?? ["etcd"]), ...(container.args ?? [])];
  const words = serverWords(
    typed.map((word) => String(word).replace(/\$\((\w+)\)/g, (all, name: string) => variables[name] || all)),
  );
  if (words === undefined) return undefined;
  const mounts = (container.volumeMounts ?? [])
    .flatMap(({ name, mountPath, subPath }) => {
      const host = volumes.find((volume) => volume.name === name)?.hostPath?.path;
      return host === undefined ? [] : [{ inside: resolve("/", mountPath), host: join(host, subPath ?? "") }];
    })
    .sort((a, b) => b.inside.length - a.inside.length);
  const hostPath = (given: string): string => {
    const path = resolve("/", given);
    const mount = mounts.find(({ inside }) => `${path}/`.startsWith(`${inside}/`));
    return mount === undefined ? path : join(mount.host, relative(mount.inside, path));
  };
  return { origin: { kind: "static-pod", source, log: { kind: "static-pod" } }, words, variables, hostPath };
}
