// Decides whether the other members allow a restore. None of them may run, because two clusters would then serve the
// same clients. This file only reads: it never changes another member.

import type { ClusterMember } from "../../core/cluster/membership.ts";
import { withClient } from "../host/cluster/ask.ts";
import {
  describePeers,
  type Listed,
  listed,
  nameOf,
  nodeOf,
  type Peer,
  publicUrl,
} from "../host/cluster/peer.ts";
import { isUp } from "../host/cluster/rules.ts";
import { survey } from "../host/cluster/survey.ts";
import { argv, textOf, type Words } from "../host/command.ts";
import { memberCopy } from "../host/copies/cluster.ts";
import type { Comparison } from "../host/copies/compare.ts";
import { type CopySource, readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { firstNode, isFormerSelf, isLocal } from "../host/procedure/caller.ts";
import { storedIn, withLocalCopy } from "../host/procedure/local-data.ts";
import { type Next, type Plan, Refusal, type Step } from "../host/procedure/plan.ts";
import { initialMembers, type Procedure, surveyCluster } from "../host/procedure/procedure.ts";
import { STOP_FOR_OUTAGE } from "../host/procedure/stop-and-start.ts";
import type { Surroundings } from "../host/procedure/surroundings.ts";
import { readReceipt } from "./receipt.ts";

/** The names of the other members, none of which runs. */
export type Others = { readonly stopped: readonly string[]; readonly gone: readonly string[] };

function names(peers: readonly Peer[]): string {
  return peers.map(nameOf).join(", ");
}

/** What only a dry run can find: the commands that stop the running members, and how their data compares. */
type Running = { readonly stops: readonly Next[]; readonly comparisons: readonly Comparison[] };

/**
 * Throws a Refusal unless every other member is stopped or named in --gone. A dry run tolerates members that run, so that
 * its plan can be read before the outage. `snapshot` is undefined if the member's own data is restored.
 */
export async function requireOthersStopped(
  procedure: Procedure,
  facts: DirectoryFacts,
  snapshot: { readonly members: readonly ClusterMember[]; readonly copy: CopySource } | undefined,
): Promise<Others & Running & Pick<Plan, "confirmations">> {
  const { local, print, again, gone: declared } = procedure;
  const stored = [...(facts.members ?? []), ...relatedMembers(procedure, facts, snapshot?.members ?? [])];
  // Where the data names no member, as on a wiped node with another cluster's snapshot, only the settings do.
  const known = stored.length > 0 ? stored.map(listed) : initialMembers(local);
  // The local member's former address is of interest only if something still runs there.
  const peers = await surveyCluster(procedure, known);
  const others = peers.filter(
    (peer) =>
      !isLocal(peer, local) && (!isFormerSelf(peer, local, known, storedIn(facts).memberId) || isUp(peer)),
  );
  if (others.length > 0) for (const line of ["Other members:", ...describePeers(others)]) print(line);
  procedure.record({
    others: others.map((peer) => ({ name: nameOf(peer), peerUrls: peer.peerUrls, state: peer.state })),
  });
  const own = peers.find((peer) => isLocal(peer, local));
  const running = await judgeRunning(procedure, { own, others: others.filter(isUp) }, facts, snapshot?.copy);

  for (const name of declared.filter((each) => !others.some((peer) => nameOf(peer) === each)))
    print(`Warning: --gone names ${name}, which is not among the other members.`, "warning");
  const gone = others.filter((peer) => declared.includes(nameOf(peer)));
  const unknown = others.filter((peer) => peer.state === "unreachable" && !gone.includes(peer));
  if (unknown.length > 0)
    throw new Refusal(
      `${names(unknown)} cannot be reached, and may still be serving clients. Repair the network and stop the member there. ` +
        "Use --gone only for a machine that is switched off or destroyed",
      again(argv`--gone=${unknown.map(nameOf).join(",")}`),
    );
  const stopped = others.filter((peer) => !gone.includes(peer));
  const confirmations = requireOnlyRestore(procedure, stopped);
  return { stopped: stopped.map(nodeOf), gone: gone.map(nameOf), confirmations, ...running };
}

/**
 * A member that the operator starts cannot be checked after its start, and the stopped nodes cannot be asked whether they
 * were restored too, as etcd's own guide teaches. So every node names the same one, and any other needs a confirmation.
 * Returns the flags that a dry run must add to its next command.
 */
function requireOnlyRestore(procedure: Procedure, stopped: readonly Peer[]): Words {
  const { local, invocation, there, again, print, applies } = procedure;
  // A member without a name has never run.
  const chosen = firstNode([local, ...stopped.filter(({ name }) => name !== "")]);
  if (local.service !== undefined || chosen === local || invocation.flags.bool("only-here")) return [];
  const first = chosen.name === local.name ? chosen.peerUrls[0] : chosen.name;
  const reason = `a restore runs on one node only, and this command cannot see whether ${first} was restored. If it was, start it, and let ${local.name} join it. If no other node is restored, add --only-here`;
  if (applies) throw new Refusal(reason, there(first!, argv`member list`), again(argv`--only-here`));
  print(`Warning: ${reason}, as the command below does.`, "warning");
  return ["--only-here"];
}

/**
 * A restore that was started on several nodes at once finds the others stopped everywhere. Each node looks again after
 * its own start, so at least one of them sees the other. Both then name the same cluster to keep.
 */
export function rivalSteps(procedure: Procedure, stopped: readonly Listed[]): Step[] {
  const { local, access, here, there } = procedure;
  if (stopped.length === 0 || local.service === undefined) return [];
  const run = async (): Promise<void> => {
    const peers = await survey(stopped, access);
    const own = readReceipt(local.dataDirectory)?.clusterId;
    const rival = peers.find((peer) => peer.state === "serving" && peer.status!.clusterId !== own);
    if (rival === undefined) return;
    const keepsOwn = firstNode([local, rival]) === local;
    throw new Refusal(
      `${local.name} is restored, but ${nameOf(rival)} now serves another cluster. A restore must run on one node only: keep the cluster of ${keepsOwn ? local.name : nameOf(rival)}, and ignore other advice`,
      keepsOwn
        ? there(nameOf(rival), argv`member join --endpoints=${publicUrl(local)}`)
        : here(argv`member join --endpoints=${rival.endpoint}`),
    );
  };
  return [{ text: "Check that no other node was restored or started meanwhile.", run, changesNothing: true }];
}

/**
 * A snapshot's members count only if the local member is one of them. Otherwise this is a copy for a test, or a new
 * site, and the operator must never be told to stop or rejoin the original cluster. Names do not decide, because test
 * machines reuse them.
 */
function relatedMembers(
  { local, print }: Procedure,
  { removed = [] }: DirectoryFacts,
  members: readonly ClusterMember[],
): readonly ClusterMember[] {
  if (members.some((member) => isLocal(listed(member), local)))
    return members.filter(({ id }) => !removed.includes(id));
  if (members.length > 0)
    print(
      `The data is from a cluster that had no member at ${local.peerUrls[0]} (it had ${members.map(listed).map(nameOf).join(", ")}). ` +
        "The result is a separate cluster, which never contacts that one.",
    );
  return [];
}

/**
 * Compares the running members' data while that is still possible, and names the commands that stop them. It throws a
 * Refusal with --apply, and if the restore belongs on another node or has been done there.
 */
async function judgeRunning(
  procedure: Procedure,
  { own: self, others: running }: Surroundings,
  facts: DirectoryFacts,
  snapshot: CopySource | undefined,
): Promise<Running> {
  if (running.length === 0) return { stops: [], comparisons: [] };
  const { clusterId } = storedIn(facts);
  const { local, access, print, here, there, again, applies } = procedure;
  const serving = running.filter(({ state }) => state === "serving");
  const join = argv`member join --endpoints=${serving[0]?.endpoint}`;
  // A node without data knows no cluster id, but a cluster that was restored elsewhere does not list it.
  const foreign =
    clusterId === undefined
      ? running.find(({ members, peerPort }) =>
          (members ?? peerPort?.members)?.every((one) => !isLocal(one, local)),
        )
      : serving.find(({ status }) => status!.clusterId !== clusterId);
  if (foreign !== undefined)
    throw new Refusal(
      `${nameOf(foreign)} serves another cluster${foreign.status ? `, ${foreign.status.clusterId}` : ""}. If it was restored, this member only has to join it: ` +
        `a restore runs on one node. To restore here instead, first run cairn ${textOf(STOP_FOR_OUTAGE)} on ${names(running)}`,
      here(argv`member join --endpoints=${foreign.endpoint ?? publicUrl(foreign)}`),
    );

  const comparisons: Comparison[] = [];
  const ahead: Peer[] = [];
  for (const peer of running.filter(({ endpoint }) => endpoint !== undefined)) {
    const comparison = await withClient(access, peer.endpoint!, (client) =>
      withLocalCopy(procedure, facts, (own) =>
        readAndCompare(memberCopy(client, peer, access), snapshot ?? own),
      ),
    );
    const { relation, text } = comparison;
    comparisons.push(comparison);
    print(`${nameOf(peer)} (${relation}): ${text}`);
    // A member whose keys cannot be read still reports its revision.
    const isLater =
      peer.status!.clusterId === clusterId && peer.status!.revision > (facts.revision ?? Infinity);
    if (relation === "ahead" || (relation === "unknown" && snapshot === undefined && isLater))
      ahead.push(peer);
  }
  const stop = (peers: readonly Peer[]): Next[] => peers.map((peer) => there(nodeOf(peer), STOP_FOR_OUTAGE));
  const revisionOf = ({ status }: Peer): number => status!.revision;
  // A member that follows its cluster is behind only for a moment.
  const follows = snapshot === undefined && self?.state === "serving" && serving.length > 0;
  const [best] = follows ? [] : ahead.toSorted((a, b) => revisionOf(b) - revisionOf(a));
  const quorum =
    serving.length === 0
      ? ""
      : ` The cluster still has a quorum: if only this member is broken, it needs no restore, but cairn ${textOf(join)}.`;
  if (best === undefined || snapshot !== undefined) {
    const keep =
      best === undefined || quorum !== ""
        ? ""
        : ` To keep the newer writes, run cairn restore --from-member on ${nameOf(best)} instead.`;
    const reason = `all other members must be stopped before a restore. Still running: ${names(running)}.${quorum}${keep}`;
    if (applies) throw new Refusal(reason, ...stop(running), again());
    print(`Warning: ${reason}`, "next");
    return { stops: stop(running), comparisons: snapshot === undefined ? [] : comparisons };
  }
  throw new Refusal(
    `${nameOf(best)} has newer data than ${local.name}, so restore there.${quorum} To restore here anyway, first run cairn ${textOf(STOP_FOR_OUTAGE)} on ${names(running)}`,
    here(STOP_FOR_OUTAGE),
    ...stop(running.filter((peer) => peer !== best)),
    there(nameOf(best), argv`restore --from-member`),
  );
}
