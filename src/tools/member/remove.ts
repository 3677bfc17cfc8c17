// `cairn member remove`: removes a member that is not running, such as one whose machine is gone. The cluster has a
// quorum, so it has every committed write, and nothing is lost.
import { hexId } from "../../core/cluster/ids.ts";
import { type Next, Refusal, runPlan } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { nameOf, sharesUrl, votersOf } from "../host/procedure/survey.ts";
import {
  belongsTo,
  lookAround,
  needsOf,
  refuseJournal,
  removeStep,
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
      `a member can be removed only while the cluster has a quorum. If most machines are gone for good, continue from a survivor with "cairn restore --from-member". Nothing was changed`,
      ...waysToQuorum(
        procedure,
        others.filter((peer) => nameOf(peer) !== wanted),
      ),
    );
  const [member, namesake] = cluster.members.filter(
    ({ id, name, peerUrls }) => name === wanted || hexId(id) === wanted || peerUrls.includes(wanted),
  );
  if (member === undefined) {
    print(`The cluster has no member ${wanted}. Its members are ${cluster.members.map(nameOf).join(", ")}.`);
    return await runPlan({ steps: [], next: () => needsOf(procedure, others) }, procedure);
  }
  if (namesake !== undefined)
    throw new Refusal(
      `several members are named ${wanted}: give the id, ${hexId(member.id)} or ${hexId(namesake.id)}. Nothing was changed`,
    );
  const peer = peers.find(({ peerUrls }) => sharesUrl(peerUrls, member.peerUrls));
  if (peer?.state === "serving" && belongsTo(peer, cluster))
    throw new Refusal(
      `${nameOf(member)} is serving: check the name, or stop that member first. Nothing was changed`,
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
