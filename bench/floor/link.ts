// The messages of the floor (decision 233): a header of twelve bytes, and padding up to the size of the real message.
import type { TLSSocket } from "node:tls";

export const Kind = {
  Hello: 0,
  Write: 1,
  Get: 2,
  Response: 3,
  Event: 4,
  Append: 5,
  Appended: 6,
  Commit: 7,
  Heartbeat: 8,
  HeartbeatResponse: 9,
  ReadIndex: 10,
  ReadIndexResponse: 11,
  Revision: 12,
  Progress: 13,
} as const;

/** The resources of interop/go/dayload. Each member serves one of the three watchers of a watched resource. */
export const RESOURCES = [
  { valueBytes: 500, watched: true },
  { valueBytes: 5000, watched: true },
  { valueBytes: 700, watched: false },
] as const;
/** The `resource` of a Hello that comes from a member. */
export const PEER = 255;
export const MEMBER_COUNT = 3;
/** About the size of a Raft message without entries, and of a gRPC response without keys. */
export const SMALL_BYTES = 60;
/** About what keys, revisions and headers add to a value. */
export const ENVELOPE_BYTES = 200;

export interface Message {
  readonly kind: number;
  readonly resource: number;
  /** The member that the client called. */
  readonly origin: number;
  /** The number of the request. Periodic heartbeats have 0. */
  readonly id: number;
}

const HEADER_BYTES = 12;

/** Sends and receives messages. What one callback sends on a link takes one write. */
export class Link {
  static readonly #unflushed: Link[] = [];
  readonly #socket: TLSSocket;
  #waiting: Buffer[] = [];

  constructor(socket: TLSSocket, receive: (message: Message, link: Link) => void, afterRead = Link.flush) {
    this.#socket = socket;
    socket.setNoDelay(true);
    let rest: Buffer | undefined;
    socket.on("data", (chunk: Buffer) => {
      const bytes = rest === undefined ? chunk : Buffer.concat([rest, chunk]);
      let at = 0;
      while (bytes.length - at >= HEADER_BYTES && bytes.length - at >= bytes.readUInt32LE(at)) {
        const id = bytes.readUInt32LE(at + 8);
        receive({ kind: bytes[at + 4]!, resource: bytes[at + 5]!, origin: bytes[at + 6]!, id }, this);
        at += bytes.readUInt32LE(at);
      }
      rest = at === bytes.length ? undefined : bytes.subarray(at);
      afterRead();
    });
  }

  send(kind: number, { resource, origin, id }: Omit<Message, "kind">, size = SMALL_BYTES): void {
    const bytes = Buffer.allocUnsafe(size);
    bytes.writeUInt32LE(size, 0);
    bytes[4] = kind;
    bytes[5] = resource;
    bytes[6] = origin;
    bytes.writeUInt32LE(id, 8);
    if (this.#waiting.push(bytes) === 1) Link.#unflushed.push(this);
  }

  static flush(): void {
    for (const link of Link.#unflushed) {
      link.#socket.write(link.#waiting.length === 1 ? link.#waiting[0]! : Buffer.concat(link.#waiting));
      link.#waiting = [];
    }
    Link.#unflushed.length = 0;
  }
}

/** The size of a write as a request, as a Raft entry and in the log. */
export function writeBytes(resource: number): number {
  return RESOURCES[resource]!.valueBytes + ENVELOPE_BYTES;
}
