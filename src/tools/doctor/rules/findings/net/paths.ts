// Findings about connections that fail from the doctor's machine: those of its member, its API server and its clients.
import { type Shell, sh } from "../../../../../base/shell.ts";
import {
  apiServerSettings,
  datastoreFlag,
  processOf,
  startProcessStep,
} from "../../../advice/control-plane-steps.ts";
import { firewallStep } from "../../../advice/network-steps.ts";
import { daysLeft, daysText } from "../../../facts/certificate-facts.ts";
import { cluster, etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { type Judgement, judged } from "../../../facts/judge.ts";
import { isIsolated, ownName } from "../../../facts/network-facts.ts";
import {
  answers,
  blockedPaths,
  endsHere,
  type FailedPath,
  isCertificateFault,
  NO_PATHS,
  pathAdvice,
  pathEvidence,
  pathReason,
  pathsOf,
} from "../../../facts/path-facts.ts";
import { links } from "../../../facts/peer-links.ts";
import { hostOf, portOf } from "../../../model/addresses.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Severity, Step } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";

const KUBEADM_CERTIFICATE = "/etc/kubernetes/pki/apiserver-etcd-client.crt";
/** The interval doubles with each retransmission, so this is about ten seconds without a response. */
const RETRANSMITS_MIN = 5;

export const pathFindings: readonly Finding[] = [
  {
    id: "net.peer-path",
    title: "The network path to a peer is blocked",
    symptom: "A member runs, but has no leader; its log says `prober detected unhealthy status`.",
    cause: "A name, a route, a firewall, or a peer URL on which the member does not listen.",
    check: judged((seen) => blockedPeers(seen, (path) => isNetworkFault(path, seen), "info")),
  },
  {
    id: "tls.peer",
    title: "A peer certificate is refused",
    symptom: "A member does not join after a restart; the logs say `rejected connection on peer endpoint`.",
    cause: "A peer certificate has the wrong CA, addresses or usage, or is revoked.",
    check: judged((observation) => blockedPeers(observation, isCertificateFault, "warning")),
  },
  {
    id: "net.client-path",
    title: "A member runs, but its client port cannot be reached",
    symptom: "`endpoint health --cluster` fails for a member that its peers still reach.",
    cause: "A firewall, or an advertised client URL on which the member does not listen.",
    check: judged(blockedClients),
  },
  {
    id: "apiserver.etcd-path",
    title: "The API server cannot connect to etcd",
    symptom: "etcd is healthy, but kube-apiserver exits with `context deadline exceeded`.",
    cause:
      "Its client certificate for etcd has expired or is refused, or --etcd-servers or --etcd-cafile is wrong.",
    check: judged(blockedApiServer),
  },
  {
    id: "client.stuck",
    title: "Clients wait for a member that is gone",
    symptom: "Some clients hang for minutes after a member's machine went down, while new ones work.",
    cause: "Their connection was never closed, and they have no keepalive that would notice.",
    check: judged(stuckClients),
  },
];

/** A stopped member is not a fault of the path. If the members' metrics show the fault, links.ts reports it. */
function isNetworkFault(path: FailedPath, observation: Observation): boolean {
  const isReported = links(observation).some(
    ({ a, b, fromA, fromB }) =>
      [path.from, path.to].every((name) => name === a.name || name === b.name) &&
      [fromA, fromB].includes("down"),
  );
  if (isReported || isCertificateFault(path)) return false;
  return answers(observation, path.to) || path.failure.layer === "name" || isDropped(observation, path);
}

/**
 * A member that does not answer may be switched off. Its path is blocked if this machine's kernel says so, if a firewall
 * rule here drops all of its packets, or if its machine responds at another port.
 */
function isDropped({ seen = [], members }: Observation, { to, url, failure }: FailedPath): boolean {
  const rules = seen.flatMap(({ at, lines }) => (at === "firewall rules that drop packets" ? lines : []));
  const isNamed = rules.some((rule) => !rule.includes("port") && rule.split(/[\s,/]/).includes(hostOf(url)));
  const isOn = members.some((one) => nameOf(one) === to && one.network?.roundTripMillis !== undefined);
  return endsHere(failure) || (failure.isSilent === true && (isNamed || isOn));
}

/** `ifServing` is the severity while both members serve, over connections that were made earlier. */
function blockedPeers(
  observation: Observation,
  isMeant: (path: FailedPath) => boolean,
  ifServing: Severity,
): Judgement | Judgement[] {
  const paths = pathsOf(observation, "peer").filter(({ from }) => from === observation.node?.memberName);
  if (paths.length === 0) return NO_PATHS;
  // One working URL of a member is enough.
  const blocked = blockedPaths(observation, paths).filter(
    (path) => isMeant(path) && !paths.some(({ to, failure }) => to === path.to && failure === undefined),
  );
  const first = blocked.find(({ from, to }) => from !== to) ?? blocked[0];
  if (first === undefined) return undefined;
  const names = [...new Set(blocked.map(({ to }) => to))];
  const isServing = [first.from, ...names].every((name) =>
    observation.members.some((member) => nameOf(member) === name && member.readMillis !== undefined),
  );
  return {
    severity: isServing ? ifServing : "critical",
    isForecast: isServing,
    subject: first.from,
    members: [
      first.from,
      ...blocked.flatMap((path) =>
        isDropped(observation, path) && !answers(observation, path.to) ? path.to : [],
      ),
    ],
    summary: `${first.from} cannot reach the peer port of ${names.join(", ")}: ${pathReason(first)}`,
    evidence: blocked.map(pathEvidence),
    fix: [
      ...[...new Set([first, ...blocked].map(pathAdvice))].map((text) => ({ text })),
      ...firewallSteps(first),
    ],
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}

function firewallSteps({ failure, to, url }: FailedPath): Step[] {
  if (!["route", "port"].includes(failure.layer)) return [];
  const port = `port ${portOf(url)}`;
  return [firewallStep(port), ...(endsHere(failure) ? [] : [firewallStep(port, to)])];
}

function blockedClients(observation: Observation): Judgement | Judgement[] {
  const verify = etcdctl(observation, sh`endpoint health --cluster`);
  if (isIsolated(observation)) return isolation(observation, verify);
  const peers = pathsOf(observation, "peer");
  if (peers.length === 0) return NO_PATHS;
  // A member that waits for a quorum may not have opened its client port yet.
  if (cluster(observation).leaderless) return undefined;
  const blocked = blockedPaths(observation, pathsOf(observation, "client")).filter(
    ({ to, failure }) => !answers(observation, to) && ["name", "route", "port"].includes(failure.layer),
  );
  return blocked.map((path): Judgement => {
    const peer = peers.find(({ to, failure }) => to === path.to && failure === undefined);
    if (peer === undefined) return undefined;
    const summary = `${path.to} runs, but clients cannot reach it: ${pathReason(path)}`;
    const evidence = [path, peer].map(pathEvidence);
    const fix = [{ text: pathAdvice(path) }, ...firewallSteps(path)];
    return { severity: "warning", subject: path.to, summary, evidence, fix, verify };
  });
}

function isolation(observation: Observation, verify: Shell): Occurrence {
  const name = ownName(observation);
  const silent = observation.members.filter(({ reachable }) => !reachable);
  return {
    severity: "critical",
    subject: name,
    summary: `${name}, where the doctor runs, reaches no other member's client port, although the cluster has a quorum`,
    evidence: silent.map((member) => evidence(member.endpoint, member.error ?? "no response")),
    fix: [
      firewallStep("the other members' client ports", name),
      { text: `check the routes of ${name}. Do not restart any member.`, on: name },
      ...silent.map((member) => firewallStep(`its client port for ${name}`, nameOf(member))),
    ],
    verify,
  };
}

function blockedApiServer(observation: Observation): Judgement | Judgement[] {
  const paths = pathsOf(observation, "apiserver");
  if (paths.length === 0) return NO_PATHS;
  const blocked = blockedPaths(observation, paths);
  // A member that is down for everybody is reported by other findings.
  const first = blocked.find(
    (path) =>
      isCertificateFault(path) ||
      answers(observation, path.to) ||
      (path.to === path.url && observation.members.every(({ reachable }) => reachable)),
  );
  if (first === undefined) return undefined;
  const { certificate, url, failure } = first;
  const days =
    certificate !== undefined && failure.refusedBy === "member" ? daysLeft(observation, certificate) : 0;
  const file = certificate?.from;
  const reason = days < 0 ? `its certificate ${file} ${daysText(days)}` : pathReason(first);
  const renewal: Step = {
    text: `renew ${file} with etcd's CA.`,
    ...(file === KUBEADM_CERTIFICATE ? { command: sh`kubeadm certs renew apiserver-etcd-client` } : {}),
  };
  return {
    severity: blocked.length === paths.length ? "critical" : "warning",
    summary: `the API server cannot reach etcd at ${url} (--etcd-servers): ${reason}`,
    evidence: paths.map(pathEvidence),
    fix: [
      days < 0 ? renewal : { text: flagAdvice(observation, first) },
      startProcessStep(observation, processOf(observation, "kube-apiserver")),
    ].map((step) => (observation.node === undefined ? step : { ...step, on: observation.node.memberName })),
    verify: sh`kubectl get nodes`,
  };
}

function flagAdvice(observation: Observation, path: FailedPath): string {
  const urls = cluster(observation).voters.flatMap(({ clientUrls }) => clientUrls);
  const [part, value] = !isCertificateFault(path)
    ? ["servers", urls.join(",") || "etcd's client URLs"]
    : path.failure.refusedBy === "caller"
      ? ["cafile", "etcd's CA"]
      : ["certfile", `a certificate from etcd's CA, and ${datastoreFlag(observation, "keyfile")} to its key`];
  const otherwise =
    part === "cafile" ? `give ${path.to} a valid certificate for ${hostOf(path.url)}` : pathAdvice(path);
  return `in ${apiServerSettings(observation)}, set ${datastoreFlag(observation, part)} to ${value}. If that is right already, ${otherwise}.`;
}

function stuckClients(observation: Observation): Judgement | Judgement[] {
  const { stuckConnections, hostname = "" } = observation.node ?? {};
  if (stuckConnections === undefined)
    return "no connections of clients: run the doctor on the clients' machine";
  const stuck = stuckConnections.filter(({ retransmits }) => retransmits >= RETRANSMITS_MIN);
  const { voters } = cluster(observation);
  return [...new Set(stuck.map(({ remote }) => remote))].map((remote): Judgement => {
    const those = stuck.filter((one) => one.remote === remote);
    const name =
      voters.find(({ clientUrls }) => clientUrls.some((url) => url.includes(remote)))?.name ?? remote;
    // A machine that answers the doctor's probes is not gone: its network loses the packets.
    if (observation.members.some((one) => one.name === name && one.network?.roundTripMillis !== undefined))
      return undefined;
    const retransmits = Math.max(...those.map((one) => one.retransmits));
    return {
      severity: "warning",
      subject: name,
      summary: `${those.length === 1 ? "a client" : `${those.length} clients`} on ${hostname} still ${those.length === 1 ? "waits" : "wait"} for ${name}, which does not respond`,
      evidence: [
        evidence(`connections to ${remote} without a response`, String(those.length), "0"),
        evidence("retransmissions", String(retransmits), undefined, "since the last response"),
      ],
      fix: [
        {
          text: "close these connections, so that the clients continue with another member.",
          command: sh`ss -K dst ${hostOf(remote)} dport = ${portOf(remote)}`,
          on: hostname,
          destructive: true,
        },
        {
          text: "turn on the clients' keepalive (clientv3: DialKeepAliveTime 10 s, DialKeepAliveTimeout 5 s).",
        },
      ],
      verify: etcdctl(observation, sh`endpoint health`),
    };
  });
}
