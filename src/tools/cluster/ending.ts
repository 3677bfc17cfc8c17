// The steps with which the commands end, and the settings that they print for the cluster's clients.
import { join } from "node:path";
import { sh } from "../../base/shell.ts";
import type { Driver } from "../fleet/driver.ts";
import type { Listed } from "../host/cluster/peer.ts";
import { argv } from "../host/command.ts";
import { type Step, waitUntil } from "../host/procedure/plan.ts";
import { KUBERNETES } from "./keys.ts";
import { initialCluster } from "./member-flags.ts";
import { type Node, stepsOn, task } from "./nodes.ts";

const SERVE_SECONDS = 60;

export function servingStep({ host }: Node): Step {
  const problem = async (): Promise<string | undefined> =>
    (await host.ask(argv`member list`)).error ?? undefined;
  return {
    text: "Wait until all members serve.",
    changesNothing: true,
    run: (report) => waitUntil(problem, SERVE_SECONDS, report),
  };
}

/**
 * With these flags, a member that loses its disk finds the others, and never starts an empty cluster. `fresh` are the
 * hosts that this command sets up.
 */
export function recordSteps(
  nodes: readonly Node[],
  fresh: readonly Node[],
  members: readonly Pick<Listed, "name" | "peerUrls">[],
): Step[] {
  const flags = { "initial-cluster": initialCluster(members), "initial-cluster-state": "existing" } as const;
  const outdated = nodes.filter(
    (node) =>
      fresh.includes(node) ||
      (node.member?.isOurs &&
        Object.entries(flags).some(
          ([name, value]) => node.member!.flags[name as keyof typeof flags] !== value,
        )),
  );
  return stepsOn(outdated, "record the members in the settings.", ({ host }) =>
    task(host, "setFlags", { flags }),
  );
}

export function doctorStep({ record }: Driver, nodes: readonly Node[]): Step {
  let problem: string | undefined;
  return {
    text: "Run the doctor.",
    changesNothing: true,
    async run(report) {
      const { verdictOn } = await import("../doctor/command.ts");
      const { verdict, status } = await verdictOn(nodes.map(({ host }) => host));
      record({ verdict, status });
      report(verdict);
      problem =
        status === "healthy"
          ? undefined
          : `"cairn doctor --ssh=${nodes.map(({ host }) => host.name)}" has more to say.`;
    },
    caveat: () => problem,
  };
}

export function printAccess({ print, record }: Driver, folder: string, urls: readonly string[]): void {
  const endpoints = urls.toSorted();
  const filesIn = (directory: string) => ({
    cacert: join(directory, "ca.crt"),
    cert: join(directory, "client.crt"),
    key: join(directory, "client.key"),
  });
  const [own, theirs] = [filesIn(folder), filesIn(join(folder, KUBERNETES))];
  record({ endpoints, folder, etcdctl: own, kubernetes: theirs });
  const lines = [
    `\nKeep a copy of ${folder}. It has the keys of the CAs, and the key without which no backup restores.`,
    "\nFor etcdctl:",
    `  ${sh`export ETCDCTL_ENDPOINTS=${endpoints.join(",")}`}`,
    `  ${sh`export ETCDCTL_CACERT=${own.cacert} ETCDCTL_CERT=${own.cert} ETCDCTL_KEY=${own.key}`}`,
    `\nFor Kubernetes, copy ${join(folder, KUBERNETES)} to each control-plane node. If it gets another path there, change these.`,
    "In kubeadm's ClusterConfiguration:",
    "  etcd:",
    "    external:",
    `      endpoints: ${JSON.stringify(endpoints)}`,
    `      caFile: ${JSON.stringify(theirs.cacert)}`,
    `      certFile: ${JSON.stringify(theirs.cert)}`,
    `      keyFile: ${JSON.stringify(theirs.key)}`,
    "For k3s:",
    `  ${sh`k3s server --datastore-endpoint=${endpoints.join(",")} --datastore-cafile=${theirs.cacert} --datastore-certfile=${theirs.cert} --datastore-keyfile=${theirs.key}`}`,
  ];
  for (const line of lines) print(line);
}
