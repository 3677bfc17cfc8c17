// Collects the body of a request, splits it into JSON values and decodes them, in slices that yield to other work. As
// in etcd, the syntax of a whole value is checked before its fields are.
import { Code, type EtcdError, errors, etcdError, isEtcdError } from "../../base/errors.ts";
import { type Charge, type InputAccount, newCharge } from "../../base/input-account.ts";
import { GrowingBuffer } from "../../node/net/growing-buffer.ts";
import type { InputQueue } from "../../node/net/input-queue.ts";
import { messageTooLarge } from "../grpc/status.ts";
import { RequestReader } from "./request-json.ts";
import { ValueScanner } from "./value-scanner.ts";

/**
 * JSON bytes allowed per byte of the encoded request. Base64 adds a third; the rest is for field names and white space.
 */
const JSON_BYTES_PER_BYTE = 2;
/** Even the densest JSON of this size is decoded in a few milliseconds. */
const SLICE_BYTES = 16 << 10;

export type MessageLimits = {
  readonly account: InputAccount;
  readonly queue: Pick<InputQueue, "admits" | "add">;
  /** Limit of an encoded request. */
  readonly maxReceiveBytes: number;
};

export type MessageEvents = {
  /** Called when the body is dropped because the total of unfinished input exceeds the memory limit. */
  dropped(): void;
  /** Called when the input queue schedules this request; call `next` again. */
  proceed(): void;
};

type Result = Uint8Array | EtcdError | undefined;

export class RequestMessages {
  readonly #typeName: string;
  readonly #limits: MessageLimits;
  readonly #events: MessageEvents;
  readonly #charge: Charge;
  readonly #body = new GrowingBuffer();
  #scanner = new ValueScanner();
  /** The bytes of the current value that the scanner has seen. */
  #scanned = 0;
  /** Set once the current value is complete. */
  #reader: RequestReader | undefined;
  #isComplete = false;
  #turn: "none" | "queued" | "granted" = "none";

  constructor(typeName: string, limits: MessageLimits, events: MessageEvents) {
    this.#typeName = typeName;
    this.#limits = limits;
    this.#events = events;
    this.#charge = newCharge(() => {
      this.release();
      events.dropped();
    });
  }

  /** True if `next` has work left and is waiting in the input queue. */
  get isWaiting(): boolean {
    return this.#turn === "queued";
  }

  /** True if no further message will arrive. */
  get isExhausted(): boolean {
    return this.#isComplete && this.#body.length === 0;
  }

  /** Returns an error if the input exceeds a limit. */
  add(bytes: Buffer): EtcdError | undefined {
    if (this.#isComplete) return undefined;
    const { maxReceiveBytes } = this.#limits;
    const length = this.#body.length + bytes.length;
    if (length > JSON_BYTES_PER_BYTE * maxReceiveBytes) {
      this.release();
      return messageTooLarge(length, maxReceiveBytes);
    }
    this.#body.keep(bytes);
    return this.#chargeMemory();
  }

  /** Called at the end of the request body. */
  end(): void {
    this.#isComplete = true;
  }

  /** Frees the memory, and ignores further input. */
  release(): void {
    this.#isComplete = true;
    this.#consume(this.#body.length);
    this.#limits.account.set(this.#charge, 0);
  }

  /** Returns the next message, or undefined if it is incomplete or has to wait in the input queue. */
  next(): Result {
    while (this.#hasWork && this.#mayWork()) {
      const result = this.#reader === undefined ? this.#scan() : this.#decode(this.#reader);
      const refusal = this.#chargeMemory();
      if (refusal !== undefined || result !== undefined) return refusal ?? result;
    }
    return undefined;
  }

  get #hasWork(): boolean {
    const { length } = this.#body;
    return this.#scanned < length || this.#reader !== undefined || (this.#isComplete && length > 0);
  }

  #mayWork(): boolean {
    if (this.#turn === "queued") return false;
    const mayWork = this.#turn === "granted" || this.#limits.queue.admits();
    this.#turn = mayWork ? "none" : "queued";
    if (!mayWork) this.#limits.queue.add(this);
    return mayWork;
  }

  /** Called by the input queue. */
  proceed(): void {
    this.#turn = "granted";
    this.#events.proceed();
  }

  #scan(): Result {
    const scanner = this.#scanner;
    const bytes = this.#body.bytes.subarray(0, this.#scanned + SLICE_BYTES);
    const end = scanner.scan(bytes, this.#scanned);
    this.#scanned = end < 0 ? bytes.length : end;
    const isLast = this.#isComplete && this.#scanned === this.#body.length;
    if (scanner.isEmpty) this.#consume(this.#scanned);
    else if (scanner.error !== undefined) return this.#invalid(scanner.error);
    else if (end >= 0 || (isLast && scanner.finish()))
      this.#reader = new RequestReader(this.#typeName, bytes.subarray(0, this.#scanned));
    else if (isLast) return this.#invalid("unexpected EOF");
    return undefined;
  }

  #invalid(message: string): EtcdError {
    this.release();
    return etcdError(Code.InvalidArgument, message);
  }

  #decode(reader: RequestReader): Result {
    const { maxReceiveBytes } = this.#limits;
    const message = reader.read(SLICE_BYTES);
    if (message === undefined) return undefined;
    this.#consume(this.#scanned);
    if (isEtcdError(message) || message.length <= maxReceiveBytes) return message;
    return messageTooLarge(message.length, maxReceiveBytes);
  }

  #consume(bytes: number): void {
    if (bytes === 0) return;
    this.#body.take(bytes);
    this.#scanner = new ValueScanner();
    this.#scanned = 0;
    this.#reader = undefined;
  }

  #chargeMemory(): EtcdError | undefined {
    const bytes = this.#body.capacity + (this.#reader?.heldBytes ?? 0);
    if (this.#limits.account.set(this.#charge, bytes)) return undefined;
    this.release();
    return errors.tooManyRequests;
  }
}
