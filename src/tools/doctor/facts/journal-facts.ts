// What is known of a cluster whose log is in PostgreSQL: from the replicas' metrics and status, and from the
// settings, directory and log of one that does not answer.

import { JOURNAL_FAILURES } from "../../../ports/journal.ts";
import { roleOf } from "../../host/cluster/readings.ts";
import { type FindingId, TRAITS } from "../../host/finding-ids.ts";
import type { MemberView, Observation } from "../model/observation.ts";
import { nameOf } from "./cluster-facts.ts";
import type { Metric } from "./metric-catalog.ts";
import { gauge } from "./metrics-view.ts";
import { nodesOf } from "./node-facts.ts";
import { answers } from "./path-facts.ts";

const PREFIX = "journal: ";
/** "stopped" is the alarm; the others are those of `cairn_journal_failing`. */
export type Trouble = {
  readonly name: string;
  readonly reason: string;
  readonly text: string;
  /** Only the metrics have the reason, and they were not read. */
  readonly isGuess?: boolean;
};

export function isJournal(observation: Observation): boolean {
  return (
    observation.members.some(
      (member) => durabilityOf(member) !== undefined || errorOf(member) !== undefined,
    ) ||
    nodesOf(observation).some(
      ({ flags, directory, log }) =>
        flags["journal-url"] ||
        directory?.isReplica ||
        /^(journal|replica)-/.test(log?.endings?.[0]?.reason ?? ""),
    )
  );
}

/** Whether the finding with this id makes sense for the cluster's engine. */
export function appliesTo(id: FindingId, observation: Observation): boolean {
  const { onlyOn } = TRAITS[id];
  if (onlyOn === "EKS") return observation.eks !== undefined;
  if (!isJournal(observation)) return onlyOn !== "PostgreSQL";
  // Replicas that have stopped report a CORRUPT alarm, but their data is the best that is left.
  return onlyOn !== "Raft" && !(id === "data.corrupt-alarm" && troublesOf(observation, "stopped").length > 0);
}

/** True if the leader can commit. Another replica's failure is then local to it, and no reason to change the database. */
export function isDatabaseWell({ members }: Observation): boolean {
  return members.some(
    (member) =>
      member.readError === undefined &&
      (member.metrics === undefined
        ? roleOf(member) === "leader" && member.readMillis !== undefined && errorOf(member) === undefined
        : gauge(member.metrics, "etcd_server_is_leader") === 1 &&
          gauge(member.metrics, "cairn_journal_available") === 1),
  );
}

export function expectsStandby(observation: Observation): boolean {
  const said = observation.members.flatMap((member) => durabilityOf(member) ?? []);
  return (said[0] ?? observation.node?.flags["journal-durability"] ?? "standby") === "standby";
}

export function durabilityOf(member: MemberView): string | undefined {
  return labelOf(member, "cairn_journal_info", "durability", ["standby", "storage", "single-copy"]);
}

/** Undefined while the replica can use its database. */
export function troubleOf(member: MemberView): Trouble | undefined {
  const text = errorOf(member);
  const reason =
    member.metrics === undefined
      ? text &&
        !text.includes("reach the leader") &&
        (member.alarms?.some(({ alarm }) => alarm === "CORRUPT") ? "stopped" : "unreachable")
      : gauge(member.metrics, "cairn_journal_stopped") === 1
        ? "stopped"
        : labelOf(member, "cairn_journal_failing", "reason", JOURNAL_FAILURES);
  const isGuess = member.metrics === undefined && reason === "unreachable";
  return reason ? { name: nameOf(member), reason, text: text ?? reason, isGuess } : undefined;
}

/** The troubles of the running replicas, and of the local replicas that do not start. */
export function troublesOf(observation: Observation, ...reasons: readonly string[]): Trouble[] {
  const unstarted = nodesOf(observation).flatMap(({ memberName: name, log, isRunning, isLogOnly }) => {
    const ending = log?.endings?.[0];
    if (!ending?.reason.startsWith("journal-") || answers(observation, name)) return [];
    // A process that has exited is no longer waiting for the database, so these reasons are out of date.
    if (isRunning === false && !isLogOnly && /unreachable|timeout|standby|full/.test(ending.reason))
      return [];
    return [{ name, reason: ending.reason.slice("journal-".length), text: ending.text }];
  });
  return [...observation.members.flatMap((member) => troubleOf(member) ?? []), ...unstarted].filter(
    ({ reason }) => reasons.includes(reason),
  );
}

function labelOf(
  { metrics }: MemberView,
  name: Metric,
  label: string,
  values: readonly string[],
): string | undefined {
  return values.find((value) => gauge(metrics, name, { [label]: value }) === 1);
}

function errorOf({ status, http }: MemberView): string | undefined {
  return (
    status?.errors.find((error) => error.startsWith(PREFIX))?.slice(PREFIX.length) ??
    /failed: journal: (.*)/.exec(http?.["/readyz?verbose"]?.body ?? "")?.[1]
  );
}
