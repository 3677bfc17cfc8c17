// Findings about members whose cluster, id or addresses are not those that the other members know.

import { sh } from "../../../../../base/shell.ts";
import type { Listed } from "../../../../host/cluster/peer.ts";
import { sharesUrl } from "../../../../host/cluster/peer.ts";
import { argv } from "../../../../host/command.ts";
import { ownProcedure } from "../../../../host/procedure/distributions.ts";
import { cairnCommand } from "../../../advice/member-commands.ts";
import { recoverySteps, SEPARATE_CLUSTERS } from "../../../advice/planner/recovery-steps.ts";
import { cluster, etcdctl, isSeenRemoved, nameOf, standInOf } from "../../../facts/cluster-facts.ts";
import { type Judgement, judged, logHit, memberHere, NO_LOG, NO_MEMBER } from "../../../facts/judge.ts";
import { nodeOf, nodesOf } from "../../../facts/node-facts.ts";
import {
  answers,
  isBlocked,
  isCertificateFault,
  NO_PATHS,
  pathEvidence,
  pathsOf,
} from "../../../facts/path-facts.ts";
import { withoutScheme } from "../../../model/addresses.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";
import { withList } from "./quorum.ts";

const WILDCARD = /^[a-z]+:\/\/(0\.0\.0\.0|\[::\])(:|\/|$)/;
const LOOPBACK = /^[a-z]+:\/\/(127\.[\d.]+|localhost|\[::1\])(:|\/|$)/;
const ONE_CLUSTER = sh`endpoint status --cluster -w json   # one cluster_id`;
const STOP_NAMED = {
  text: "the log line names the removed member: run `cairn member stop --apply` on its node, and disable its unit.",
};
const STOP_OR_ADD = {
  text: "if it was removed on purpose, run `cairn member stop --apply` on its node, and disable its unit. Otherwise add it to the cluster again.",
};

export const identityFindings: readonly Finding[] = [
  {
    id: "member.cluster-id",
    title: "A member belongs to another cluster",
    symptom: "A new member is alone; the logs say `cluster ID mismatch`.",
    cause:
      "It was started with an old or empty data directory, or with --initial-cluster-state=new, or its address leads to another cluster.",
    check: judged(otherClusters),
  },
  {
    id: "member.removed-runs",
    title: "A removed member is still started",
    symptom:
      "`rejected stream from remote peer because it was removed`, or a process that exits at each start.",
    cause: "`member remove` was run, but the process or its unit was not stopped.",
    check: judged(removedMembers),
  },
  {
    id: "member.advertise",
    title: "A member advertises an address that clients cannot use",
    symptom: "Clients fail after they switched to another member.",
    cause: "--advertise-client-urls was copied from --listen-client-urls, or from an example.",
    check: withList((observation, facts) => {
      const listed = facts.listed.filter(({ clientUrls }) => clientUrls.length > 0);
      // If all members run on one machine, as in a test, 127.0.0.1 is correct.
      const isSpread =
        listed.length > 1 && !listed.every(({ peerUrls }) => peerUrls.every((url) => LOOPBACK.test(url)));
      return listed.map((member) => wrongAdvertised(observation, member, isSpread));
    }),
  },
  {
    id: "member.peer-url",
    title: "A member's settings differ from its stored peer URL",
    symptom: "After a change of address, port or TLS the member waits for a quorum.",
    cause:
      "Members connect to the URLs of the stored membership. Flags that begin with --initial count only at the first start.",
    check: judged(wrongPeerUrl),
  },
];

function otherClusters(observation: Observation): Judgement | Judgement[] {
  const views = observation.members.filter(({ status }) => status !== undefined);
  if (views.length === 0) return NO_MEMBER;
  const size = ({ memberList = [] }: MemberView): number => memberList.length;
  // A restore raises the revision, so revisions cannot rank the clusters. They only show whether a cluster has any data.
  const weight = ({ status: own }: MemberView): number =>
    views.filter(({ status }) => status!.clusterId === own!.clusterId && own!.revision > 1).length;
  views.sort((a, b) => weight(b) - weight(a) || size(b) - size(a) || nameOf(a).localeCompare(nameOf(b)));
  const main = views[0]!;
  const isFounder = (view: MemberView): boolean => hasFoundedCluster(observation, view, main);
  const strangers = views.filter(
    (view) => view.status!.clusterId !== main.status!.clusterId || isFounder(view),
  );
  const described = (view: MemberView): string =>
    `${view.status!.clusterId}, ${size(view) || "unknown"}, ${view.status!.revision}`;
  if (strangers.length > 0)
    return strangers.map((view) => {
      const name = view.memberList?.find(({ id }) => id === view.id)?.name ?? nameOf(view);
      return {
        severity: "critical",
        subject: name,
        summary: isFounder(view)
          ? `the cluster is split: ${name} is the only member of another cluster, and serves different data than ${nameOf(main)}`
          : `the cluster is split: ${name} is a member of another cluster than ${nameOf(main)}`,
        evidence: [evidence(`cluster ID, members and revision of ${name}`, described(view), described(main))],
        against: ["the endpoints may name two clusters on purpose"],
        fix: areUnrelated(view, main, views)
          ? [examineApart(name)]
          : recoverySteps(observation, { kind: "split" }),
        verify: etcdctl(observation, ONE_CLUSTER),
      };
    });
  // The planner cannot tell servers with one member id apart, so the operator chooses.
  const twins = views.filter(({ id }) => views.filter((other) => other.id === id).length > 1);
  if (twins.length > 0)
    return {
      severity: "critical",
      summary: `${twins.map(({ endpoint }) => endpoint).join(", ")} are separate clusters with the same ids, and each accepts its own writes`,
      evidence: twins.map(({ endpoint, id, status }) =>
        evidence(`member at ${endpoint}`, `id ${id}, revision ${status!.revision}`),
      ),
      against: ["the endpoints may name several clusters on purpose"],
      fix: SEPARATE_CLUSTERS,
      verify: etcdctl(observation, sh`endpoint status -w table   # another ID for each member`),
    };
  const hit = logHit(observation, "cluster-id-mismatch");
  if (!hit?.count) return undefined;
  return {
    severity: "warning",
    subject: hit.name,
    summary: `${hit.name} exchanges messages with a member of another cluster`,
    evidence: [hit.evidence],
    against: ["all members that were reached have the same cluster ID: it may be over"],
    fix: recoverySteps(observation, { kind: "split" }),
    verify: etcdctl(observation, ONE_CLUSTER),
  };
}

/** The other cluster is complete without this member, and neither lists a name or an address of the other. */
function areUnrelated(
  { memberList: own = [] }: MemberView,
  { memberList = [], status }: MemberView,
  views: readonly MemberView[],
): boolean {
  const isComplete = memberList.every(({ id }) =>
    views.some((one) => one.id === id && one.status!.clusterId === status!.clusterId),
  );
  const isShared = memberList.some((a) =>
    own.some((b) => a.name === b.name || sharesUrl(a.peerUrls, b.peerUrls)),
  );
  return own.length > 0 && memberList.length > 2 && isComplete && !isShared;
}

function examineApart(name: string): Step {
  return {
    text: `examine each cluster by itself, because they share no member. Only if ${name} belongs in the other one, run \`cairn member join\` on its machine, which names what it would lose.`,
  };
}

/**
 * kubeadm's first member derives the cluster ID from its flags, so after a wipe it leads a cluster of one with that ID.
 * The others list it under the same member id, unless it was once replaced.
 */
function hasFoundedCluster(
  observation: Observation,
  view: MemberView,
  { status, memberList = [] }: MemberView,
): boolean {
  const leadsAlone = view.status!.leader === view.id && view.memberList?.length === 1;
  const isListed = memberList.some(
    (member) => member.id === view.id || standInOf(observation, member) === view,
  );
  return leadsAlone && isListed && memberList.length > 1 && ![view.id, "0"].includes(status!.leader);
}

function removedMembers(observation: Observation): Judgement[] {
  const { listed } = cluster(observation);
  const isOneCluster =
    new Set(observation.members.flatMap(({ status }) => status?.clusterId ?? [])).size === 1;
  const removed = (name: string | undefined, proof: Evidence): Occurrence => ({
    severity: "warning",
    ...(name === undefined ? {} : { subject: name }),
    summary: `${name === "default" ? "the member named default" : (name ?? "a member")} was removed from the cluster and still runs`,
    evidence: [proof],
    against: ["for some seconds after `member remove` this is normal"],
    fix:
      name === undefined
        ? [STOP_NAMED]
        : [STOP_OR_ADD, ...recoverySteps(observation, { kind: "unusable", member: name })],
    verify: etcdctl(observation, sh`member list -w table`),
  });
  const running = (isOneCluster && listed.length > 0 ? observation.members : []).filter(
    (view) =>
      view.reachable &&
      // A proxy, or a member that refuses the doctor, has no known ID.
      view.id !== "" &&
      !listed.some(
        (one) =>
          one.id === view.id || (standInOf(observation, one) === view && view.memberList?.length === 1),
      ),
  );
  if (running.length > 0)
    return running.map((view) =>
      removed(nameOf(view), evidence(`member ${view.id} in the list of the others`, "missing")),
    );
  const hit = logHit(observation, "member-removed");
  if (hit === undefined) return [NO_LOG];
  // The removed member and its former peers all log this text. The member list tells them apart.
  const isListed = (name: string): boolean => listed.some((member) => member.name === name);
  // If the removed member's own machine was seen too, its occurrence has the commands.
  const isOtherHere = nodesOf(observation).some(
    (one) => one !== observation.node && !isListed(one.memberName),
  );
  // For a member that has exited and is not listed, the log line stays true, however old it is.
  const { isRunning, log } = observation.node!;
  const sample = log!.samples["member-removed"] ?? "";
  const isRemoved = isSeenRemoved(observation);
  if (isRunning === false && isRemoved && sample)
    return [removed(hit.name, evidence(`${hit.name} in the member list`, "missing"))];
  if (hit.count === 0) return [];
  if (isRemoved) return [removed(hit.name, hit.evidence)];
  // Only a former peer logs this from its own member list. member.cannot-start reports an exit without such proof.
  return isOtherHere || !sample.includes("remote peer because") ? [] : [removed(undefined, hit.evidence)];
}

function wrongAdvertised(observation: Observation, member: Listed, isSpread: boolean): Judgement {
  const { id, name, clientUrls, peerUrls } = member;
  const otherAt = (url: string): string | undefined => {
    const other = observation.members.find(
      (one) =>
        one.reachable && ![id, ""].includes(one.id) && withoutScheme(one.endpoint) === withoutScheme(url),
    );
    return other === standInOf(observation, member) ? undefined : other?.name || other?.id;
  };
  // A wildcard address proves nothing, because a container may listen on it behind a port that is published on localhost.
  const listensOutside = nodeOf(observation, name)
    ?.flags["listen-client-urls"]?.split(",")
    .some((url) => url.startsWith("http") && !LOOPBACK.test(url) && !WILDCARD.test(url));
  // The member has responded, but only at another URL of its own settings.
  const isClosed = (url: string): boolean =>
    nodeOf(observation, name)?.isRunning === true &&
    answers(observation, name) &&
    pathsOf(observation, "client").some((path) => path.url === url && path.failure?.layer === "port");
  const isUnusable = (url: string) =>
    isClosed(url) ||
    WILDCARD.test(url) ||
    peerUrls.includes(url) ||
    (LOOPBACK.test(url) && (isSpread || listensOutside)) ||
    otherAt(url);
  if (!clientUrls.every(isUnusable)) return undefined;
  const listens = nodeOf(observation, name)?.flags["listen-client-urls"] ?? "";
  const isListenWrong =
    listens.split(",").every((url) => LOOPBACK.test(url)) &&
    clientUrls.every((url) => isClosed(url) && !LOOPBACK.test(url));
  const change = isListenWrong
    ? `add ${clientUrls.join(",")} to --listen-client-urls, which has only ${listens}`
    : `set --advertise-client-urls to the address at which clients reach it: the host of its peer URL ${peerUrls.join(", ")} with the port of its own --listen-client-urls`;
  return {
    severity: "warning",
    subject: name || id,
    summary: `${name} advertises ${clientUrls.map((url) => (otherAt(url) ? `${url}, where ${otherAt(url)} answers` : isClosed(url) ? `${url}, where nothing listens` : url)).join(", ")}`,
    evidence: [
      evidence("advertised client URLs", clientUrls.join(", "), "an address that other machines reach"),
      ...(listens === "" ? [] : [evidence("--listen-client-urls", listens)]),
    ],
    against: ["clients with a fixed list of endpoints, such as kube-apiserver, never ask for it"],
    fix: [
      {
        text: `${change}. Then run \`cairn member restart --apply\`.`,
        on: name,
      },
    ],
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}

function wrongPeerUrl(observation: Observation): Judgement {
  const { node } = observation;
  const own = pathsOf(observation, "peer").filter(({ from, to }) => from === node?.memberName && to === from);
  if (node === undefined || own.length === 0) return NO_PATHS;
  const { memberName: name, flags, isRunning, log } = node;
  const { "listen-peer-urls": listens = "localhost", "initial-advertise-peer-urls": advertises = listens } =
    flags;
  const lacks = (urls: string): boolean => !own.some(({ url }) => urls.split(",").includes(url));
  // A proxy or a wildcard may lead to the member, so a difference counts only if the stored URL fails.
  const fails = isRunning !== false && own.every((path) => isBlocked(path) && !isCertificateFault(path));
  const differs = lacks(listens) && (lacks(advertises) || log?.endings?.[0]?.reason === "waiting");
  if (!fails || !differs) return undefined;
  const stored = own.map(({ url }) => url).join(",");
  const { up, quorum } = cluster(observation);
  const procedure = ownProcedure(node.distribution, "other");
  const url = advertises.split(",")[0]!;
  const address = URL.canParse(url) ? new URL(url).hostname : url;
  const step: Step =
    procedure !== undefined
      ? { text: `make ${stored} work again. ${procedure}` }
      : lacks(advertises)
        ? {
            text: `give ${name} its new address in the membership too.${up.length >= quorum ? "" : " The command names the next node."}`,
            ...cairnCommand(observation, name, argv`member set-address ${address} --apply`),
            destructive: true,
          }
        : {
            text: "set --initial-advertise-peer-urls to the URL at which the others reach it, and run the doctor again.",
          };
  return {
    severity: memberHere(observation)?.readMillis === undefined ? "critical" : "warning",
    subject: name,
    summary: `the stored membership has the peer URL ${stored} for ${name}, but it now listens on ${listens}`,
    evidence: [evidence("--initial-advertise-peer-urls", advertises, stored), ...own.map(pathEvidence)],
    fix: [{ ...step, on: name }],
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}
