// A real kube-apiserver whose only etcd endpoint is a follower, which loses its peers again and again. Each outage is
// shorter than the election timeout, so no kubectl call may fail.
import { setTimeout as sleep } from "node:timers/promises";
import { equal } from "../../test/framework/case.ts";
import { Kubernetes } from "../../test/framework/peers/kubernetes.ts";
import { CUTS } from "./scenario.ts";
import { type Site, startNetwork } from "./switched-network.ts";

const OUTAGE_MILLIS = 2000;
const CALM_MILLIS = 1500;
const QUALITY = { rttMillis: 20 };

export type Calls = { readonly seconds: number[]; readonly failures: string[] };

export async function interruptKubernetes({ outages, ...site }: Site & { outages: number }): Promise<Calls> {
  const { cluster, mesh, set } = await startNetwork(site, { electionMillis: 5000, hasPeerTls: true });
  const kubernetes = await Kubernetes.start([cluster.member("m2").server], site.dir);
  const calls: Calls = { seconds: [], failures: [] };
  const kubectl = async (command: string): Promise<void> => {
    const began = performance.now();
    const { code, stderr } = await kubernetes.tryKubectl(command.split(" "));
    calls.seconds.push((performance.now() - began) / 1000);
    if (code !== 0) calls.failures.push(`kubectl ${command}: ${stderr.trim()}`);
  };
  await kubernetes.kubectl(["create", "namespace", "outages"]);
  await set(mesh, QUALITY);
  for (let round = 0; round < outages; round++) {
    await sleep(CALM_MILLIS);
    const links = mesh.filter((link) => CUTS[round % 2 === 0 ? "one link" : "follower"](link, 1, 2));
    const commands = [
      `create configmap early-${round} --namespace=outages`,
      `label namespace outages round=${round} --overwrite`,
      "get namespace outages",
      `create configmap late-${round} --namespace=outages`,
    ];
    await set(links, { loss: 1 });
    const running: Promise<void>[] = [];
    for (const command of commands) {
      running.push(kubectl(command));
      await sleep(OUTAGE_MILLIS / commands.length);
    }
    await set(links, QUALITY);
    await Promise.all(running);
    equal((await cluster.leader()).name, "m1", `the leader after outage ${round + 1}`);
  }
  return calls;
}
