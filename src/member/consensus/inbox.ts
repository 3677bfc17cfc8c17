// Decides which messages and delivery reports from the network reach raft. It never blocks or queues: a message that this
// member cannot take is dropped, and raft sends it again.
import type { MemberId } from "../../base/brand.ts";
import type { OnLimit } from "../../base/limits.ts";
import { isLocalMessage, type Message, MessageType } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import { payloadsSize } from "../../core/raft/sizes.ts";
import type { ElectionTimer } from "./elections.ts";
import type { MemoryPressure } from "./engine.ts";
import type { HistoryGuard } from "./history-guard.ts";

/**
 * The maximum size of MsgApp and MsgProp entries received since the last fsync. Further messages are dropped, which
 * raft tolerates.
 */
const RECEIVED_BYTES_MAX = 64 << 20;

type Parts = {
  readonly node: RawNode;
  readonly history: HistoryGuard;
  readonly electionTimer: ElectionTimer;
  readonly memory: MemoryPressure;
  /** See MemoryLimits. It lowers RECEIVED_BYTES_MAX. */
  readonly entryBytesMax: () => number;
  readonly onLimit: OnLimit;
  readonly step: (message: Message) => void;
  /** Called when raft may have new work. */
  readonly wake: () => void;
};

export class Inbox {
  readonly #parts: Parts;
  #receivedBytes = 0;
  #isClosed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Call after an fsync, and whenever nothing waits for one. */
  flushed(): void {
    this.#receivedBytes = 0;
  }

  receive(message: Message): void {
    const { history, electionTimer, memory, step, wake } = this.#parts;
    if (this.#isClosed || isLocalMessage(message.type)) return;
    if (!history.admits(message) || !electionTimer.admits(message)) return;
    if (!(memory.isOutOfMemory && this.#declines(message)) && this.#fits(message)) step(message);
    wake();
  }

  #declines({ type, from, term }: Message): boolean {
    const { memory, node } = this.#parts;
    if (type !== MessageType.MsgTimeoutNow) return type === MessageType.MsgApp && memory.isCutOff;
    // The leader takes no proposals during its transfer, so it must not be left waiting.
    const to = memory.alternativeSuccessor(from);
    if (to !== undefined && term === node.term) node.transferLeader(to);
    return true;
  }

  #fits({ type, entries }: Message): boolean {
    if (entries.length === 0 || type === MessageType.MsgReadIndexResp) return true;
    const total = this.#receivedBytes + payloadsSize(entries);
    const fits =
      this.#receivedBytes === 0 || total <= Math.min(RECEIVED_BYTES_MAX, this.#parts.entryBytesMax());
    if (fits) this.#receivedBytes = total;
    else this.#parts.onLimit("peer-entries");
    return fits;
  }

  reportConnected(id: MemberId): void {
    this.#parts.history.forget(id);
    this.#parts.electionTimer.connected(id);
  }

  reportExited(id: MemberId): void {
    this.#report(() => this.#parts.electionTimer.exited(id));
  }

  reportUnreachable(id: MemberId): void {
    this.#parts.history.forget(id);
    this.#report((node) => node.reportUnreachable(id));
  }

  reportSnapshot(id: MemberId, failed: boolean, sentIndex?: number): void {
    this.#report((node) => node.reportSnapshot(id, failed, sentIndex));
  }

  #report(tell: (node: RawNode) => void): void {
    if (this.#isClosed) return;
    tell(this.#parts.node);
    this.#parts.wake();
  }
}
