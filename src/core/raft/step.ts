// The entry point for every message. Like figure 2 of the Raft paper, it has one rule for each type of message; each
// rule specifies the roles that handle it. Members in other roles ignore the message.
import {
  campaign,
  handleLateVote,
  handleTimeoutNow,
  handleVoteRequest,
  handleVoteResponse,
} from "./election.ts";
import { PROPOSAL_DROPPED, type RaftError } from "./errors.ts";
import { forgetLeader, forward, handleAppendEntries, handleHeartbeat } from "./follower.ts";
import { type Message, MessageType } from "./message.ts";
import { type Raft, StateType } from "./raft.ts";
import { handleReadIndexOnLeader, handleReadIndexResponse } from "./read-index.ts";
import { broadcastHeartbeat } from "./replication.ts";
import { becomeFollower } from "./role.ts";
import { handleSnapshot } from "./snapshot.ts";
import { handleAppendResponse } from "./step-leader/append-response.ts";
import { checkQuorum } from "./step-leader/check-quorum.ts";
import { handleSnapshotStatus, handleUnreachable } from "./step-leader/delivery-report.ts";
import { handleHeartbeatResponse } from "./step-leader/heartbeat-response.ts";
import { handlePropose } from "./step-leader/propose.ts";
import { handleTransferLeader } from "./step-leader/transfer-leader.ts";
import { handleStorageAppendResponse, handleStorageApplyResponse } from "./storage-response.ts";
import { reconcileTerms } from "./term.ts";
import type { Progress } from "./tracker/progress.ts";

type Rule = (raft: Raft, message: Message) => void;

const RULES: Readonly<Partial<Record<MessageType, Rule>>> = {
  [MessageType.MsgHup]: (raft) => campaign(raft),
  [MessageType.MsgPreVote]: handleVoteRequest,
  [MessageType.MsgPreVoteResp]: only(StateType.PreCandidate, handleVoteResponse),
  [MessageType.MsgVote]: handleVoteRequest,
  [MessageType.MsgVoteResp]: (raft, message) =>
    (raft.state === StateType.Candidate ? handleVoteResponse : handleLateVote)(raft, message),

  [MessageType.MsgApp]: fromLeader(handleAppendEntries),
  [MessageType.MsgAppResp]: aboutMember(handleAppendResponse),
  [MessageType.MsgSnap]: fromLeader(handleSnapshot),
  [MessageType.MsgSnapStatus]: aboutMember(handleSnapshotStatus),
  [MessageType.MsgUnreachable]: aboutMember(handleUnreachable),

  [MessageType.MsgBeat]: only(StateType.Leader, broadcastHeartbeat),
  [MessageType.MsgHeartbeat]: fromLeader(handleHeartbeat),
  [MessageType.MsgHeartbeatResp]: aboutMember(handleHeartbeatResponse),
  [MessageType.MsgCheckQuorum]: only(StateType.Leader, checkQuorum),
  [MessageType.MsgForgetLeader]: only(StateType.Follower, forgetLeader),

  [MessageType.MsgReadIndex]: forLeader("index reading msg", handleReadIndexOnLeader),
  [MessageType.MsgReadIndexResp]: only(StateType.Follower, handleReadIndexResponse),
  [MessageType.MsgTransferLeader]: forLeader("leader transfer msg", aboutMember(handleTransferLeader)),
  [MessageType.MsgTimeoutNow]: only(StateType.Follower, handleTimeoutNow),

  [MessageType.MsgStorageAppendResp]: handleStorageAppendResponse,
  [MessageType.MsgStorageApplyResp]: handleStorageApplyResponse,
};

/** Handles a message, which must not be modified afterwards. Only a proposal can fail. */
export function step(raft: Raft, message: Message): RaftError | undefined {
  if (!reconcileTerms(raft, message)) return undefined;
  if (message.type === MessageType.MsgProp) return propose(raft, message);
  RULES[message.type]?.(raft, message);
  return undefined;
}

function propose(raft: Raft, message: Message): RaftError | undefined {
  if (raft.state === StateType.Leader) return handlePropose(raft, message);
  return forward(raft, message, "proposal") ? undefined : PROPOSAL_DROPPED;
}

function only(state: StateType, rule: Rule): Rule {
  return (raft, message) => {
    if (raft.state === state) rule(raft, message);
  };
}

/**
 * Wraps the rule for a message that only a leader sends. Such a message proves that the sender has won this term, so
 * any campaign in this term ends.
 */
function fromLeader(rule: Rule): Rule {
  return (raft, message) => {
    if (raft.state === StateType.Leader) return;
    if (raft.state !== StateType.Follower) becomeFollower(raft, raft.term, message.from);
    raft.lead = message.from;
    raft.electionElapsed = 0;
    raft.leaderlessTicks = 0;
    rule(raft, message);
  };
}

/** Wraps the rule for a request that followers forward to the leader. */
function forLeader(what: string, rule: Rule): Rule {
  return (raft, message) => {
    if (raft.state === StateType.Leader) rule(raft, message);
    else if (raft.state === StateType.Follower) forward(raft, message, what);
  };
}

/** Wraps the rule for a message to the leader about a member, which may have been removed in the meantime. */
function aboutMember(rule: (raft: Raft, message: Message, progress: Progress) => void): Rule {
  return (raft, message) => {
    const progress = raft.tracker.progress.get(message.from);
    if (raft.state === StateType.Leader && progress !== undefined) rule(raft, message, progress);
  };
}
