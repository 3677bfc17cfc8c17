// A minimal HTTP/2 and gRPC client connection for load tests. It builds frames by hand, writes once per turn, and
// parses replies only as far as necessary, so that the client takes little CPU from the server on the same host. It
// respects the server's flow control, and counts a call without a message as failed.
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";

export interface Target {
  readonly host: string;
  readonly port: number;
  readonly tls?: { readonly ca: Buffer; readonly cert: Buffer; readonly key: Buffer };
  /** Lets accepted calls continue after a GOAWAY, as real clients do. By default they fail. */
  readonly drains?: boolean;
}

/** Callbacks of a call. A unary call gets at most one message and then its end; a stream gets many. */
export interface Call {
  /** The body of one gRPC message: a view that is valid only during the callback. */
  onMessage(body: Buffer): void;
  onEnd(failure: string | undefined): void;
}

interface OpenCall {
  readonly call: Call;
  readonly wantsBody: boolean;
  messages: number;
  /** Bytes of an incomplete message. */
  parts: Buffer[];
  partBytes: number;
  /** Remaining bytes of the current message when its body is not wanted. */
  skip: number;
  /** Received bytes that have not yet been returned to the stream's flow-control window. */
  uncredited: number;
}

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
const noBytes = Buffer.alloc(0);
const frameHead = 9;
const maxFrame = 16_384;
const windowMax = 0x7fffffff;
const [typeData, typeHeaders, typeReset, typeSettings, typePing, typeGoaway, typeWindow] = [
  0, 1, 3, 4, 6, 7, 8,
];
const [flagEndStream, flagEndHeaders, flagAck] = [1, 4, 1];
const firstDynamicIndex = 62;
/** The size of one read, and the number of received bytes after which the server gets new window credit. */
const inboxBytes = 256 * 1024;
const windowStep = 64 * 1024 * 1024;

/** Plain connections always read into the same buffer. An incomplete frame is moved to its beginning. */
class Inbox {
  /** Handles the complete frames up to `end`, and returns the number of bytes consumed. */
  take = (_bytes: Buffer, _end: number): number => 0;
  readonly #bytes = Buffer.allocUnsafeSlow(inboxBytes);
  #used = 0;
  readonly onread = {
    buffer: (): Buffer => this.#bytes.subarray(this.#used),
    callback: (count: number): boolean => {
      const end = this.#used + count;
      const taken = this.take(this.#bytes, end);
      this.#bytes.copyWithin(0, taken, end);
      this.#used = end - taken;
      return true;
    },
  };
}

export class Connection {
  readonly #socket: Socket;
  readonly #authority: string;
  readonly #secure: boolean;
  readonly #drains: boolean;
  readonly #calls = new Map<number, OpenCall>();
  readonly #headerOrder = new Map<string, number>();
  readonly #headerBlocks = new Map<string, Buffer>();
  #out: Buffer[] = [];
  #flushing = false;
  #carry: Buffer | undefined;
  #nextStream = 1;
  #sendWindow = 65_535;
  #waiting: { stream: number; data: Buffer; end: boolean }[] = [];
  #received = 0;
  #uncredited = 0;
  #failure: string | undefined;

  private constructor(socket: Socket, target: Target, inbox: Inbox) {
    this.#socket = socket;
    this.#authority = `${target.host}:${target.port}`;
    this.#secure = target.tls !== undefined;
    this.#drains = target.drains === true;
    socket.setNoDelay(true);
    inbox.take = (bytes, end) => this.#frames(bytes, end);
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("error", (error) => this.#fail(error.message));
    socket.on("close", () => this.#fail("connection closed"));
    // SETTINGS: no push, and unlimited stream windows; then an unlimited connection window.
    const settings = Buffer.alloc(12);
    settings.writeUInt16BE(2, 0);
    settings.writeUInt16BE(4, 6);
    settings.writeUInt32BE(windowMax, 8);
    this.#push(preface, frame(typeSettings, 0, 0, settings), windowUpdate(windowMax - 65_535));
  }

  static open(target: Target): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const { host, port, tls } = target;
      const inbox = new Inbox();
      const socket =
        tls === undefined
          ? connectTcp({ port, host, onread: inbox.onread })
          : connectTls({ host, port, ...tls, ALPNProtocols: ["h2"] });
      socket.once("error", reject);
      socket.once(tls === undefined ? "connect" : "secureConnect", () => {
        socket.removeListener("error", reject);
        resolve(new Connection(socket, target, inbox));
      });
    });
  }

  /** Bytes received since the connection was opened. */
  get received(): number {
    return this.#received;
  }

  get failure(): string | undefined {
    return this.#failure;
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Makes a unary call. The message is copied before this returns, so its buffer can be reused. */
  unary(path: string, body: Buffer, call: Call, wantsBody = false): void {
    const stream = this.#open(path, call, wantsBody);
    this.#data(stream, body, true);
  }

  /** Opens a stream that stays open for sending; the returned function sends one message. */
  stream(path: string, call: Call, wantsBody = true): (body: Buffer) => void {
    const stream = this.#open(path, call, wantsBody);
    return (body) => this.#data(stream, body, false);
  }

  #open(path: string, call: Call, wantsBody: boolean): number {
    const stream = this.#nextStream;
    this.#nextStream += 2;
    if (this.#failure !== undefined) {
      const failure = this.#failure;
      setImmediate(() => call.onEnd(failure));
      return stream;
    }
    this.#calls.set(stream, {
      call,
      wantsBody,
      messages: 0,
      parts: [],
      partBytes: 0,
      skip: 0,
      uncredited: 0,
    });
    this.#push(frame(typeHeaders, flagEndHeaders, stream, this.#headers(path)));
    return stream;
  }

  #data(stream: number, body: Buffer, end: boolean): void {
    const data = Buffer.allocUnsafe(5 + body.length);
    data[0] = 0;
    data.writeUInt32BE(body.length, 1);
    body.copy(data, 5);
    this.#waiting.push({ stream, data, end });
    this.#sendWaiting();
  }

  #sendWaiting(): void {
    while (this.#waiting.length > 0) {
      const first = this.#waiting[0]!;
      const size = Math.min(first.data.length, maxFrame, this.#sendWindow);
      if (size === 0) return;
      const last = size === first.data.length;
      this.#sendWindow -= size;
      const head = frame(typeData, last && first.end ? flagEndStream : 0, first.stream, noBytes);
      head.writeUIntBE(size, 0, 3);
      this.#push(head, first.data.subarray(0, size));
      if (last) this.#waiting.shift();
      else first.data = first.data.subarray(size);
    }
  }

  /**
   * The header block of a request. Like real clients, it refers to repeated fields by their index in the
   * dynamic table.
   */
  #headers(path: string): Buffer {
    const known = this.#headerBlocks.get(path);
    if (known !== undefined) return known;
    const before = this.#headerOrder.size;
    const fields = [
      this.#header(":path", path),
      this.#header(":authority", this.#authority),
      this.#header("content-type", "application/grpc"),
      this.#header("te", "trailers"),
    ];
    const block = Buffer.concat([Buffer.from([0x83, this.#secure ? 0x87 : 0x86]), ...fields]);
    if (this.#headerOrder.size === before) this.#headerBlocks.set(path, block);
    else this.#headerBlocks.clear();
    return block;
  }

  #header(name: string, value: string): Buffer {
    const key = `${name}\n${value}`;
    const order = this.#headerOrder.get(key);
    if (order !== undefined)
      return Buffer.from([0x80 | (firstDynamicIndex + this.#headerOrder.size - 1 - order)]);
    this.#headerOrder.set(key, this.#headerOrder.size);
    return Buffer.concat([Buffer.from([0x40]), headerText(name), headerText(value)]);
  }

  #push(...buffers: Buffer[]): void {
    this.#out.push(...buffers);
    if (this.#flushing) return;
    this.#flushing = true;
    setImmediate(() => this.#flush());
  }

  #flush(): void {
    this.#flushing = false;
    const out = this.#out;
    this.#out = [];
    if (this.#socket.destroyed) return;
    // Small buffers are cheaper to concatenate than to write one by one.
    const pieces = out.some(({ length }) => length === maxFrame) ? out : [Buffer.concat(out)];
    this.#socket.cork();
    for (const piece of pieces) this.#socket.write(piece);
    this.#socket.uncork();
  }

  /** Reads from TLS, which allocates its own buffers. */
  #read(chunk: Buffer): void {
    const buffer = this.#carry === undefined ? chunk : Buffer.concat([this.#carry, chunk]);
    const taken = this.#frames(buffer, buffer.length);
    this.#carry = taken === buffer.length ? undefined : Buffer.from(buffer.subarray(taken));
  }

  #frames(buffer: Buffer, available: number): number {
    let at = 0;
    while (available - at >= frameHead) {
      const length = buffer.readUIntBE(at, 3);
      const end = at + frameHead + length;
      if (end > available) break;
      if (buffer[at + 3] === typeData) this.#uncredited += length;
      this.#frame(
        buffer[at + 3]!,
        buffer[at + 4]!,
        buffer.readUInt32BE(at + 5) & 0x7fffffff,
        buffer,
        at + frameHead,
        end,
      );
      at = end;
    }
    this.#received += at;
    if (this.#uncredited >= windowStep) {
      this.#push(windowUpdate(this.#uncredited));
      this.#uncredited = 0;
    }
    return at;
  }

  #frame(type: number, flags: number, stream: number, buffer: Buffer, from: number, to: number): void {
    switch (type) {
      case typeData:
        this.#message(stream, buffer, from, to);
        if ((flags & flagEndStream) !== 0) this.#end(stream, undefined);
        return;
      case typeHeaders:
        if ((flags & flagEndStream) !== 0) this.#end(stream, buffer.toString("latin1", from, to));
        return;
      case typeReset:
        this.#end(stream, `stream reset with code ${buffer.readUInt32BE(from)}`);
        return;
      case typeSettings:
        if ((flags & flagAck) === 0) this.#push(frame(typeSettings, flagAck, 0, Buffer.alloc(0)));
        return;
      case typePing:
        if ((flags & flagAck) === 0)
          this.#push(frame(typePing, flagAck, 0, Buffer.from(buffer.subarray(from, to))));
        return;
      case typeGoaway:
        this.#fail(
          `GOAWAY ${buffer.readUInt32BE(from + 4)} ${buffer.toString("latin1", from + 8, to)}`,
          this.#drains ? buffer.readUInt32BE(from) : 0,
        );
        return;
      case typeWindow:
        // Only the connection's flow-control window matters, because messages are smaller than a stream's initial
        // window.
        if (stream !== 0) return;
        this.#sendWindow += buffer.readUInt32BE(from);
        this.#sendWaiting();
        return;
    }
  }

  #message(stream: number, buffer: Buffer, from: number, to: number): void {
    const open = this.#calls.get(stream);
    if (open === undefined) return;
    open.uncredited += to - from;
    if (open.uncredited >= windowStep) {
      this.#push(windowUpdate(open.uncredited, stream));
      open.uncredited = 0;
    }
    let at = from;
    while (at < to) {
      if (open.skip > 0) {
        const taken = Math.min(open.skip, to - at);
        open.skip -= taken;
        at += taken;
        continue;
      }
      const available = to - at;
      if (open.partBytes === 0 && available >= 5) {
        const length = buffer.readUInt32BE(at + 1);
        if (!open.wantsBody) {
          open.messages++;
          open.skip = length;
          at += 5;
          continue;
        }
        if (available >= 5 + length) {
          open.messages++;
          open.call.onMessage(buffer.subarray(at + 5, at + 5 + length));
          at += 5 + length;
          continue;
        }
      }
      open.parts.push(Buffer.from(buffer.subarray(at, to)));
      open.partBytes += available;
      at = to;
      this.#completeParts(open);
    }
  }

  #completeParts(open: OpenCall): void {
    if (open.partBytes < 5) return;
    const head = open.parts[0]!.length >= 5 ? open.parts[0]! : Buffer.concat(open.parts);
    if (open.partBytes < 5 + head.readUInt32BE(1)) return;
    let whole = Buffer.concat(open.parts);
    open.parts = [];
    open.partBytes = 0;
    while (whole.length >= 5 && whole.length >= 5 + whole.readUInt32BE(1)) {
      const end = 5 + whole.readUInt32BE(1);
      open.messages++;
      open.call.onMessage(whole.subarray(5, end));
      whole = whole.subarray(end);
    }
    if (whole.length === 0) return;
    open.parts = [whole];
    open.partBytes = whole.length;
  }

  #end(stream: number, trailers: string | undefined): void {
    const open = this.#calls.get(stream);
    if (open === undefined) return;
    this.#calls.delete(stream);
    open.call.onEnd(open.messages > 0 ? undefined : `no reply: ${JSON.stringify(trailers ?? "")}`);
  }

  /** Fails new calls, and the running calls after `lastKeptStream`. */
  #fail(why: string, lastKeptStream = 0): void {
    this.#failure ??= why;
    for (const [stream, { call }] of this.#calls) {
      if (stream <= lastKeptStream) continue;
      this.#calls.delete(stream);
      call.onEnd(why);
    }
  }
}

function frame(type: number, flags: number, stream: number, payload: Buffer): Buffer {
  const buffer = Buffer.allocUnsafe(frameHead + payload.length);
  buffer.writeUIntBE(payload.length, 0, 3);
  buffer[3] = type;
  buffer[4] = flags;
  buffer.writeUInt32BE(stream, 5);
  payload.copy(buffer, frameHead);
  return buffer;
}

function windowUpdate(bytes: number, stream = 0): Buffer {
  const increment = Buffer.alloc(4);
  increment.writeUInt32BE(bytes, 0);
  return frame(typeWindow, 0, stream, increment);
}

function headerText(text: string): Buffer {
  return Buffer.concat([Buffer.from([text.length]), Buffer.from(text, "latin1")]);
}
