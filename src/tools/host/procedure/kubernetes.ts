// The steps that a procedure adds on a Kubernetes control-plane node. An API server keeps serving its cache after etcd's
// data was replaced, so it is restarted, and the procedure ends only when its lists match what etcd has.

import { existsSync } from "node:fs";
import { isIPv6 } from "node:net";
import { utf8FromBytes } from "../../../base/bytes.ts";
import { errorText } from "../../../base/error-text.ts";
import { RpcError } from "../../../client/errors.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { type Access, orProblem, withClient } from "../cluster/ask.ts";
import { isAt } from "../settings/client-access.ts";
import { type ClusterConfiguration, parseConfiguration } from "../settings/kubeadm-image.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import { apiServerFlags } from "../settings/static-pods.ts";
import type { LocalMember } from "./local-member.ts";
import { type Print, type Step, waitAtSafePoint } from "./plan.ts";
import { tryProgram } from "./programs.ts";
import { killApiServer, restartKubelet } from "./static-pod.ts";

/** Since Kubernetes 1.29 the rights of admin.conf are stored in etcd, so they may be missing after a restore. */
export const KUBECONFIGS: readonly string[] = [
  "/etc/kubernetes/super-admin.conf",
  "/etc/kubernetes/admin.conf",
];
/** The kubelet backs off from a crashing container for up to five minutes. */
const API_SERVER_SECONDS = 360;
/** The resources whose lists are compared, and their directories in etcd. */
const COMPARED = { nodes: "minions", namespaces: "namespaces" };

/**
 * Returns no steps unless this node runs, as a static pod, an API server that uses the local member. With `restarts`,
 * the API server is restarted before it is checked.
 */
export async function apiServerSteps(
  local: LocalMember,
  access: Access,
  { restarts }: { restarts: boolean },
): Promise<Step[]> {
  const flags = await apiServerFlags(new MachineFiles(""));
  if (flags === undefined || !isAt(local.settings.flags, flags["etcd-servers"]?.split(",") ?? [])) return [];
  const check: Step = {
    text: "Check that this node's API server responds, and lists what etcd has now.",
    changesNothing: true,
    run: (report) => withClient(access, local.clientUrls[0]!, (client) => checkApiServer(client, report)),
  };
  if (!restarts) return [check];
  return [
    { text: "Restart this node's API server, so that it drops its cache.", run: restartApiServer },
    check,
  ];
}

async function restartApiServer(report: Print): Promise<void> {
  await killApiServer(report);
  await restartKubelet(report);
}

/** The command line of kubectl, as the cluster's administrator. */
export function kubectl(...args: readonly string[]): string[] {
  const kubeconfig = KUBECONFIGS.find((path) => existsSync(path));
  return [
    "kubectl",
    ...(kubeconfig === undefined ? [] : [`--kubeconfig=${kubeconfig}`]),
    "--request-timeout=10s",
    ...args,
  ];
}

async function checkApiServer(client: ServiceClient, report: Print): Promise<void> {
  // An earlier step may have changed the manifest.
  const flags = (await apiServerFlags(new MachineFiles(""))) ?? {};
  const host = flags["advertise-address"] ?? "127.0.0.1";
  // The kubeconfig names a load balancer, which may lead to another node.
  const server = `--server=https://${isIPv6(host) ? `[${host}]` : host}:${flags["secure-port"] ?? "6443"}`;
  const prefix = (flags["etcd-prefix"] ?? "/registry").replace(/\/$/, "");
  await waitAtSafePoint(
    async () => {
      const nodes = await tryProgram(kubectl(server, "get", "nodes"));
      if (!nodes.ok) return nodes.problem;
      for (const [resource, directory] of Object.entries(COMPARED)) {
        const problem = await staleList(resource, server, client, `${prefix}/${directory}/`);
        if (problem !== undefined) return problem;
      }
      for (const line of nodes.output.trimEnd().split("\n")) report(line);
      return undefined;
    },
    API_SERVER_SECONDS,
    report,
  );
}

type List = {
  metadata: { resourceVersion: string };
  items: { metadata: { name: string; resourceVersion: string } }[];
};

/** Compares the API server's cached list with what etcd had at the revision of that list. */
async function staleList(
  resource: string,
  server: string,
  client: ServiceClient,
  prefix: string,
): Promise<string | undefined> {
  const listed = await tryProgram(kubectl(server, "get", `--raw=/api/v1/${resource}?resourceVersion=0`));
  if (!listed.ok) return listed.problem;
  const { metadata, items }: List = JSON.parse(listed.output);
  const stale = `the API server's list of ${resource}, at revision ${metadata.resourceVersion}, differs from etcd's`;
  const options = { prefix: true, keysOnly: true, timeoutMillis: 10_000, extendOnProgress: true };
  const now = await orProblem(client.kv.get(prefix, options));
  if (now instanceof RpcError) return `etcd does not serve ${prefix}: ${now.message}`;
  if (BigInt(metadata.resourceVersion) > BigInt(now.header!.revision)) return stale;
  // In a large cluster some node changes all the time. The revision of a list that has not changed may be compacted.
  const then = await orProblem(
    client.kv.get(prefix, { ...options, revision: Number(metadata.resourceVersion) }),
  );
  const stored = (then instanceof RpcError ? now : then).kvs.map(
    ({ key, modRevision }) => `${utf8FromBytes(key).slice(prefix.length)} ${modRevision}`,
  );
  const cached = items.map(({ metadata: item }) => `${item.name} ${item.resourceVersion}`);
  return stored.sort().join() === cached.sort().join() ? undefined : stale;
}

/** Reads the ConfigMap kubeadm-config through the API. Never rejects. */
export async function readKubeadmConfig(
  seconds?: number,
): Promise<{ configuration: ClusterConfiguration; resourceVersion: string } | { problem: string }> {
  const got = await tryProgram(
    kubectl("get", "--namespace=kube-system", "configmap", "kubeadm-config", "--output=json"),
    seconds,
  );
  if (!got.ok) return got;
  try {
    const { metadata, data } = JSON.parse(got.output);
    return {
      configuration: parseConfiguration(data?.ClusterConfiguration ?? ""),
      resourceVersion: metadata?.resourceVersion,
    };
  } catch (error) {
    return { problem: `kubeadm-config is malformed: ${errorText(error).split("\n")[0]}` };
  }
}

/** The client URLs that kubeadm has recorded on the pods of all members; empty if no API server responds. */
export async function kubeadmEndpoints(): Promise<string[]> {
  const annotation = String.raw`kubeadm\.kubernetes\.io/etcd\.advertise-client-urls`;
  const path = `--output=jsonpath={.items[*].metadata.annotations.${annotation}}`;
  const pods = await tryProgram(
    kubectl("get", "pods", "--namespace=kube-system", "--selector=component=etcd", path),
    15,
  );
  return pods.ok ? pods.output.split(/[ ,]/).filter(Boolean) : [];
}
