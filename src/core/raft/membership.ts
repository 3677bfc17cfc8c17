// Installs a configuration after a membership change, a snapshot or a restart, and handles the consequences:
// with fewer voters more entries may be committed, and a removed leader may have to step down.

import { assert } from "../../base/assert.ts";
import { inapplicable } from "../../base/inapplicable.ts";
import { autoLeavesJoint, type ConfChangeV2, entersJoint, leavesJoint } from "./conf-change.ts";
import {
  type ChangeBase,
  type ChangeResult,
  enterJoint,
  leaveJoint,
  restoreConfig,
  simpleChange,
} from "./confchange/changer.ts";
import { panic } from "./errors.ts";
import { type ConfState, NONE } from "./message.ts";
import { isJoint, jointHas } from "./quorum/joint.ts";
import { type Raft, StateType } from "./raft.ts";
import { broadcastAppend, hasBacklog, maybeCommit, sendAppend } from "./replication.ts";
import { abortLeaderTransfer, becomeFollower } from "./role.ts";
import type { ProgressMap } from "./tracker/progress.ts";
import { describeConfig, EMPTY_CONFIG, type TrackerConfig } from "./tracker/tracker.ts";

/**
 * Applies a committed membership change. For an invalid change, throws an InapplicableError and changes nothing; etcd's
 * raft panics. The change is ignored while a received snapshot is waiting to be stored, because the snapshot's newer
 * configuration is already active. etcd's raft does not have this check: with a slow state machine it would apply the
 * old change on top of the new configuration.
 */
export function applyConfChange(raft: Raft, change: ConfChangeV2): ConfState {
  if (raft.log.unstable.snapshot !== undefined) return raft.tracker.confState();
  const base = changeBase(raft, raft.tracker.config, raft.tracker.progress);
  const result = nextConfig(base, change);
  if (!result.ok) inapplicable(`raft rejected its membership change (${result.problem})`);
  const [before, after] = [base.config.voters, result.config.voters];
  assert(after.incoming.length > 0, "a membership change leaves a voter");
  assert(
    isJoint(before) || isJoint(after) || Math.abs(after.incoming.length - before.incoming.length) <= 1,
    "the quorums before and after a membership change overlap",
  );
  return switchToConfig(raft, result.config, result.progress);
}

function nextConfig(base: ChangeBase, change: ConfChangeV2): ChangeResult {
  if (leavesJoint(change)) return leaveJoint(base);
  if (entersJoint(change)) return enterJoint(base, autoLeavesJoint(change), change.changes);
  return simpleChange(base, change.changes);
}

/** Replaces the configuration, with new progress for all members. */
export function restoreConfState(raft: Raft, state: ConfState): void {
  const result = restoreConfig(changeBase(raft, EMPTY_CONFIG, new Map()), state);
  if (!result.ok) {
    panic(raft.logger, `unable to restore config ${describeConfStateForPanic(state)}: ${result.problem}`);
  }
  switchToConfig(raft, result.config, result.progress);
}

function changeBase(raft: Raft, config: TrackerConfig, progress: ProgressMap): ChangeBase {
  return {
    config,
    progress,
    lastIndex: raft.log.lastIndex(),
    inflightMessagesMax: raft.tracker.inflightMessagesMax,
    inflightBytesMax: raft.tracker.inflightBytesMax,
  };
}

function switchToConfig(raft: Raft, config: TrackerConfig, progress: ProgressMap): ConfState {
  raft.tracker.setConfig(config, progress);
  raft.logger.info(`${raft.name} switched to configuration ${describeConfig(config)}`);
  const state = raft.tracker.confState();
  const own = progress.get(raft.id);
  if (raft.state !== StateType.Leader) return state;
  if (own === undefined || own.isLearner) {
    if (raft.stepDownOnRemoval) becomeFollower(raft, raft.term, NONE);
    return state;
  }
  commitWithNewConfig(raft);
  if (raft.leadTransferee !== NONE && !jointHas(config.voters, raft.leadTransferee)) {
    abortLeaderTransfer(raft);
  }
  return state;
}

/** Commits any entries that the new quorum has already stored. If there are none, still probes the new members. */
function commitWithNewConfig(raft: Raft): void {
  if (maybeCommit(raft)) {
    broadcastAppend(raft);
    return;
  }
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id && hasBacklog(raft, member)) sendAppend(raft, member);
  }
}

function describeConfStateForPanic(state: ConfState): string {
  return (
    `voters=(${state.voters.join(" ")}) learners=(${state.learners.join(" ")}) ` +
    `outgoing=(${state.votersOutgoing.join(" ")}) learnersNext=(${state.learnersNext.join(" ")})`
  );
}
