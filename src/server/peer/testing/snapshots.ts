// Snapshot messages and bodies for the tests of transfers. A body's bytes depend on their position, so that a shifted,
// repeated or overwritten part shows.
import { type Message, MessageType, newSnapshot } from "../../../core/raft/message.ts";
import { confState } from "../../../core/raft/testing/lone-node.ts";
import type { SnapshotBody } from "../../../member/network/transport.ts";
import { SeededRandom } from "../../../sim/random.ts";
import { message, type TestMember } from "./test-member.ts";

export const CHUNK_BYTES: number = 64 << 10;
/** Its length is a prime, so that it does not repeat with any buffer. */
const PATTERN = new SeededRandom(1).bytes(8191);

export function bodyBytes(length: number): Buffer {
  return Buffer.alloc(length, PATTERN);
}

/** Reuses two chunk buffers, as SnapshotBody allows: a chunk is overwritten once two more have been requested. */
export class CountingBody implements SnapshotBody {
  bytesTotal: number | undefined;
  readonly isCopy: boolean;
  readonly whole: Buffer;
  requested = 0;
  closed = 0;
  /** Called before each chunk. */
  onChunk = (): void => {};

  constructor(bytes: number, isCopy = false) {
    this.bytesTotal = bytes;
    this.isCopy = isCopy;
    this.whole = bodyBytes(bytes);
  }

  async *chunks(): AsyncIterable<Uint8Array> {
    const buffers = [Buffer.alloc(CHUNK_BYTES), Buffer.alloc(CHUNK_BYTES)];
    for (let at = 0; at < this.whole.length; at += CHUNK_BYTES) {
      const buffer = buffers[this.requested++ % 2]!;
      this.onChunk();
      yield buffer.subarray(0, this.whole.copy(buffer, 0, at));
    }
  }

  close(): void {
    this.closed++;
  }
}

export function snapshotTo(from: TestMember, to: TestMember, fields: Partial<Message> = {}): Message {
  const snapshot = newSnapshot(9, 2, confState([1, 2]), Buffer.from("v2 store"));
  return message(MessageType.MsgSnap, from, to, { snapshot, ...fields });
}
