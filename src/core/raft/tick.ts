// Raft's logical clock, the only notion of time in raft. Followers and candidates count ticks towards an
// election; leaders count towards heartbeats, quorum checks and the end of a leadership transfer.
import { campaign, promotable } from "./election.ts";
import { type Raft, StateType } from "./raft.ts";
import { broadcastHeartbeat } from "./replication.ts";
import { abortLeaderTransfer } from "./role.ts";
import { checkQuorum } from "./step-leader/check-quorum.ts";

export function tick(raft: Raft): void {
  raft.log.retryDamaged();
  const leads = raft.state === StateType.Leader;
  const timeout = leads ? raft.electionTimeout : raft.randomizedElectionTimeout;
  if (++raft.electionElapsed >= timeout && (leads || promotable(raft))) {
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
