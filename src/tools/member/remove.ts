// `cairn member remove`: removes a member that is not running, such as one whose machine is gone. The cluster has a
// quorum, so it has every committed write, and nothing is lost.

import type { Access } from "../host/cluster/ask.ts";
import { type Listed, nameOf, sharesUrl } from "../host/cluster/peer.ts";
import { type Cluster, differenceFrom, votersOf } from "../host/cluster/rules.ts";
import { probe } from "../host/cluster/survey.ts";
import { argv, commandOn, input } from "../host/command.ts";
import { type Next, Refusal, runPlan, type Step, waitUntil } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { allPeers, needsOf, waysToQuorum } from "../host/procedure/surroundings.ts";
import { lookAround, refuseJournal, removeStep, requireRemovable, servingCluster } from "./cluster.ts";

/** Longer than an election takes. */
const CONFIRM_SECONDS = 30;

export async function remove(procedure: Procedure): Promise<void> {
  const { invocation, local, access, print } = procedure;
  const wanted = invocation.args[0]!;
  const found = await lookAround(procedure);
  const { others } = found;
  const peers = allPeers(found);
  await refuseJournal(procedure, peers);
  const cluster = servingCluster(procedure, peers, procedure.endpoints);
  if (cluster === undefined)
    throw new Refusal(
      `a member can be removed only while the cluster has a quorum. If most machines are gone for good, continue from a survivor with "cairn restore --from-member"`,
      ...waysToQuorum(
        procedure,
        others.filter((peer) => nameOf(peer) !== wanted),
      ),
    );
  const matching = cluster.members.filter(
    ({ id, name, peerUrls }) => name === wanted || id === wanted || peerUrls.includes(wanted),
  );
  const [member] = matching;
  if (member === undefined) {
    // A repeated removal must succeed, but a mistyped name must not look like one that has worked.
    const warning = `nothing was removed, because the cluster has no member ${wanted}. Its members are ${cluster.members.map(nameOf).join(", ")}.`;
    return await runPlan({ steps: [], warning, next: () => needsOf(procedure, others) }, procedure);
  }
  if (matching.length > 1)
    throw new Refusal(
      `several members are named ${wanted}: ${matching.map(({ id, peerUrls }) => `${id} at ${peerUrls[0]}`).join(", ")}. Give the id`,
      procedure.here(argv`member remove ${input("ID")}`),
    );
  const peer = peers.find(({ peerUrls }) => sharesUrl(peerUrls, member.peerUrls));
  await requireRemovable(procedure, member, peers, cluster);
  const left = votersOf(cluster.members).filter(({ id }) => id !== member.id).length;
  if (left < 3 && !member.isLearner)
    print(
      `With ${left === 1 ? "one voter" : "two voters"} the cluster tolerates no failure: run "cairn member join" on a new node soon.`,
    );
  const next: Next[] =
    local.settings.distribution === "kubeadm" && member.name !== "" && peer?.state === "unreachable"
      ? [
          commandOn(
            local.name,
            argv`kubectl --kubeconfig=/etc/kubernetes/admin.conf delete node ${member.name} --ignore-not-found`,
          ),
        ]
      : [];
  const steps = [removeStep(access, cluster, member), confirmation(access, cluster, member)];
  await runPlan({ steps, next: () => next }, procedure);
}

function confirmation(access: Access, cluster: Cluster, removed: Listed): Step {
  const voters = votersOf(cluster.members).filter(({ id }) => id !== removed.id);
  const difference = async (): Promise<string | undefined> => {
    const via = await probe({ ...cluster.via, clientUrls: [cluster.via.endpoint!] }, access);
    if (via.members?.some(({ id }) => id === removed.id))
      return `${nameOf(via)} still lists ${nameOf(removed)}`;
    return differenceFrom({ clusterId: cluster.id, voters, revision: cluster.via.status!.revision }, via);
  };
  return {
    text: "Check that the cluster serves without it, and has lost no other voter.",
    run: (report) => waitUntil(difference, CONFIRM_SECONDS, report),
  };
}
