// This member's own problems, for Status, alarms and /health. Tools treat a member with errors as unhealthy, so another
// member's full disk must not appear here.
import type { EtcdError } from "../../base/errors.ts";
import { Code, errors, etcdError } from "../../base/errors.ts";
import { type Alarm, AlarmType } from "../../core/cluster/alarms.ts";
import type { Replica } from "../replica.ts";

type ReplicaHealth = Pick<
  Replica,
  "engine" | "applyContext" | "localId" | "clock" | "options" | "conditions"
>;

/**
 * Returns the cluster's alarms, plus NOSPACE for this member while its disk is full. That NOSPACE alarm stays local
 * while a quorum has space, because a replicated alarm would make all members reject writes. CORRUPT also stays local
 * if the replicated log itself is corrupt.
 */
export function shownAlarms(replica: ReplicaHealth, type: number = AlarmType.None): readonly Alarm[] {
  const { applyContext, localId, conditions, engine } = replica;
  // A member that does not apply entries would show a NOSPACE alarm long after it was cleared.
  const raised = applyContext.alarms
    .get(type)
    .filter(({ alarm }) => engine.raft?.applyState !== "awaitingMemory" || alarm !== AlarmType.NoSpace);
  const own = [
    ...(conditions.active.some(({ isAlarm }) => isAlarm) ? [AlarmType.NoSpace] : []),
    ...(engine.problem?.isCorrupt ? [AlarmType.Corrupt] : []),
  ]
    .filter((alarm) => type === AlarmType.None || type === alarm)
    .filter((alarm) => !raised.some((each) => each.memberId === localId && each.alarm === alarm));
  return [...raised, ...own.map((alarm) => ({ memberId: localId, alarm }))];
}

/** How long the current log write has taken, or 0 if that is within an election timeout. */
export function stalledMillis({ engine, clock, options, conditions }: ReplicaHealth): number {
  const since = engine.flushingSince;
  // On a full device the write is waiting for free space, which is not a stall. Nor is waiting for lost files.
  if (since === undefined || conditions.has("diskFull") || conditions.has("filesLost")) return 0;
  const millis = clock.now() - since;
  return millis >= options.electionMillis ? millis : 0;
}

/** Descriptions of the problems, excluding alarms. Uses etcd's messages where they exist. */
export function localProblems(replica: ReplicaHealth): string[] {
  const found: string[] = [];
  if (replica.engine.leader === 0n) found.push(errors.noLeader.message);
  const { problem } = replica.engine;
  if (problem !== undefined) found.push(problem.text);
  for (const { check, isNotice, message } of replica.conditions.active)
    if (check !== undefined || isNotice) found.push(message);
  return found;
}

/** The known reason why requests of this member time out. */
export function timeoutReason({ engine, conditions }: ReplicaHealth): EtcdError | undefined {
  return engine.leader === 0n ? errors.noLeader : conditions.timeoutError;
}

/** With a full disk or corrupt data, a member cannot append to the log, and its own alarm is not recorded there. */
export function listsAlarmsLocally({ engine, conditions }: Pick<Replica, "engine" | "conditions">): boolean {
  return conditions.has("diskFull") || engine.problem?.isCorrupt === true;
}

/** The error of a health check through the API. With this code, clientv3 shows the reason instead of retrying. */
export function unhealthy(reason: string): EtcdError {
  return etcdError(Code.Unknown, `etcdserver: unhealthy, ${reason}`);
}
