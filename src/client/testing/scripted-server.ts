// gRPC servers in memory whose every response the test chooses, and a clock that only the test advances.
import { Duplex } from "node:stream";
import { setImmediate as turn } from "node:timers/promises";
import { FrameReader } from "../../node/http2/frame-reader.ts";
import { HpackDecoder } from "../../node/http2/hpack-decoder.ts";
import { Flag, FRAME_BYTES, FrameType, PREFACE } from "../../node/http2/protocol.ts";
import { TimerQueue } from "../../testkit/timer-queue.ts";
import { createResponseHeader } from "../../wire/generated/etcdserverpb.ts";
import type { ClientClock } from "../clock.ts";

export type Status = { readonly code: number; readonly message: string };
export const headerAt = (revision: number) => ({ ...createResponseHeader(), revision });

/** One call as its server sees it. `at` is the time at which it began. */
export type Served = {
  readonly endpoint: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly at: number;
  readonly messages: Uint8Array[];
  isReset: boolean;
  send(message: Uint8Array): void;
  /** Ends the call with a last message, or with a status. */
  end(result: Uint8Array | Status): void;
};

export class ScriptedServer {
  readonly calls: Served[] = [];
  readonly dials: { endpoint: string; at: number; wire: Duplex | undefined }[] = [];
  /** The endpoints that refuse connections. */
  readonly down = new Set<string>();
  readonly timers = new TimerQueue();
  /** Is called with each message of a client, which must fit in one frame. */
  handle: (call: Served, message: Uint8Array) => void = () => {};
  now = 0;
  readonly clock: ClientClock = {
    now: () => this.now,
    after: (millis, callback) => this.timers.add(this.now + Math.max(0, millis), callback),
  };
  /** For a client of these servers. */
  readonly options = { endpoints: ["a:1"], clock: this.clock, dial: (text: string) => this.#dial(text) };

  async pass(millis = 0): Promise<void> {
    const end = this.now + millis;
    for (await turn(); this.timers.nextDue <= end; await turn()) {
      this.now = this.timers.nextDue;
      this.timers.fire(this.now);
    }
    this.now = end;
  }

  /** Advances time by `millis`, and returns the result of `work`, the message of its error, or "pending". */
  async outcome(work: Promise<unknown>, millis = 0): Promise<unknown> {
    const settled = work.catch((error: Error) => error.message);
    await this.pass(millis);
    return await Promise.race([settled, turn("pending")]);
  }

  #dial(endpoint: string): Duplex {
    const wire = this.down.has(endpoint) ? undefined : this.#accept(endpoint);
    this.dials.push({ endpoint, at: this.now, wire });
    if (wire === undefined) throw Object.assign(new Error("down"), { code: "ECONNREFUSED" });
    return wire;
  }

  #accept(endpoint: string): Duplex {
    const [hpack, streams] = [new HpackDecoder(), new Map<number, Served>()];
    const frame = (type: number, _: number, id: number, buffer: Buffer, start: number, end: number) => {
      if (type === FrameType.Headers) {
        const fields = hpack.decode(buffer, start, end, FRAME_BYTES)!;
        const headers = Object.fromEntries(fields.map(({ name, value }) => [name, value]));
        const call = { endpoint, headers, method: headers[":path"]!.split("/")[2]!, at: this.now };
        streams.set(id, { ...call, messages: [], isReset: false, ...responder(wire, id) });
        this.calls.push(streams.get(id)!);
      }
      const call = streams.get(id)!;
      if (type === FrameType.RstStream) call.isReset = true;
      if (type === FrameType.Data && end > start) {
        const message = new Uint8Array(buffer.subarray(start + 5, end));
        call.messages.push(message);
        queueMicrotask(() => this.handle(call, message));
      }
      return true;
    };
    const reader = new FrameReader({ frame, frameTooLong: () => void wire.destroy() }, false);
    const write = (chunk: Buffer, _: string, done: () => void): void => {
      reader.read(chunk.subarray(chunk.indexOf(PREFACE) === 0 ? PREFACE.length : 0));
      done();
    };
    const wire: Duplex = new Duplex({ read() {}, write });
    wire.push(frameOf(FrameType.Settings, 0, 0, Buffer.of()));
    return wire;
  }
}

function frameOf(type: number, flags: number, id: number, payload: Buffer): Buffer {
  const { length } = payload;
  return Buffer.concat([Buffer.of(0, length >> 8, length, type, flags, 0, 0, id >> 8, id), payload]);
}

function responder(wire: Duplex, id: number): Pick<Served, "send" | "end"> {
  const field = (...texts: string[]) => [0, ...texts.flatMap((text) => [text.length, ...Buffer.from(text)])];
  const send = (message: Uint8Array): void => {
    const bytes = Buffer.concat([Buffer.alloc(5), message]);
    bytes.writeUInt32BE(message.length, 1);
    for (let at = 0; at < bytes.length; at += FRAME_BYTES)
      wire.push(frameOf(FrameType.Data, 0, id, bytes.subarray(at, at + FRAME_BYTES)));
  };
  const end = (result: Uint8Array | Status): void => {
    if (result instanceof Uint8Array) send(result);
    const { code, message } = result instanceof Uint8Array ? { code: 0, message: "" } : result;
    const block = Buffer.of(...field("grpc-status", `${code}`), ...field("grpc-message", message));
    wire.push(frameOf(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, id, block));
  };
  return { send, end };
}
