// `cairn member remove`: removes a member that is not running, such as one whose machine is gone. The cluster has a
// quorum, so it has every committed write, and nothing is lost.
import { metricsAt } from "../host/cluster/ask.ts";
import { type Listed, nameOf, type Peer, sharesUrl } from "../host/cluster/peer.ts";
import { belongsTo, votersOf } from "../host/cluster/rules.ts";
import { type Next, Refusal, runPlan } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import {
  lookAround,
  needsOf,
  refuseJournal,
  removeStep,
  type Serving,
  servingCluster,
  waysToQuorum,
} from "./cluster.ts";

export async function remove(procedure: Procedure): Promise<void> {
  const { invocation, local, print, there, again } = procedure;
  const wanted = invocation.args[0]!;
  const { own, others } = await lookAround(procedure);
  const peers = own === undefined ? others : [own, ...others];
  await refuseJournal(procedure, peers);
  const cluster = servingCluster(procedure, peers);
  if (cluster === undefined)
    throw new Refusal(
      `a member can be removed only while the cluster has a quorum. If most machines are gone for good, continue from a survivor with "cairn restore --from-member"`,
      ...waysToQuorum(
        procedure,
        others.filter((peer) => nameOf(peer) !== wanted),
      ),
    );
  const [member, namesake] = cluster.members.filter(
    ({ id, name, peerUrls }) => name === wanted || id === wanted || peerUrls.includes(wanted),
  );
  if (member === undefined) {
    print(`The cluster has no member ${wanted}. Its members are ${cluster.members.map(nameOf).join(", ")}.`);
    return await runPlan({ steps: [], next: () => needsOf(procedure, others) }, procedure);
  }
  if (namesake !== undefined)
    throw new Refusal(`several members are named ${wanted}: give the id, ${member.id} or ${namesake.id}`);
  const peer = peers.find(({ peerUrls }) => sharesUrl(peerUrls, member.peerUrls));
  const sign = await signOfLife(procedure, cluster, member, peer);
  if (sign !== undefined)
    throw new Refusal(
      `${nameOf(member)} ${sign}: check the name, or stop that member first`,
      there(nameOf(member), "member stop --apply"),
      again(),
    );
  const left = votersOf(cluster.members).filter(({ id }) => id !== member.id).length;
  if (left < 3 && !member.isLearner)
    print(
      `With ${left === 1 ? "one voter" : "two voters"} the cluster tolerates no failure: run "cairn member join" on a new node soon.`,
    );
  const next: Next[] =
    local.settings.distribution === "kubeadm" && member.name !== "" && peer?.state === "unreachable"
      ? [
          {
            on: local.name,
            command: `kubectl --kubeconfig=/etc/kubernetes/admin.conf delete node ${member.name} --ignore-not-found`,
          },
        ]
      : [];
  await runPlan({ steps: [removeStep(procedure, cluster, member)], next: () => next }, procedure);
}

/** Only a member that was seen not to serve may be removed. This node may be the only one that cannot reach it. */
async function signOfLife(
  { access }: Procedure,
  cluster: Serving,
  { id }: Listed,
  peer: Peer | undefined,
): Promise<string | undefined> {
  if (peer?.status !== undefined)
    return peer.state === "serving" && belongsTo(peer, cluster) ? "is serving" : undefined;
  if (peer?.state === "stopped") return undefined;
  const lines = (await metricsAt(cluster.via.endpoint!, access)).split("\n");
  const isConnected = lines.some(
    (line) => line.startsWith("etcd_network_active_peers{") && line.endsWith(`Remote="${id}"} 1`),
  );
  if (isConnected) return `is connected to ${nameOf(cluster.via)}, and may be serving`;
  const isListing = peer?.peerPort?.members?.some(
    (member) => member.id === id && member.clientUrls.length > 0,
  );
  return isListing ? "runs, and may be serving at a port that this node cannot reach" : undefined;
}
