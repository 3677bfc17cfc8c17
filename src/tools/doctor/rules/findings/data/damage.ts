// Findings about files that were damaged on the disk of a member of Cairn. The member repairs them by itself, so the
// advice is about the hardware and about values without a sound copy. It must never advise discarding a member's data,
// which may be the only sound copy of other values.

import { countOf } from "../../../../../base/count-of.ts";
import { rescueFile } from "../../../../../base/rescue-file.ts";
import { replaceWords, sh } from "../../../../../base/shell.ts";
import { argv } from "../../../../host/command.ts";
import {
  cairnCommand,
  doctorStep,
  logStep,
  lostFilesError,
  repairDirectoryStep,
  saveBeforeStopStep,
  showMetric,
} from "../../../advice/member-commands.ts";
import { lostValueStep } from "../../../advice/planner/recovery-steps.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { eachMember, isCairn, type Judgement, withMetrics } from "../../../facts/judge.ts";
import { countedEver, gauge, increase, lasting } from "../../../facts/metrics-view.ts";
import { nodeOf } from "../../../facts/node-facts.ts";
import { isUnknown, ofMember } from "../../../facts/observed.ts";
import { evidence, overReadings, secondsText } from "../../../model/evidence.ts";
import type { Finding, Step } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";
import { HARDWARE } from "../../../model/signatures.ts";

const REPAIRS = "cairn_repairs_total";
const LAST_REPAIR = "cairn_last_repair_timestamp_seconds";
const CONDITION = "cairn_member_condition";
const DAMAGED = "cairn_damaged_files";
const LOST = "cairn_lost_values";
/** The period during which a repair counts towards the member's limit of repairs. */
const RECENT_SECONDS = 86_400;

export const damageFindings: readonly Finding[] = [
  {
    id: "data.repaired",
    title: "A member has repaired damaged data",
    symptom: "Clients notice nothing. The log of Cairn says `found damaged data`.",
    cause: "The node's disk or memory is failing, or another program has written to the member's files.",
    check: withMetrics(repaired),
  },
  {
    id: "data.writes-dropped",
    title: "A member has started without some acknowledged writes",
    symptom:
      "The newest changes are missing, the revision has jumped, and watches end with `required revision has been compacted`.",
    cause:
      "A single member of Cairn was started on a copy that was made while it ran, or its disk has lost writes that it had reported as flushed.",
    check: withMetrics(dropped),
  },
  {
    id: "data.damaged",
    title: "A member has damage that is not repaired yet",
    symptom:
      "Some requests wait. The log of Cairn says `found damaged data`, but not `repaired a damaged file`.",
    cause:
      "The repair is still running, or it is held up: by unreachable members, a CORRUPT alarm, or a full disk.",
    check: withMetrics(damaged),
  },
  {
    id: "data.values-lost",
    title: "Damaged values have no sound copy",
    symptom:
      "Snapshots, hashes and reads of some keys fail with `etcdserver: corrupt cluster`, but there is no alarm.",
    cause:
      "Values were damaged on the disk of a member of Cairn. It is the only member, or the others are unreachable or have lost them too.",
    check: withMetrics(lost),
  },
  {
    id: "data.directory-lost",
    title: "A running member has lost its data directory",
    symptom: "On Cairn, writes time out with `files of this member were deleted, moved or replaced`.",
    cause: "The directory was emptied, moved or replaced while the member ran. etcd fails only later.",
    check: eachMember(directoryLost),
  },
];

/** Searches more of the log than usual, because the lines about damage may be hours old. */
function damageLogStep(observation: Observation, name: string, text: string): Step {
  const step = logStep(observation, name, text);
  const longer = step.command && replaceWords(step.command, /(?<= -n | --tail )50/g, () => sh`100000`);
  return longer ? { ...step, command: sh`${[longer]} 2>&1 | grep damaged | tail` } : step;
}

function repaired(observation: Observation, member: MemberView): Judgement {
  const last = gauge(member.metrics, LAST_REPAIR);
  if (!last) return undefined;
  const name = nameOf(member);
  const seconds = Math.max(1, Date.parse(observation.takenAt) / 1000 - last);
  const counted = (what: string, kind: string) =>
    evidence(
      what,
      `${countedEver(member.metrics, REPAIRS, { kind })}`,
      "0",
      "since its start, and in the 24 hours before",
    );
  return {
    severity: seconds < RECENT_SECONDS ? "warning" : "info",
    subject: name,
    summary: `${name} repaired damaged data ${secondsText(seconds)} ago: its disk or memory may be failing`,
    evidence: [counted("files replaced", "file"), counted("whole copies taken", "copy")],
    fix: [damageLogStep(observation, name, "see which files were damaged."), { text: HARDWARE, on: name }],
    verify: sh`${[showMetric(observation, member, REPAIRS)]}   # no longer grows; this warning ends 24 hours after the last repair`,
  };
}

function dropped(observation: Observation, member: MemberView): Judgement {
  if (gauge(member.metrics, CONDITION, { name: "restored" }) !== 1) return undefined;
  const name = nameOf(member);
  return {
    severity: "warning",
    subject: name,
    summary: `${name} has started on files that lack acknowledged writes, and has raised its revision as a restore does`,
    evidence: [evidence(`${CONDITION}{name="restored"}`, "1", "0")],
    fix: [
      { text: `if nobody has put a copy of the data directory back, ${HARDWARE}`, on: name },
      {
        text: "once no key is missing, end this warning. If the plan names a directory in set-aside, it has later writes: docs/corrupt-data.md shows how to bring their keys back first.",
        ...cairnCommand(observation, name, argv`member clean`),
        isDryRun: true,
      },
    ],
    verify: showMetric(observation, member, CONDITION),
  };
}

function damaged(observation: Observation, member: MemberView): Judgement {
  const { metrics } = member;
  const files = lasting(metrics, DAMAGED);
  if (!files || gauge(metrics, LOST) || increase(metrics, REPAIRS)) return undefined;
  const name = nameOf(member);
  return {
    severity: "warning",
    subject: name,
    summary: `${name} has not yet replaced ${countOf(files, "damaged file")}`,
    evidence: [evidence("damaged files", `${files}`, "0", overReadings(member))],
    fix: [
      {
        text: `fix unreachable members, alarms and a full disk. ${name} then finishes the repair by itself.`,
      },
      logStep(observation, name),
      { text: HARDWARE, on: name },
    ],
    verify: sh`${[showMetric(observation, member, DAMAGED)]}   # 0`,
  };
}

function lost(observation: Observation, member: MemberView): Judgement {
  const values = gauge(member.metrics, LOST);
  if (!values) return undefined;
  const name = nameOf(member);
  const others = observation.members.filter(({ metrics }) => !gauge(metrics, LOST)).map(nameOf);
  return {
    severity: "critical",
    subject: name,
    summary: `${name} has found no sound copy of ${countOf(values, "damaged value")}`,
    evidence: [evidence("lost values", `${values}`, "0")],
    fix: [
      damageLogStep(observation, name, "see which keys are affected."),
      lostValueStep(observation, name, others),
      { text: HARDWARE, on: name },
    ],
    verify: sh`${[showMetric(observation, member, LOST)]}   # 0`,
  };
}

function directoryLost(observation: Observation, member: MemberView): Judgement {
  const name = nameOf(member);
  const node = nodeOf(observation, name);
  const error = lostFilesError(member);
  // etcd does not notice that its files were deleted or moved, and acknowledges writes that its next start will lack.
  const file = isCairn(member) ? undefined : (node?.deletedFile ?? node?.movedFile);
  if ((error ?? file) === undefined) {
    const status = ofMember(observation, member, "status");
    return isUnknown(status) ? status.unknown : undefined;
  }
  const now = node?.isReplaced ? `, and ${node.dataDirectory} has other data` : "";
  return {
    severity: "critical",
    subject: name,
    summary: `${name} has lost its data directory and ${error ? "acknowledges no writes" : "may exit at any moment"}${now}: do not restart it yet`,
    evidence: [error ? evidence("its status", error, "no error") : evidence("its open file", file!)],
    fix: [saveBeforeStopStep(observation, member), ...newFilesSteps(observation, name, error !== undefined)],
    verify: etcdctl(observation, sh`endpoint health`, member),
  };
}

/** Only Cairn can write its files again, and only into a directory that has no other data. */
function newFilesSteps(observation: Observation, on: string, canRewrite: boolean): Step[] {
  const node = nodeOf(observation, on);
  const isAlone = observation.members.length === 1;
  const words = isAlone ? argv`restore ${rescueFile(observation.takenAt)}` : argv`member join`;
  const { command } = cairnCommand(observation, on, words);
  const lastly = { text: `only if writes still fail, run \`${command}\`.`, on };
  if (node === undefined) return [doctorStep(on), lastly];
  const { dataDirectory, movedFile, isReplaced } = node;
  // A restored copy would be a second cluster beside the other members.
  const intended = isAlone
    ? ` If that data is meant to replace the running data, instead run \`cairn member stop\` and \`cairn member start\`: later writes are then only in the saved file.`
    : "";
  const away = { text: `move the other data out of ${dataDirectory}, and keep it.${intended}`, on };
  const first = isReplaced ? [away] : [];
  if (movedFile !== undefined)
    return [
      ...first,
      {
        text: `move the directory with ${movedFile} back to ${dataDirectory}, with \`mv\`: a copy does not count. That loses nothing.`,
        on,
      },
    ];
  const rewrite = `if the directory was moved, move it back. Otherwise let ${on} write its files again. Neither loses anything.`;
  if (canRewrite) return [...first, repairDirectoryStep(observation, on, rewrite), lastly];
  // keepDeletedFiles refuses the restore, and only a command may offer the flag that overrides it.
  const how = isAlone
    ? "stop its clients, and run this dry run. It refuses at first, because etcd still accepts writes: follow its Next lines, which save a newer snapshot and restore that."
    : "run this dry run, and then the commands that it prints.";
  const text = `give it new files: ${how}${isReplaced && isAlone ? ` It keeps the running data; name another snapshot to restore that instead.` : ""}`;
  const kind = isAlone ? { verb: "restore", losesData: true } : { verb: "join" };
  return [{ text, command, ...kind, isDryRun: true, on, destructive: true }];
}
