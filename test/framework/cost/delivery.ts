// Sends a script to a member over real sockets and counts the responses. It has no timeout: the caller decides when the
// member has finished, and then closes the connections.
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { HpackDecoder } from "../../../src/node/http2/hpack-decoder.ts";
import {
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  INITIAL_WINDOW_BYTES,
  PREFACE,
  Setting,
} from "../../../src/node/http2/protocol.ts";
import { frame } from "./framing.ts";
import { type Script, type Target, uint } from "./input.ts";

/** Large enough that the client's flow-control windows never block a response. */
const WINDOW_BYTES = 2 ** 30;
const HELLO =
  PREFACE +
  frame(FrameType.Settings, 0, 0, uint(2, Setting.InitialWindowSize) + uint(4, WINDOW_BYTES)) +
  frame(FrameType.WindowUpdate, 0, 0, uint(4, WINDOW_BYTES));
const OUTCOME_LETTERS_MAX = 70;

export class Delivery {
  readonly sentBytes: number;
  readonly #connections: Connection[];

  constructor(script: Script, target: Target) {
    const bytes = Buffer.from(script.bytes, "latin1");
    this.#connections = Array.from(
      { length: script.connections ?? 1 },
      () => new Connection(script, bytes, target),
    );
    this.sentBytes = bytes.length * this.#connections.length;
  }

  /** True if every connection is closed, or has sent everything and received the start of every response. */
  get isAnswered(): boolean {
    return this.#connections.every((connection) => connection.isAnswered);
  }

  /** A counter that changes whenever bytes are sent or received. */
  get progress(): number {
    return this.#connections.reduce((sum, { events }) => sum + events, 0);
  }

  /** The first status that the member sent, which shows how far the input got. */
  get outcome(): string {
    return (this.#connections[0]!.outcome ?? "no status")
      .slice(0, OUTCOME_LETTERS_MAX)
      .replace(/[^ -~]/g, ".");
  }

  close(): void {
    for (const { socket } of this.#connections) socket.destroy();
  }
}

class Connection {
  readonly socket: Socket;
  events = 0;
  outcome: string | undefined;
  readonly #script: Script;
  readonly #bytes: Buffer;
  #sent = 0;
  /** The number of payload bytes of the next frame that have already been sent. */
  #splitBytes = 0;
  #isWaiting: boolean;
  #responses = 0;
  #unparsed: Buffer = Buffer.alloc(0);
  readonly #headers = new HpackDecoder();
  readonly #answered = new Set<number>();
  /** The flow-control credit of the connection (key 0) and of each stream, excluding the initial window. */
  readonly #credit = new Map<number, number>();
  #streamWindow = INITIAL_WINDOW_BYTES;

  constructor(script: Script, bytes: Buffer, target: Target) {
    this.#script = script;
    this.#bytes = bytes;
    const address = { host: "127.0.0.1", port: target.ports[script.listener] };
    const greeting = script.http2 ? HELLO : script.greeting;
    this.#isWaiting = greeting !== undefined;
    this.socket = script.secure ? connectTls({ ...address, ...target.tls }) : connect(address);
    this.socket.setNoDelay(true);
    // A member may close the connection at any point.
    this.socket.on("error", () => {});
    this.socket.on("close", () => (this.outcome ??= "closed"));
    if (!script.unread) this.socket.on("data", (data: Buffer) => this.#receive(data));
    this.socket.once(script.secure ? "secureConnect" : "connect", () => {
      if (greeting === undefined) this.#send();
      else this.#write(Buffer.from(greeting, "latin1"));
    });
  }

  get isAnswered(): boolean {
    if (this.socket.destroyed) return true;
    const expected = this.#script.unread ? 0 : (this.#script.responses ?? 1);
    return (
      this.#sent === this.#bytes.length && this.socket.writableLength === 0 && this.#responses >= expected
    );
  }

  #write(bytes: Buffer, written?: () => void): void {
    this.socket.write(bytes, (error) => {
      this.events++;
      if (!error) written?.();
    });
  }

  #send(): void {
    const { drip, http2 } = this.#script;
    if (http2) this.#sendFrames();
    else if (drip)
      this.#sendUpTo(Math.min(this.#sent + 1, this.#bytes.length), () => setImmediate(() => this.#send()));
    else this.#sendUpTo(this.#bytes.length);
  }

  #sendUpTo(end: number, written?: () => void): void {
    if (end > this.#sent) this.#write(this.#bytes.subarray(this.#sent, end), written);
    this.#sent = end;
  }

  /** Sends as much as flow control allows. A frame is split if the member's window is too small for it. */
  #sendFrames(): void {
    const bytes = this.#bytes;
    let at = this.#sent;
    while (at < bytes.length) {
      const end = at + FRAME_HEADER_BYTES + bytes.readUIntBE(at, 3);
      if (bytes[at + 3] === FrameType.Data) {
        const [flags, stream] = [bytes[at + 4]!, bytes.readUInt32BE(at + 5)];
        const from = at + FRAME_HEADER_BYTES + this.#splitBytes;
        const length = Math.min(end - from, this.#windowOf(stream));
        const isRest = from + length === end;
        if (!isRest && (length <= 0 || flags & Flag.Padded)) break;
        this.#addCredit(0, -length);
        this.#addCredit(stream, -length);
        if (!isRest || this.#splitBytes > 0) {
          this.#sendUpTo(at);
          const part = frame(
            FrameType.Data,
            isRest ? flags : 0,
            stream,
            bytes.toString("latin1", from, from + length),
          );
          this.#write(Buffer.from(part, "latin1"));
          this.#splitBytes = isRest ? 0 : this.#splitBytes + length;
          if (!isRest) break;
          this.#sent = end;
        }
      }
      at = end;
    }
    this.#sendUpTo(at);
  }

  #windowOf(stream: number): number {
    const ofConnection = INITIAL_WINDOW_BYTES + (this.#credit.get(0) ?? 0);
    return Math.min(ofConnection, this.#streamWindow + (this.#credit.get(stream) ?? 0));
  }

  #addCredit(stream: number, bytes: number): void {
    this.#credit.set(stream, (this.#credit.get(stream) ?? 0) + bytes);
  }

  #receive(data: Buffer): void {
    this.events++;
    if (this.#script.http2) {
      this.#readFrames(data);
      if (!this.#isWaiting) this.#send();
      return;
    }
    const text = data.toString("latin1");
    // The body is more informative than the status line.
    if (text.startsWith("HTTP/1."))
      this.outcome ??= `${text.slice(9, 12)} ${text.split("\r\n\r\n", 2)[1] ?? ""}`;
    else this.outcome ??= `bytes ${data.toString("hex", 0, 7)}`;
    if (this.#isWaiting) {
      this.#isWaiting = false;
      this.#send();
    } else {
      this.#responses = Math.max(1, this.#responses + text.split("HTTP/1.1 ").length - 1);
    }
  }

  #readFrames(data: Buffer): void {
    let rest = this.#unparsed.length === 0 ? data : Buffer.concat([this.#unparsed, data]);
    while (rest.length >= FRAME_HEADER_BYTES) {
      const end = FRAME_HEADER_BYTES + rest.readUIntBE(0, 3);
      if (end > rest.length) break;
      this.#readFrame(rest[3]!, rest[4]!, rest.readUInt32BE(5), rest.subarray(FRAME_HEADER_BYTES, end));
      rest = rest.subarray(end);
    }
    this.#unparsed = rest;
  }

  #readFrame(type: number, flags: number, stream: number, payload: Buffer): void {
    const acknowledge = (content: string): void =>
      this.#write(Buffer.from(frame(type, Flag.Ack, 0, content), "latin1"));
    if (type === FrameType.WindowUpdate) this.#addCredit(stream, payload.readUInt32BE(0));
    if (type === FrameType.Ping && !(flags & Flag.Ack)) acknowledge(payload.toString("latin1"));
    if (type === FrameType.Goaway)
      this.outcome ??= `GOAWAY ${payload.readUInt32BE(4)} ${payload.toString("latin1", 8)}`;
    if (type === FrameType.RstStream) this.outcome ??= `RST_STREAM ${payload.readUInt32BE(0)}`;
    if (type === FrameType.Settings && !(flags & Flag.Ack)) {
      for (let at = 0; at < payload.length; at += 6)
        if (payload.readUInt16BE(at) === Setting.InitialWindowSize)
          this.#streamWindow = payload.readUInt32BE(at + 2);
      acknowledge("");
      this.#isWaiting = false;
    }
    if (type === FrameType.Headers && this.outcome === undefined) {
      const fields = this.#headers.decode(payload, 0, payload.length, 1 << 24) ?? [];
      const status = fields.filter(({ name }) => name === "grpc-status" || name === "grpc-message");
      if (status.length > 0) this.outcome = `grpc ${status.map(({ value }) => value).join(" ")}`;
    }
    if (type === FrameType.Headers || type === FrameType.RstStream)
      this.#responses = this.#answered.add(stream).size;
  }
}
