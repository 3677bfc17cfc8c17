// Keeps an etcd leader from flooding a follower whose disk is slow. Until its probe is acknowledged, etcd sends the
// whole backlog again, up to 1 MiB, for each heartbeat response (stepLeader in raft.go, v3.7.0). So while etcd probes,
// heartbeat responses wait for the disk as the acknowledgement does. At other times they must not wait, because they
// confirm reads and the leader's quorum.
import { type Message, MessageType } from "../../core/raft/message.ts";

const { MsgApp, MsgAppResp, MsgHeartbeat, MsgHeartbeatResp, MsgSnap } = MessageType;

export class RepeatedProbes {
  #term = 0;
  /** A Cairn leader limits its probes itself. Its first messages carry a log summary. */
  #isLedByCairn = false;
  /** The index of the newest MsgApp with entries. */
  #index = -1;
  #isProbed = false;
  #held: Message | undefined;

  /** A leader probes at the start of its term, after a snapshot, and after a lost message, which shows as a repetition. */
  received({ type, term, index, entries, logSummary }: Message): void {
    if ((type !== MsgApp && type !== MsgHeartbeat && type !== MsgSnap) || term < this.#term) return;
    if (term > this.#term) {
      this.#term = term;
      this.#isLedByCairn = false;
      this.#isProbed = true;
    }
    if (logSummary.length > 0) this.#isLedByCairn = true;
    if (type === MsgSnap) this.#isProbed = true;
    if (entries.length === 0) return;
    if (index === this.#index) this.#isProbed = true;
    this.#index = index;
  }

  /**
   * Call for outgoing messages while the disk is busy. Returns true if the message must not be sent now. Only the newest
   * response is kept, because it also confirms the reads of the earlier ones. If no MsgAppResp follows, the response to
   * the first heartbeat after the write takes its place.
   */
  holds(message: Message): boolean {
    if (message.type !== MsgHeartbeatResp || !this.#isProbed || this.#isLedByCairn) return false;
    this.#held = message;
    return true;
  }

  /** Call for each response that has waited for the disk. Returns the heartbeat response to send after it, if any. */
  releasedBy({ type, term, index, reject }: Message): Message | undefined {
    // A MsgAppResp without an index only responds to a message of an earlier term.
    if (type !== MsgAppResp || term !== this.#term || index === 0) return undefined;
    const held = this.#held;
    this.#held = undefined;
    this.#isProbed = reject;
    return held;
  }
}
