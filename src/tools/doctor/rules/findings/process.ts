// Findings about the programs on a request's path besides etcd. They quote the program, even if they do not know its error.

import { posix } from "node:path";
import { countOf } from "../../../../base/count-of.ts";
import { literalPattern, recordedWords, sh } from "../../../../base/shell.ts";
import { ownProcedure } from "../../../host/procedure/distributions.ts";
import {
  datastoreStep,
  kubeletRenewalSteps,
  logCommand,
  startProcessStep,
} from "../../advice/control-plane-steps.ts";
import { cluster } from "../../facts/cluster-facts.ts";
import { type Judgement, judged } from "../../facts/judge.ts";
import { ABOUT_TIMEOUT } from "../../facts/logs/lines.ts";
import { failedSupervisor, faultOf, type ProcessFault } from "../../facts/process-facts.ts";
import {
  failedConnections,
  hopOfOwn,
  isApiReached,
  localApiServer,
  localResponse,
  sqlDatastore,
} from "../../facts/route-facts.ts";
import { bytesText, evidence, loggedError, percentText, secondsText } from "../../model/evidence.ts";
import type { Evidence, Finding, Occurrence, Step } from "../../model/finding.ts";
import type { Observation, ProcessView } from "../../model/observation.ts";
import { apiSymptoms } from "../symptoms/api-symptoms.ts";

const LIMITS = { throttled: 0.25, memory: 0.95, descriptors: 0.95, diskFreeBytes: 16 << 20 };
/** A server that works now, but was killed more recently than this, is probably still in a crash loop. */
const JUST_KILLED_SECONDS = 30;
/** The files that k3s also keeps in its datastore. The paths come from a log, so no other path is trusted. */
const K3S_STORED_FILE =
  /\/var\/lib\/rancher\/k3s\/server\/(?:tls|cred)\/(?:etcd\/)?\w[\w.-]{0,60}(?=,| newer than datastore)/g;
/** A change of the settings within this time is the likely cause of an error that the doctor does not know. */
const RECENT_CHANGE_SECONDS = 86_400;

export const processFindings: readonly Finding[] = [
  {
    id: "process.down",
    title: "A program of the control plane does not work",
    symptom: "kubectl says `connection refused` or hangs, or a static pod is not started again.",
    cause:
      "The API server, k3s, the kubelet, the container runtime or a load balancer exits, was killed or was stopped. The finding quotes its error.",
    check: eachProcess((observation, one) =>
      isOwnFault(observation, one) ? down(observation, one) : undefined,
    ),
  },
  {
    id: "process.waits",
    title: "A program of the control plane waits for another",
    symptom: "The API server or k3s exits or hangs, and its log names etcd or a timeout.",
    cause: "Its datastore, the kubelet or the container runtime does not serve it.",
    check: eachProcess((observation, one) =>
      isOwnFault(observation, one) ? undefined : down(observation, one),
    ),
  },
  {
    id: "process.limit",
    title: "A program of the control plane has reached a limit",
    symptom: "kubectl is slow or times out, while etcd is fast.",
    cause: "Its CPU, memory or open files are limited, or the disk with its SQLite database is full.",
    check: eachProcess(atLimit),
  },
];

function eachProcess(judge: (observation: Observation, process: ProcessView) => Judgement): Finding["check"] {
  const unseen = "no programs of a control-plane node were examined";
  return judged((observation) => observation.processes?.map((one) => judge(observation, one)) ?? unseen);
}

function down(observation: Observation, process: ProcessView): Occurrence | undefined {
  const { role } = process;
  const fault = faultOf(observation, process);
  if (fault === undefined) return earlierKill(observation, process);
  // api.address reports a balancer whose address fails.
  if (
    role === "balancer" &&
    (failedConnections(observation).length > 0 || hopOfOwn(observation) === "address")
  )
    return undefined;
  const supervisor = failedSupervisor(observation);
  if (role === "kubelet" && supervisor !== process) return undefined;
  const apiServer = localApiServer(observation);
  const isMemberDown = observation.node?.isRunning === false;
  const isPodDown = isMemberDown || (apiServer?.state === "absent" && apiServer.manifest !== undefined);
  const isSupervisor = role === "runtime" || role === "kubelet";
  const result = isSupervisor
    ? `, so ${isPodDown ? "the static pods are not started" : "nothing restarts the API server or etcd"}`
    : "";
  return {
    severity: role === "apiserver" || (isSupervisor && isPodDown) ? "critical" : "warning",
    ...aboutProcess(observation, process),
    summary: faultText(process, fault, result),
    evidence: processEvidence(observation, process, fault),
    fix: repairSteps(observation, process, fault),
    verify: sh`cairn doctor`,
  };
}

/** The other programs start or contain this machine's member, but kube-apiserver only depends on it. */
function aboutProcess({ node }: Observation, { name }: ProcessView): Partial<Occurrence> {
  return name === "kube-apiserver"
    ? { subject: name, role: { stage: "apiserver", causes: ["API outage", "API errors"] } }
    : { subject: name, members: node ? [node.memberName] : [] };
}

export function faultText({ name }: ProcessView, { says, quote }: ProcessFault, result = ""): string {
  return `${name} ${says}${result}${quote === undefined ? "" : `: ${quote}`}`;
}

/** False if the program only suffers from a fault of etcd, of its supervisor, or of something unknown. */
function isOwnFault(observation: Observation, process: ProcessView): boolean {
  const { members, paths = [], node } = observation;
  const { blames, kind, quote = "" } = faultOf(observation, process) ?? {};
  if (blames === "disk" || blames === "membership" || kind === undefined) return true;
  if (blames !== "datastore")
    return (
      blames !== "unclear" && (kind === "settings" || !process.manifest || !failedSupervisor(observation))
    );
  // A timeout does not identify the program at fault, because a shortage of any resource causes one.
  if (ABOUT_TIMEOUT.test(quote)) return false;
  const { up, quorum } = cluster(observation);
  const isWell =
    up.length >= quorum &&
    members.some(({ readMillis }) => readMillis !== undefined) &&
    members.every(({ reachable, name }) => reachable || name !== node?.memberName) &&
    !paths.some(({ kind, failure }) => kind === "apiserver" && failure !== undefined);
  return isWell || sqlDatastore(observation) !== undefined;
}

function processEvidence(observation: Observation, process: ProcessView, fault: ProcessFault): Evidence[] {
  const { state, uptimeSeconds = 0, exit, defects, memoryLimit, cgroup, datastore, role } = process;
  const direct = role === "apiserver" ? localResponse(observation) : undefined;
  const limit = memoryLimit ?? (cgroup?.memoryMax ? bytesText(cgroup.memoryMax) : undefined);
  const isKilled = ["memory", "killed", "unknown"].includes(fault.kind);
  return [
    evidence("its process", state === "absent" ? "none" : `started ${secondsText(uptimeSeconds)} ago`),
    ...(direct?.error === undefined ? [] : [evidence(direct.url, direct.error)]),
    ...(exit?.at === undefined || exit.kind !== fault.kind ? [] : [evidence("last exit", exit.at)]),
    ...(isKilled && limit !== undefined ? [evidence("its memory limit", limit)] : []),
    ...(fault.blames === "datastore" && datastore !== undefined
      ? [evidence("its datastore", datastore)]
      : []),
    ...defects
      .filter(({ text }) => text !== fault.quote)
      .map(({ text }) => evidence("in its settings", text)),
    ...loggedError(process).filter(({ value }) => value !== fault.quote && fault.blames !== undefined),
  ];
}

export function repairSteps(observation: Observation, process: ProcessView, fault: ProcessFault): Step[] {
  const { name, settings, state } = process;
  const { kind, blames } = fault;
  const start = startProcessStep(observation, process);
  if (kind === "frozen")
    return [
      {
        text: "let it continue, with pkill.",
        command: sh`pkill -CONT -f '^(\\S*/)?${literalPattern(name)}\\b'`,
      },
    ];
  if (kind === "credentials") return kubeletRenewalSteps(observation, process);
  if (blames === "membership") {
    const text = `give this machine the address and host name after "Found" again, or correct node-ip in ${settings}.`;
    const join = `if that is impossible, and other servers work: ${ownProcedure("k3s", "join")}`;
    const reset = `if there is no other server, first copy /var/lib/rancher/k3s/server to a safe place. ${ownProcedure("k3s", "restore")}`;
    return [{ text }, start, { text: join }, { text: reset, destructive: true }];
  }
  if (kind === "stopped" && process.unit && process.defects.length === 0) {
    const first = { ...start, text: `start ${name}, unless somebody is working on this machine.` };
    const text = `if it exits again, correct what this log reports in ${settings}, and start it once more.`;
    return process.exit ? [first] : [first, { text, command: logCommand(process) }];
  }
  if (blames !== "unclear" || kind === "killed") return [...causeSteps(observation, process, fault), start];
  const log = { text: "read its log.", command: logCommand(process) };
  if (state !== "absent")
    return [{ text: "if it is starting or shutting down, run the doctor again in a minute." }, log];
  const command = sh`journalctl -u kubelet -n 500 --no-pager | grep ${name} | tail`;
  return [start, { text: "if it stays down, read what the kubelet says about it.", command }, log];
}

/** What must be done before the program can start. */
function causeSteps(observation: Observation, process: ProcessView, fault: ProcessFault): Step[] {
  const { name, settings, defects, datastore, modified = "" } = process;
  const { kind, blames, quote = "" } = fault;
  if (blames === "disk") return [{ text: roomText(process), command: sh`df -h; df -i` }];
  if (kind === "memory" || (kind === "killed" && blames !== "datastore")) return [memoryStep(process)];
  const stored = quote.includes("newer than datastore") ? quote.match(K3S_STORED_FILE) : null;
  if (stored !== null)
    return stored.map((path) => ({
      text: `move ${path} aside: k3s then writes it again from its datastore.`,
      command: sh`mv --backup=numbered ${path} ${path}.changed`,
    }));
  const known = defects.map(({ text, remedy = `correct this: ${text}.`, command }) => ({
    text: remedy,
    ...(command && { command: recordedWords(command) }),
  }));
  // A defect may be harmless, so it explains only an error about a file.
  const hasFileDefect = defects.some(({ reason }) => reason !== "manifest-twice" && reason !== "probe");
  if (kind === "settings" || (hasFileDefect && /no such file|PEM|valid RSA|^$/.test(quote))) return known;
  if (blames === "datastore")
    return datastore?.startsWith("/") ? sqliteSteps(datastore) : [...known, datastoreStep(observation)];
  const port = /:(\d{1,5}): bind: address already in use/.exec(quote)?.[1];
  if (port !== undefined)
    return [
      {
        text: `stop the process that has port ${port}. This shows it.`,
        command: sh`ss -ltnp sport = :${port}`,
      },
    ];
  if (/ErrImage|ImagePull|InvalidImage/.test(quote))
    return [{ text: `correct the image in ${settings}. If it is right, repair the access to its registry.` }];
  const places = name === "kubelet" ? `${settings} or kubeadm-flags.env beside it` : settings;
  const flag = /(?<![\w-])--[a-z][a-z\d-]+/.exec(quote)?.[0];
  if (flag !== undefined)
    return [...known, { text: `correct ${flag} in ${places}, or the file that it names.` }];
  if (quote.includes(settings)) return [...known, { text: `correct what the error says about ${settings}.` }];
  const age = (Date.parse(observation.takenAt) - Date.parse(modified)) / 1000;
  const undo = `if the error is about the change to ${settings} ${secondsText(age)} ago, correct or undo that change.`;
  const log = { text: "read its log: the doctor does not know this error.", command: logCommand(process) };
  return [...known, ...(age < RECENT_CHANGE_SECONDS ? [{ text: undo }] : []), log];
}

function sqliteSteps(file: string): Step[] {
  const command = sh`systemctl stop k3s && cp -a ${file}* "$(mktemp -d ${posix.dirname(file)}/saved-XXXX)"`;
  const text = `if it is damaged, replace ${file} with what sqlite3's .recover reads from the copy, or with a backup, and delete its -wal and -shm files. That loses the objects on damaged pages, or those since the backup.`;
  return [{ text: "stop k3s, and keep a copy of its database.", command, destructive: true }, { text }];
}

function roomText({ filesystem }: ProcessView): string {
  return `free space on ${filesystem?.mountPoint ?? "that volume"}, but delete nothing in the database's directory.`;
}

function limitsFile({ manifest, unit }: ProcessView): string {
  return manifest ?? `its unit (${sh`systemctl edit ${unit}`})`;
}

function memoryStep(process: ProcessView): Step {
  return {
    text: `raise or remove the memory limit in ${limitsFile(process)}, or free memory on the machine.`,
  };
}

function earlierKill({ takenAt }: Observation, process: ProcessView): Occurrence | undefined {
  const { name, exit } = process;
  if (exit?.kind !== "memory" || exit.at === undefined) return undefined;
  const seconds = (Date.parse(takenAt) - Date.parse(exit.at)) / 1000;
  return {
    severity: seconds < JUST_KILLED_SECONDS ? "warning" : "info",
    subject: name,
    isPast: true,
    summary: `${name} runs again, but the kernel killed it ${secondsText(seconds)} ago because it ran out of memory (OOM)`,
    evidence: [evidence("last exit", exit.text, undefined, exit.at)],
    fix: [memoryStep(process)],
    verify: sh`cairn doctor`,
  };
}

function atLimit(observation: Observation, process: ProcessView): Occurrence | undefined {
  const { name, role, cgroup, descriptors, filesystem, datastore } = process;
  if (role !== "apiserver" && role !== "balancer") return undefined;
  // A limit that slows down no request only has the severity info.
  const isFelt = apiSymptoms(observation).length > 0;
  const where = limitsFile(process);
  const found = (summary: string, proof: Evidence, text: string): Occurrence => ({
    severity: !isFelt ? "info" : isApiReached(observation) ? "warning" : "critical",
    ...(isApiReached(observation) ? { subject: name } : aboutProcess(observation, process)),
    summary,
    evidence: [proof, ...(isFelt ? loggedError(process) : [])],
    fix: [{ text }],
    verify: sh`cairn doctor`,
  });
  const { bytesFree = Infinity, inodes, inodesFree, mountPoint } = filesystem ?? {};
  if (bytesFree < LIMITS.diskFreeBytes || (inodes && inodesFree === 0)) {
    const free = evidence(
      `free on ${mountPoint}`,
      `${bytesText(bytesFree)}, ${countOf(inodesFree!, "inode")}`,
    );
    return { ...found(`the disk with ${datastore} is full`, free, roomText(process)), severity: "critical" };
  }
  if (descriptors !== undefined && descriptors.used >= LIMITS.descriptors * descriptors.limit)
    return found(
      `${name} has too many open files: ${descriptors.used} of ${descriptors.limit}`,
      evidence("open files", `${descriptors.used}`, `below ${descriptors.limit}`),
      "raise LimitNOFILE of its unit or of the container runtime, and find the client that opens the connections.",
    );
  if (cgroup !== undefined && cgroup.cpuThrottled >= LIMITS.throttled)
    return found(
      `its CPU limit throttles ${name} for ${percentText(cgroup.cpuThrottled)} of the time`,
      evidence("throttled time", percentText(cgroup.cpuThrottled), `below ${percentText(LIMITS.throttled)}`),
      `raise or remove the CPU limit in ${where}.`,
    );
  if (cgroup?.memoryMax && cgroup.memoryBytes >= LIMITS.memory * cgroup.memoryMax)
    return found(
      `${name} uses ${percentText(cgroup.memoryBytes / cgroup.memoryMax)} of its memory limit`,
      evidence("memory in use", bytesText(cgroup.memoryBytes), `below ${bytesText(cgroup.memoryMax)}`),
      memoryStep(process).text,
    );
  return undefined;
}
