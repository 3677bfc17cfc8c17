// Goal: the election features beyond the Raft paper behave correctly: pre-vote, check quorum with its lease, leadership
// transfer, forgetting a leader, and learners.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { PROPOSAL_DROPPED } from "./errors.ts";
import { LOCAL_APPEND_THREAD, newMessage, MessageType as T } from "./message.ts";
import { StateType } from "./raft.ts";
import { id, LoneNode, type LoneOptions, logOf, newLeader } from "./testing/lone-node.ts";

test("pre-vote: an isolated member keeps its term, and campaigns only after a successful pre-vote", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true });
  const sent = node.ticks(35);
  assert.equal(node.raw.term, 0);
  assert.equal(node.state, StateType.PreCandidate);
  assert.ok(sent.every((message) => message.type === T.MsgPreVote && message.term === 1));
  node.step(T.MsgPreVoteResp, 2, { term: 1 });
  assert.equal(node.state, StateType.Candidate);
  assert.equal(node.raw.term, 1);
});

test("pre-vote: a rejection with a higher term makes the pre-candidate a follower of that term", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true });
  node.raw.campaign();
  node.pump();
  node.step(T.MsgPreVoteResp, 2, { term: 5, reject: true });
  assert.equal(node.raw.term, 5);
  assert.equal(node.state, StateType.Follower);
});

test("a member that avoids leadership campaigns late, and the votes that it grants do not restart that wait", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], avoidsLeadership: () => true, random: () => 0 });
  const campaignsWithin = (ticks: number): boolean =>
    node.ticks(ticks).some(({ type }) => type === T.MsgVote);
  assert.equal(campaignsWithin(29), false);
  node.step(T.MsgHeartbeat, 2, { term: 1 });
  assert.equal(campaignsWithin(29), false);
  assert.equal(node.step(T.MsgVote, 3, { term: 2 })[0]?.reject, false);
  assert.equal(campaignsWithin(10), true);
});

test("a pre-candidate that grants the pre-vote of another one can still win its own", () => {
  const node = delayed({ from: 1, below: 6 }, 0);
  node.raw.campaign();
  node.pump();
  assert.equal(node.step(T.MsgPreVote, 3, { term: 1 })[0]?.reject, false);
  node.step(T.MsgPreVoteResp, 2, { term: 1 });
  assert.equal(node.state, StateType.Candidate);
});

test("check quorum: a leader without responses steps down; members with a leader ignore candidates", () => {
  const node = newLeader({ checkQuorum: true });
  node.ticks(10);
  assert.equal(node.state, StateType.Leader, "members responded during this period");
  node.ticks(10);
  assert.equal(node.state, StateType.Follower);
  const follower = new LoneNode(1, { voters: [1, 2, 3], checkQuorum: true });
  follower.step(T.MsgHeartbeat, 2, { term: 1 });
  assert.deepEqual(follower.step(T.MsgVote, 3, { term: 2, index: 9, logTerm: 1 }), []);
  assert.equal(follower.raw.term, 1);
  const context = utf8ToBytes("CampaignTransfer");
  const [granted] = follower.step(T.MsgVote, 3, { term: 2, index: 9, logTerm: 1, context });
  assert.equal(granted?.reject, false, "a vote request for a leadership transfer is granted");
});

test("check quorum: a follower grants votes again after forgetLeader()", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], checkQuorum: true });
  node.step(T.MsgHeartbeat, 2, { term: 1 });
  node.raw.forgetLeader();
  assert.equal(node.raw.lead, id(0));
  const [granted] = node.step(T.MsgVote, 3, { term: 2, index: 9, logTerm: 1 });
  assert.equal(granted?.reject, false);
});

test("transfer: the leader updates the target, drops proposals, and aborts after an election timeout", () => {
  const node = newLeader();
  node.propose("x");
  node.raw.transferLeader(id(2));
  assert.deepEqual(
    node.pump().filter((message) => message.type === T.MsgTimeoutNow),
    [],
  );
  assert.equal(node.raw.propose(EMPTY), PROPOSAL_DROPPED);
  const sent = node.step(T.MsgAppResp, 2, { term: 1, index: 2 });
  assert.deepEqual(
    sent.filter((message) => message.type === T.MsgTimeoutNow).map((message) => message.to),
    [id(2)],
  );
  assert.equal(node.raw.status().leadTransferee, id(2));
  node.ticks(10);
  assert.equal(node.raw.status().leadTransferee, id(0));
  assert.equal(node.raw.propose(EMPTY), undefined);
});

test("transfer: the target campaigns immediately, without pre-vote", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true, checkQuorum: true });
  node.step(T.MsgHeartbeat, 2, { term: 1 });
  const sent = node.step(T.MsgTimeoutNow, 2, { term: 1 });
  assert.ok(sent.every((message) => message.type === T.MsgVote && message.term === 2));
  assert.equal(utf8FromBytes(sent[0]!.context), "CampaignTransfer");
});

test("learners store entries and vote, but never campaign and never count towards a quorum", () => {
  const learner = new LoneNode(3, { voters: [1, 2], learners: [3] });
  learner.ticks(50);
  learner.raw.campaign();
  assert.deepEqual(learner.pump(), []);
  assert.equal(learner.state, StateType.Follower);
  const [vote] = learner.step(T.MsgVote, 1, { term: 1 });
  assert.equal(vote?.reject, false);

  const node = new LoneNode(1, { voters: [1, 2], learners: [3] });
  node.raw.campaign();
  node.pump();
  node.step(T.MsgVoteResp, 2, { term: 1 });
  node.step(T.MsgAppResp, 3, { term: 1, index: 1 });
  assert.equal(node.raw.log.committed, 0);
  node.raw.transferLeader(id(3));
  assert.equal(node.raw.status().leadTransferee, id(0));
});

test("a candidate becomes leader only when its own vote is on disk, even with a majority of other votes", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], asyncStorageWrites: true });
  node.raw.campaign();
  const append = node.raw.ready().messages.find((message) => message.to === LOCAL_APPEND_THREAD);
  for (const voter of [2, 3]) {
    node.raw.step({ ...newMessage(T.MsgVoteResp, id(1)), from: id(voter), term: 1 });
  }
  assert.equal(node.state, StateType.Candidate);
  for (const response of append!.responses) node.raw.step(response);
  assert.equal(node.state, StateType.Leader);
});

type Delay = { readonly from: number; readonly below: number };

/**
 * A member with an optional electionDelay. `fraction` (0 to 1) selects the value within each random range.
 */
function delayed(electionDelay: Delay | undefined, fraction: number): LoneNode {
  const random = (bound: number): number => Math.floor(fraction * bound);
  const options = electionDelay === undefined ? {} : { electionDelay };
  return new LoneNode(1, { voters: [1, 2, 3], preVote: true, random, ...options });
}

test("an election begins after the election timeout plus a random delay: etcd's, or electionDelay", () => {
  const ticksUntilCampaign = (electionDelay: Delay | undefined, fraction: number): number => {
    const node = delayed(electionDelay, fraction);
    for (let ticks = 1; ; ticks++) {
      node.ticks(1);
      if (node.state !== StateType.Follower) return ticks;
    }
  };
  for (const [delay, soonest, latest] of [
    [undefined, 10, 19],
    [{ from: 1, below: 6 }, 11, 15],
  ] as const)
    assert.deepEqual([ticksUntilCampaign(delay, 0), ticksUntilCampaign(delay, 0.999)], [soonest, latest]);
});

test("a rejected candidate retries after electionDelay alone, if that is configured", () => {
  const ticksUntilRetry = (electionDelay: Delay | undefined, fraction: number): number => {
    const node = delayed(electionDelay, fraction);
    node.raw.campaign();
    node.pump();
    node.step(T.MsgPreVoteResp, 2, { term: 1 });
    node.ticks(2);
    node.step(T.MsgVoteResp, 2, { term: 1, reject: true });
    assert.equal(node.state, StateType.Candidate);
    for (let ticks = 1; ; ticks++)
      if (node.ticks(1).some((message) => message.type === T.MsgPreVote)) return ticks;
  };
  for (const [delay, soonest, latest] of [
    [undefined, 8, 17],
    [{ from: 1, below: 6 }, 1, 5],
  ] as const)
    assert.deepEqual([ticksUntilRetry(delay, 0), ticksUntilRetry(delay, 0.999)], [soonest, latest]);
});

test("a request for votes waits for the flush of the entries that it names", () => {
  const { raw } = new LoneNode(1, { voters: [1, 2, 3], asyncStorageWrites: true });
  raw.step({ ...newMessage(T.MsgApp, id(1)), from: id(2), term: 1, entries: logOf(1) });
  raw.ready();
  raw.campaign();
  const [write, ...sent] = raw.ready().messages;
  assert.deepEqual([write?.type, sent], [T.MsgStorageAppend, []]);
  assert.equal(write!.responses.filter(({ type }) => type === T.MsgVote).length, 2);
});

/** A candidate of term 1 among five voters, whose election has timed out after member 2 has voted for it. */
function timedOut(options: Partial<LoneOptions> = {}): LoneNode {
  const node = new LoneNode(1, { voters: [1, 2, 3, 4, 5], preVote: true, ...options });
  node.ticks(10);
  for (const from of [2, 3]) node.step(T.MsgPreVoteResp, from, { term: 1 });
  node.step(T.MsgVoteResp, 2, { term: 1 });
  node.ticks(10);
  assert.equal(node.state, StateType.PreCandidate);
  return node;
}

test("late votes: the votes from before and after the timeout elect a candidate, even after further pre-votes", () => {
  const node = timedOut();
  node.step(T.MsgVoteResp, 2, { term: 1 });
  node.ticks(10);
  node.step(T.MsgVoteResp, 3, { term: 1, reject: true });
  assert.equal(node.state, StateType.PreCandidate);
  const sent = node.step(T.MsgVoteResp, 4, { term: 1 });
  assert.deepEqual([node.state, node.raw.term, sent.length], [StateType.Leader, 1, 4]);
});

test("late votes: a granted pre-vote is no vote", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true, term: 1 });
  node.ticks(20);
  node.step(T.MsgVoteResp, 2, { term: 1 });
  assert.equal(node.state, StateType.PreCandidate);
});

test("late votes: none counts once the term has a leader, or the member may not lead", () => {
  const following = timedOut();
  following.step(T.MsgHeartbeat, 5, { term: 1 });
  following.ticks(10);
  let isLost = false;
  const rebuilding = timedOut({ lostLog: () => (isLost ? { term: 1, index: 1 } : undefined) });
  isLost = true;
  for (const node of [following, rebuilding]) {
    for (const from of [3, 4]) node.step(T.MsgVoteResp, from, { term: 1 });
    assert.equal(node.state, StateType.PreCandidate);
  }
});

test("late votes: a rejection from before the timeout is no vote, and the candidate's own vote must be on disk", () => {
  const { raw } = new LoneNode(1, { voters: [1, 2, 3, 4, 5], preVote: true });
  const stateAfter = (type: T, from: number, reject = false): StateType => {
    raw.step({ ...newMessage(type, id(1)), from: id(from), term: raw.term, reject });
    return raw.state;
  };
  stateAfter(T.MsgTimeoutNow, 5);
  for (const from of [2, 3, 4]) stateAfter(T.MsgVoteResp, from);
  raw.campaign();
  assert.equal(stateAfter(T.MsgVoteResp, 5), StateType.PreCandidate);
  assert.equal(stateAfter(T.MsgVoteResp, 1), StateType.Leader);
  raw.stepDown();
  stateAfter(T.MsgTimeoutNow, 5);
  stateAfter(T.MsgVoteResp, 2, true);
  stateAfter(T.MsgVoteResp, 1);
  raw.campaign();
  assert.equal(stateAfter(T.MsgVoteResp, 3), StateType.PreCandidate);
});

test("a member that avoids leadership waits for two more timeouts after it has led, too", () => {
  const node = newLeader({ avoidsLeadership: () => true });
  node.ticks(50);
  node.raw.stepDown();
  assert.deepEqual([node.ticks(29).length, node.ticks(1).length], [0, 2]);
});

test("the election timeout is extended only under a leader, and extensions neither add up nor shorten it", () => {
  const ticksUntilCampaign = (hasLeader: boolean, extensions: readonly number[]): number => {
    const node = new LoneNode(1, { voters: [1, 2, 3] });
    if (hasLeader) node.step(T.MsgHeartbeat, 2, { term: 1 });
    for (const ticks of extensions) node.raw.extendElectionTimeout(ticks);
    let ticks = 1;
    while (node.ticks(1).length === 0) ticks++;
    return ticks;
  };
  assert.deepEqual([ticksUntilCampaign(true, [5, 5, 2]), ticksUntilCampaign(false, [5])], [15, 10]);
});

test("a leader counts as active for one election timeout after its last message", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], random: () => 9 });
  assert.equal(node.raw.hasActiveLeader, false);
  node.step(T.MsgHeartbeat, 2, { term: 1 });
  node.ticks(9);
  assert.equal(node.raw.hasActiveLeader, true);
  node.ticks(1);
  assert.equal(node.raw.hasActiveLeader, false);
});

test("with nothing to flush, a request for votes leaves at once, also if requests are not applied yet", () => {
  const { raw } = new LoneNode(1, { voters: [1, 2, 3], log: logOf(1), commit: 1, asyncStorageWrites: true });
  raw.campaign();
  assert.equal(raw.ready().messages.filter(({ type }) => type === T.MsgVote).length, 2);
});

test("a rejected pre-vote does not shorten the wait for the next campaign", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true, electionDelay: { from: 1, below: 6 } });
  node.ticks(11);
  node.step(T.MsgPreVoteResp, 2, { term: 0, reject: true });
  assert.deepEqual([node.ticks(10).length, node.ticks(1).length], [0, 2]);
});

test("a member outside the configuration never campaigns", () => {
  assert.deepEqual(new LoneNode(1, { voters: [2, 3] }).ticks(30), []);
});

test("an early campaign that gets no response leaves the election timeout as it is", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], preVote: true, random: () => 0 });
  node.ticks(4);
  node.raw.campaignEarly();
  assert.deepEqual([node.ticks(1).length, node.ticks(4).length, node.ticks(1).length], [2, 0, 2]);
});
