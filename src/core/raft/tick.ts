// Raft's logical clock, the only notion of time in raft. Followers and candidates count ticks towards an
// election; leaders count towards heartbeats, quorum checks and the end of a leadership transfer.
import { campaign, promotable } from "./election.ts";
import { NONE } from "./message.ts";
import { type Raft, StateType } from "./raft.ts";
import { broadcastHeartbeat } from "./replication.ts";
import { abortLeaderTransfer } from "./role.ts";
import { checkQuorum } from "./step-leader/check-quorum.ts";

/**
 * A member that avoids leadership lets the others campaign first, for this many election timeouts. It must campaign in the end,
 * because it may be the only one that can win. So the votes that it grants do not restart this wait.
 */
const AVOIDING_TIMEOUTS = 2;

export function tick(raft: Raft): void {
  raft.log.retryUnreadable();
  const leads = raft.state === StateType.Leader;
  const timeout = leads ? raft.electionTimeout : raft.randomizedElectionTimeout;
  raft.leaderlessTicks = leads ? 0 : raft.leaderlessTicks + 1;
  if (++raft.electionElapsed >= timeout && (leads || mayCampaign(raft))) {
    raft.electionElapsed = 0;
    abortLeaderTransfer(raft);
    if (!leads) campaign(raft);
    else if (raft.checkQuorum) checkQuorum(raft);
  }
  // The quorum check may have ended the leadership.
  if (raft.state === StateType.Leader && ++raft.heartbeatElapsed >= raft.heartbeatTimeout) {
    raft.heartbeatElapsed = 0;
    broadcastHeartbeat(raft);
  }
}

/** Asks for pre-votes before the election timeout has ended. If that fails, the timeout still ends when it would have. */
export function campaignEarly(raft: Raft): void {
  if (raft.preVote && raft.lead === NONE && mayCampaign(raft)) campaign(raft);
}

function mayCampaign(raft: Raft): boolean {
  return promotable(raft) && !defersToOthers(raft);
}

function defersToOthers({
  avoidsLeadership,
  leaderlessTicks,
  randomizedElectionTimeout,
  electionTimeout,
}: Raft): boolean {
  return (
    avoidsLeadership() && leaderlessTicks < randomizedElectionTimeout + AVOIDING_TIMEOUTS * electionTimeout
  );
}
