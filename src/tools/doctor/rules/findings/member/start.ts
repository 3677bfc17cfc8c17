// Why the member of this machine does not run: its start blockers, its exit reason, and damage that its log shows.

import { recordedWords, type Shell, sh } from "../../../../../base/shell.ts";
import { KEEP_STEP } from "../../../../../storage/log/errors.ts";
import { wayToCairn } from "../../../../host/procedure/preconditions.ts";
import { switchSteps } from "../../../advice/checked-steps.ts";
import { startStep, stopAndStartSteps, stopStep } from "../../../advice/member-commands.ts";
import { recoverySteps, unlistedSteps } from "../../../advice/planner/recovery-steps.ts";
import { cluster, etcdctl, isSeenRemoved, runsAtPeerPort } from "../../../facts/cluster-facts.ts";
import { isJournal } from "../../../facts/journal-facts.ts";
import { inLog, type Judgement, judged, logHit, memberHere, NO_LOG } from "../../../facts/judge.ts";
import { reportsOf } from "../../../facts/logs/reports.ts";
import { partitionOrOutage } from "../../../facts/network-facts.ts";
import { candidatesOf, isKilledByProbe, nodesOf } from "../../../facts/node-facts.ts";
import { isMemberHostDown } from "../../../facts/process-facts.ts";
import { evidence } from "../../../model/evidence.ts";
import { type ReasonId, reasonOf } from "../../../model/exit-reasons.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { NodeView, Observation, StartFault } from "../../../model/observation.ts";

/** With these faults a member runs, but may serve the wrong data, or will not start again. */
const WHILE_RUNNING: readonly ReasonId[] = ["mount", "manifest-twice", "cairn-directory"];
/**
 * A message about damaged files can be mistaken for these reasons, because it may name a missing file or a command with
 * flags.
 */
const MISLEADING: readonly (ReasonId | undefined)[] = ["file", "refused"];
/** Flags that etcd dropped without a successor. Any other unknown flag may be a misspelling of one that is needed. */
const OBSOLETE_FLAG =
  /not defined: -+(enable-v2|experimental-enable-v2v3|proxy(?:-[a-z]+)*|debug|log-package-levels)$/;
const CHECK_MACHINES =
  "check that the other machines are on. If they are, repair the network of this one, and restart nothing.";
/** The summary is cut off here. The evidence has the whole text. */
const SUMMARY_CHARACTERS_MAX = 300;

export const startFindings: readonly Finding[] = [
  {
    id: "member.cannot-start",
    title: "A member does not start",
    symptom: "Its process exits at each start, hangs before it serves, or is never started.",
    cause:
      "Something is wrong with its settings, files, data or machine. The finding names it, and quotes the exit reason.",
    check: judged((observation) => failedStart(observation, "cause")),
  },
  {
    id: "quorum.not-serving",
    title: "The local member is stopped or waiting",
    symptom: "Connections are refused or hang, and the log has no fatal line.",
    cause: "The member was stopped or killed, or it has started and finds no majority.",
    check: judged((observation) => failedStart(observation, "symptom")),
  },
  {
    id: "member.program-at-risk",
    title: "A package or playbook will put etcd back",
    symptom: "Nothing, until etcd's package is upgraded or kubespray runs. The member then does not start.",
    cause: "Cairn was installed over etcd's program, or is named in a unit file that another tool owns.",
    isAdvisory: true,
    check: judged((observation) => {
      const { installation, memberName: name = "" } = observation.node ?? {};
      if (!installation?.paths.length) return undefined;
      return {
        severity: "warning",
        subject: name,
        summary: `${name} will not start once a package or playbook has overwritten ${installation.paths.join(" or ")}`,
        evidence: installation.paths.map((path) => evidence("Cairn is started through", path)),
        fix: switchSteps(observation, name, wayToCairn(installation)),
        verify: sh`cairn doctor --strict`,
      };
    }),
  },
  {
    id: "member.wiped",
    title: "A member has lost its data directory",
    symptom:
      "The member exits at each start: `tocommit(N) is out of range`, or `has already been bootstrapped`.",
    cause:
      "Its data directory was deleted or replaced by an older copy, and it was started under its old ID.",
    check: (observation) => {
      const logged = unusable(
        "member-wiped",
        "was started without the data that the cluster knows it to have",
        putBackSteps(observation.node),
      )(observation);
      const empty = logged.occurrences.length === 0 ? withoutData(observation) : undefined;
      return empty === undefined ? logged : { occurrences: [empty] };
    },
  },
  {
    id: "data.wal-broken",
    title: "A member's WAL is damaged",
    symptom: "The member exits at each start: `failed to read WAL, cannot be repaired`.",
    cause:
      "The disk lost or damaged a part of the WAL: a power failure with a volatile write cache, or a failing disk.",
    check: unusable("wal-broken", "cannot start: its log is damaged"),
  },
  {
    id: "data.no-snapshot-db",
    title: "A member's database is missing or too old",
    symptom: "The member exits at each start: `failed to recover v3 backend from snapshot`.",
    cause: "Only a part of its data directory was copied, or its disk was full while it received a snapshot.",
    check: unusable(
      "snapshot-database-missing",
      "cannot start: the database that its log builds on is missing",
    ),
  },
];

/** The check for a log signature after which the member has to be replaced. `what` follows its name. */
function unusable(signature: string, what: string, first: readonly Step[] = []): Finding["check"] {
  return inLog(signature, (observation, { name, evidence: proof }) => {
    // The member runs, so these log lines are old.
    if (memberHere(observation)?.reachable) return undefined;
    return {
      severity: "critical",
      subject: name,
      summary: `${name} ${what}`,
      evidence: [proof],
      fix: [...first, ...recoverySteps(observation, { kind: "unusable", member: name })],
      verify: etcdctl(observation, sh`endpoint status --cluster -w table`),
    };
  });
}

/** No step if the machine was searched, and no directory was found. */
function putBackSteps(node: NodeView | undefined): Step[] {
  const paths = candidatesOf(node).flatMap(({ path, isDirectory, distrust }) =>
    isDirectory && !distrust ? path : [],
  );
  if (node === undefined || (paths.length === 0 && !node.isLogOnly)) return [];
  const which =
    paths.length > 0
      ? `${paths.join(" or ")} is the directory that it last ran on`
      : "the old directory still exists";
  const text = `if ${which}, put it back and run \`cairn member start --apply\`; that is all.`;
  return [{ text, on: node.memberName }];
}

/** A member that was stopped before its data was deleted has logged nothing but the signal. */
function withoutData(observation: Observation): Occurrence | undefined {
  const { node } = observation;
  if (node?.hasData !== false || node.isRunning || memberHere(observation)?.reachable) return undefined;
  const { memberName: name, dataDirectory } = node;
  const { voters, listed } = cluster(observation);
  const isMember = voters.length === 0 || listed.some((one) => one.name === name);
  const faults = faultsOf(node, observation);
  const hasOtherCause = faults.some((one) => reasonOf(one).kind !== "symptom");
  if (!isMember || faults.length === 0 || hasOtherCause || isJournal(observation)) return undefined;
  return {
    severity: "critical",
    subject: name,
    title: "A member has no data",
    summary: `${name} is down, and its data directory ${dataDirectory} is missing or empty`,
    evidence: faults.map((one) => evidence("its process", reasonOf(one).says)),
    fix: recoverySteps(observation, { kind: "quorum" }),
    verify: etcdctl(observation, sh`endpoint status --cluster -w table`),
  };
}

/** A cause and a mere symptom are separate findings, because they have different roles in causes/roles.ts. */
function failedStart(observation: Observation, wanted: "cause" | "symptom"): Judgement {
  const { node } = observation;
  if (node === undefined) return NO_LOG;
  const isUp = memberHere(observation)?.reachable === true && node.directory?.waiting === undefined;
  // process.down reports a failure of k3s or of the pod's supervisor, with the steps for that program.
  if (!isUp && isMemberHostDown(observation) && (node.distribution === "k3s" || node.isRunning === false))
    return undefined;
  const faults = isUp
    ? (node.obstacles ?? []).filter(({ reason }) => WHILE_RUNNING.includes(reason))
    : faultsOf(node, observation);
  const hasList = observation.members.some(({ memberList }) => memberList !== undefined);
  const fault = faults.find((one) => reasonOf(one).kind !== "symptom") ?? (hasList ? undefined : faults[0]);
  if (fault === undefined) return undefined;
  const { says, signature = "", kind } = reasonOf(fault);
  const isSymptom = kind === "symptom";
  // In a saved log, the lines before a signal or a bare exit status explain more than it does.
  const isExplained =
    node.isLogOnly &&
    (isSymptom || (fault.reason === "unknown" && fault.text.includes("code=exited"))) &&
    reportsOf(node.log!).length > 0;
  if (
    kind === "journal" ||
    ((isSymptom || fault.reason === "probe") && isKilledByProbe(node)) ||
    isExplained ||
    isSymptom !== (wanted === "symptom") ||
    (logHit(observation, signature)?.count && (fault.reason !== "removed" || isSeenRemoved(observation)))
  )
    return undefined;
  const name = node.memberName;
  const isStarted = isSymptom || (node.isRunning && fault.reason === "damaged");
  const doubt = fault.reason === "waiting" ? partitionOrOutage(observation) : undefined;
  const state = isUp ? "runs, but" : isStarted ? "does not serve:" : "does not start:";
  return {
    severity: isUp && fault.reason === "manifest-twice" ? "warning" : "critical",
    isForecast: isUp && fault.reason === "manifest-twice",
    subject: name,
    title: isUp
      ? "A member is not safe to restart"
      : isStarted && !isSymptom
        ? "A member does not serve"
        : undefined,
    summary: doubt ?? `${name} ${state} ${says} (${shortened(withoutAdvice(fault.text))})`,
    evidence: faults.map(({ text, quote, reason }) =>
      quote === undefined
        ? evidence("on the machine", withoutAdvice(text))
        : evidence("exit reason", reason === "waiting" ? text : quote, undefined, "last run"),
    ),
    fix: steps(observation, node, doubt ? { ...fault, remedy: CHECK_MACHINES } : fault),
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}

/** Removes the advice from a log message. It covers every kind of cluster, whereas the doctor's steps are for this one. */
function withoutAdvice(text: string): string {
  return text.split(`. ${KEEP_STEP}`)[0]!.split(". If it is lost")[0]!;
}

/** Ends after a sentence if it can, and otherwise shows that the text was cut. */
function shortened(text: string): string {
  if (text.length <= SUMMARY_CHARACTERS_MAX) return text;
  const end = text.lastIndexOf(". ", SUMMARY_CHARACTERS_MAX);
  return end > 0 ? text.slice(0, end) : `${text.slice(0, SUMMARY_CHARACTERS_MAX)}…`;
}

/** The machine as it is now takes precedence over the log, which describes the past. */
function faultsOf(
  { obstacles = [], log, directory, isRunning, distribution, settings, flags }: NodeView,
  { members, survey = [] }: Observation,
): StartFault[] {
  const isAnyUp = members.some(({ reachable }) => reachable);
  const stopped = survey.filter(({ state }) => state === "stopped").length;
  // etcd logs that it is waiting only after some seconds, and the doctor may be unable to read the log.
  const waits = isRunning && survey.some(runsAtPeerPort) && 2 * stopped >= survey.length;
  const exit = log?.endings?.slice(0, 1) ?? [];
  // Without the settings, a missing WAL is no proof of damage: the member may have a --wal-dir.
  if (directory?.isLogMissing && !settings && !flags["wal-dir"] && exit[0]?.reason === "stopped") return exit;
  const { hasOtherFormat, condition, salvage, waiting, problem = "" } = directory ?? {};
  const isDamaged = condition === "damaged" || salvage !== undefined;
  const reason = hasOtherFormat ? "other-format" : isDamaged && "damaged";
  const stored: StartFault[] =
    reason && (!isRunning || waiting || !isAnyUp) ? [{ reason, text: waiting?.why ?? problem }] : [];
  return [
    ...obstacles,
    ...(exit[0]?.reason === "unknown" ||
    (salvage !== undefined && !directory?.isLogMissing && MISLEADING.includes(exit[0]?.reason))
      ? [...stored, ...exit]
      : [...exit, ...stored]),
    ...(distribution && isRunning === false ? [{ reason: "absent" as const, text: "no process" }] : []),
    ...(waits ? [{ reason: "waiting" as const, text: `${stopped} of ${survey.length} are stopped` }] : []),
  ];
}

function steps(observation: Observation, node: NodeView, fault: StartFault): Step[] {
  const { memberName: on, settings, directory, obstacles = [] } = node;
  const { remedy, kind } = reasonOf(fault);
  if (fault.reason === "damaged" && directory?.hasDamagedValues)
    return [
      startStep(
        observation,
        on,
        `start ${on}: it repairs damaged values from other members, and logs those that it cannot.`,
      ),
    ];
  if (remedy === undefined) return recoverySteps(observation, { kind: "unusable", member: on });
  const { reason } = fault;
  if (reason === "cairn-directory" && (node.installation !== undefined || settings?.form === "manifest"))
    return switchSteps(observation, on, wayToCairn(node.installation));
  const command = fault.command ? recordedWords(fault.command) : obsoleteFlagCommand(node, fault);
  const where = kind === "setting" && settings !== undefined ? ` Its settings are in ${settings.path}.` : "";
  const first = { text: (fault.remedy ?? remedy) + where, on, ...(command === undefined ? {} : { command }) };
  if (reason === "membership")
    return unlistedSteps(observation, on, [first, { text: "run the doctor again.", on }]);
  // A start alone does not help a member without data, nor one whose peers may have none.
  const needsPlan = node.hasData === false || nodesOf(observation).length > 1;
  if (reason === "waiting" || (kind === "symptom" && needsPlan))
    return [first, ...recoverySteps(observation, { kind: "quorum" })];
  // `cairn member set-address` and `cairn member switch` start the member themselves.
  if (reason === "address" || reason === "cairn-directory") return [first];
  if (reason === "repairs") return [first, ...stopAndStartSteps(observation, on)];
  // A running member would keep its files below the mount point.
  if (reason === "mount" && node.isRunning)
    return [stopStep(observation, on), first, startStep(observation, on)];
  // A member that starts without its data may create a new, separate cluster.
  if (directory?.condition !== "whole" || reason === "unknown" || reason === "manifest-missing")
    return [first, { text: "run the doctor again.", on }];
  const isAside = obstacles.some((one) => one.reason === "manifest-aside");
  return [first, ...(isAside ? [startStep(observation, on)] : stopAndStartSteps(observation, on))];
}

/** Takes the flag out of files that have a line for each flag. */
function obsoleteFlagCommand({ settings }: NodeView, { text }: StartFault): Shell | undefined {
  const flag = OBSOLETE_FLAG.exec(text)?.[1];
  if (flag === undefined || (settings?.form !== "manifest" && settings?.form !== "arguments"))
    return undefined;
  const edit = settings.form === "manifest" ? "s/^/#/" : "d";
  return sh`sed -i -E '/^[ -]*--${flag}(=\\S*)?$/${edit}' ${settings.path}`;
}
