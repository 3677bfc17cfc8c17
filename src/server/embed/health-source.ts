// Provides the member's state to the HTTP endpoints: health, alarms, versions.

import { EMPTY } from "../../base/bytes.ts";
import { errorText } from "../../base/error-text.ts";
import { Code, type EtcdError, etcdError } from "../../base/errors.ts";
import { alarmName } from "../../core/cluster/alarms.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Slot } from "../../core/mvcc/contract.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import { EFFECTS } from "../../member/health/conditions.ts";
import { shownAlarms } from "../../member/health/problems.ts";
import { JournalEngine } from "../../member/journal/journal-engine.ts";
import type { Member } from "../../member/member.ts";
import { storageVersionOf } from "../../member/membership/version-monitor.ts";
import type { Replica } from "../../member/replica.ts";
import type { HealthSource } from "../http/health-source.ts";

const ALL_KEYS = Uint8Array.of(0);
const JOURNAL_POLL_MILLIS = 50;

/**
 * Reads one key from the store, as the health check of etcd does. Counted and timed like a client's range
 * request; a read error means "unhealthy".
 */
function readOne({ store, rangeTimer, applyContext }: Replica): EtcdError | undefined {
  const rows = newSlotList(1);
  const started = rangeTimer.begin(false);
  applyContext.counts.ranges++;
  let problem: EtcdError | undefined;
  try {
    store.range(EMPTY, ALL_KEYS, store.currentRevision, 1, rows);
    if (rows.length > 0) store.keyOf(rows.slots[0] as Slot);
  } catch (error) {
    problem = etcdError(Code.Unknown, errorText(error));
  }
  rangeTimer.end(started, false, problem === undefined);
  return problem;
}

/**
 * Performs a linearizable read, but fails as soon as the journal reports a failure, because a health probe times out
 * long before the read would. An idle replica detects a database outage only through this read.
 */
function readThroughJournal(replica: Replica, done: (error: EtcdError | undefined) => void): void {
  let isDone = false;
  const finish = (error: EtcdError | undefined): void => {
    if (isDone) return;
    isDone = true;
    clearInterval(poll);
    done(error);
  };
  const failure = (): EtcdError | undefined => {
    const problem = replica.engine.problem?.text;
    return problem === undefined ? undefined : etcdError(Code.Unavailable, problem);
  };
  const poll = setInterval(() => {
    const error = failure();
    if (error !== undefined) finish(error);
  }, JOURNAL_POLL_MILLIS).unref();
  replica.read({ ready: () => finish(readOne(replica)), failed: (error) => finish(failure() ?? error) });
}

export function healthSource(member: Member): HealthSource {
  const { membership, conditions } = member.replica;
  return {
    alarms: () =>
      shownAlarms(member.replica).map(({ memberId, alarm }) => ({
        memberId: hexId(memberId),
        name: alarmName(alarm),
      })),
    hasLeader: () =>
      member.replica.engine.leader !== 0n || member.replica.engine.raft?.isHandingOver === true,
    isLearner: () => membership.local?.isLearner ?? false,
    condition: (name, done) => {
      const message = () => conditions.active.find((each) => each.name === name)?.message;
      if (name !== "diskStalled" && name !== "commitStalled") done(message());
      else
        member.health.stalls.ruleOut(name, (hasPassed) =>
          done(hasPassed ? undefined : (message() ?? EFFECTS[name].summary)),
        );
    },
    journalProblem: () => member.replica.engine.problem?.text,
    probe: (serializable, done) => {
      if (serializable) done(readOne(member.replica));
      else if (conditions.refusal !== undefined) done(conditions.refusal);
      else if (member.replica.engine instanceof JournalEngine) readThroughJournal(member.replica, done);
      else member.replica.read({ ready: () => done(readOne(member.replica)), failed: done });
    },
    clusterVersion: () => membership.version,
    storageVersion: () => storageVersionOf(member.replica),
    raftStatus: () => member.replica.engine.statusJson(),
    authEnabled: () => member.replica.applyContext.access.enabled,
  };
}
