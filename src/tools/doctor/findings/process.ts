// Findings about the programs on a request's path besides etcd. They know no particular error: they quote the program.
import { literalPattern, recordedWords, sh } from "../../../base/shell.ts";
import { ownProcedure } from "../../host/procedure/distributions.ts";
import { logCommand, restartCommand } from "../advice/control-plane-steps.ts";
import { bytesText, evidence, percentText, secondsText } from "../evidence.ts";
import { cluster } from "../facts/cluster-facts.ts";
import { failedSupervisor, faultOf, type ProcessFault } from "../facts/process-facts.ts";
import {
  failedConnections,
  hopOfOwn,
  isApiReached,
  localApiServer,
  localResponse,
  sqlDatastore,
} from "../facts/route-facts.ts";
import type { Evidence, Finding, Occurrence, Step } from "../finding.ts";
import { type Judgement, verdictOf } from "../judge.ts";
import { ABOUT_TIMEOUT } from "../logs/lines.ts";
import type { Observation, ProcessView } from "../observation.ts";
import { apiSymptoms } from "../symptoms/api-symptoms.ts";

const LIMITS = { throttled: 0.25, memory: 0.95, descriptors: 0.95, diskFreeBytes: 16 << 20 };
/** A server that works now, but was killed more recently than this, is probably still in a crash loop. */
const JUST_KILLED_SECONDS = 30;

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
  return (observation) =>
    verdictOf(
      observation.processes?.map((one) => judge(observation, one)) ?? [
        "no programs of a control-plane node were examined",
      ],
    );
}

function down(observation: Observation, process: ProcessView): Occurrence | undefined {
  const { name, role } = process;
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
    subject: name,
    summary: faultText(process, fault, result),
    evidence: processEvidence(observation, process, fault),
    fix: repairSteps(process, fault),
    verify: sh`cairn doctor`,
  };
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
  // Any shortage produces a timeout.
  if (ABOUT_TIMEOUT.test(quote)) return false;
  const { up, quorum } = cluster(observation);
  const isWell =
    up.length >= quorum &&
    members.some(({ readMillis }) => readMillis !== undefined) &&
    members.every(({ reachable, name }) => reachable || name !== node?.memberName) &&
    !paths.some(({ kind, failure }) => kind === "apiserver" && failure !== undefined);
  return isWell || sqlDatastore(observation) !== undefined;
}

export function processEvidence(
  observation: Observation,
  process: ProcessView,
  fault: ProcessFault,
): Evidence[] {
  const {
    state,
    uptimeSeconds = 0,
    exit,
    lastError,
    defects,
    memoryLimit,
    cgroup,
    datastore,
    role,
  } = process;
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
    ...(lastError === undefined || lastError.text === fault.quote || fault.blames === undefined
      ? []
      : [evidence("its most frequent error", lastError.text, undefined, "last minute")]),
  ];
}

export function repairSteps(process: ProcessView, { kind, blames }: ProcessFault): Step[] {
  const { name, unit, manifest, settings, defects, datastore, state } = process;
  const log = { text: `read more of its log.`, command: logCommand(process) };
  const start: Step =
    unit === undefined
      ? {
          text: "wait for the kubelet, which starts it at once if the manifest changes, and otherwise within five minutes.",
        }
      : { text: `start ${name}.`, command: restartCommand(process) };
  const commands = defects.flatMap(({ command, text }) =>
    command ? [{ text: `correct this: ${text}.`, command: recordedWords(command) }] : [],
  );
  if (kind === "frozen")
    return [{ text: "let it continue.", command: sh`pkill -CONT -f '^(\\S*/)?${literalPattern(name)}\\b'` }];
  if (blames === "disk")
    return [
      {
        text: "free space on that volume, but delete nothing in the database's directory.",
        command: sh`df -h; df -i`,
      },
      start,
    ];
  if (blames === "membership")
    return [
      {
        text: `give this machine the address and host name after "Found" again, or correct node-ip in ${settings}.`,
      },
      { text: `if that is impossible, and other servers work: ${ownProcedure("k3s", "join")}` },
      {
        text: `if there is no other server, first copy /var/lib/rancher/k3s/server to a safe place. ${ownProcedure("k3s", "restore")}`,
        destructive: true,
      },
    ];
  if (blames === "datastore") return [...datastoreSteps(datastore, settings), log];
  if (kind === "memory" || kind === "killed")
    return [
      {
        text: `raise or remove its memory limit${manifest ? ` in ${manifest}` : " (MemoryMax of its unit)"}, or free memory on the machine.`,
      },
      start,
    ];
  if (kind === "stopped" && unit !== undefined)
    return [...commands, { ...start, text: `start ${name}, unless somebody is working on this machine.` }];
  if (kind === "unresponsive")
    return [
      {
        text: "if it is starting or shutting down, run the doctor again in a minute; otherwise read its log.",
        command: log.command,
      },
    ];
  if (blames === "unclear" && state === "absent")
    return [
      {
        text: "read what the kubelet says about it.",
        command: sh`journalctl -u kubelet -n 500 --no-pager | grep ${name} | tail`,
      },
      log,
    ];
  if (defects.some(({ reason }) => reason === "manifest-missing"))
    return [
      {
        text: `put ${manifest} back. If it is lost, \`kubeadm init phase control-plane apiserver --config FILE\` writes it again.`,
      },
    ];
  const places = name === "kubelet" ? `${settings} and kubeadm-flags.env beside it` : settings;
  const text = `correct what that error names. If it is a setting of ${name}, look in ${places}.`;
  return [...commands, { text }, start];
}

function datastoreSteps(datastore: string | undefined, settings: string): Step[] {
  if (datastore?.startsWith("/"))
    return [
      {
        text: `stop k3s, and copy ${datastore} with its -wal file to a safe place before you try any repair.`,
      },
      {
        text: "if the file is damaged, put back a backup of that directory, or recover a copy with the .recover command of sqlite3.",
      },
    ];
  const where = datastore === undefined ? "etcd" : `the datastore at ${datastore}`;
  return [
    { text: `check that ${where} runs, and that its address and credentials in ${settings} are right.` },
  ];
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
    fix: repairSteps(process, { kind: "memory", says: "" }).slice(0, 1),
    verify: sh`cairn doctor`,
  };
}

function atLimit(observation: Observation, process: ProcessView): Occurrence | undefined {
  const { name, role, cgroup, descriptors, filesystem, datastore, manifest, unit, lastError } = process;
  if (role !== "apiserver" && role !== "balancer") return undefined;
  // A limit that no request notices is only a note.
  const isFelt = apiSymptoms(observation).length > 0;
  const where = manifest ?? `its unit (${sh`systemctl edit ${unit}`})`;
  const found = (summary: string, proof: Evidence, text: string): Occurrence => ({
    severity: !isFelt ? "info" : isApiReached(observation) ? "warning" : "critical",
    subject: name,
    summary,
    evidence: [
      proof,
      ...(lastError && isFelt
        ? [evidence("its most frequent error", lastError.text, undefined, "last minute")]
        : []),
    ],
    fix: [{ text }],
    verify: sh`cairn doctor`,
  });
  if (
    filesystem !== undefined &&
    (filesystem.bytesFree < LIMITS.diskFreeBytes || (filesystem.inodes > 0 && filesystem.inodesFree === 0))
  )
    return {
      ...found(
        `the disk with ${datastore} is full`,
        evidence(
          `free on ${filesystem.mountPoint}`,
          `${bytesText(filesystem.bytesFree)}, ${filesystem.inodesFree} inodes`,
        ),
        `free space on ${filesystem.mountPoint}, but delete nothing in the database's directory.`,
      ),
      severity: "critical",
    };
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
      `raise or remove the memory limit in ${where}.`,
    );
  return undefined;
}
