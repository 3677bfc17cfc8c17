// Limits the size of responses before they are built, using the row sizes in the index. A rejection affects only the
// caller: the entry is applied in the same way on every member.
import { APPLIED_SUFFIX, Code, type EtcdError, etcdError } from "../../base/errors.ts";
import { HeldMemory, PROMPT_RESPONSE_BYTES_MAX } from "../../base/held-memory.ts";

/** The maximum number of rows in a response. Building that many blocks other clients for a few hundred milliseconds. */
export const RESPONSE_ROWS_MAX = 131_072;
/** The memory of a row's message, without its key and value. A row is charged more if RESPONSE_ROWS_MAX needs that. */
const ROW_BYTES_MIN = 512;
/** Responses up to this size are always allowed, however much unread data other clients have. */
const SMALL_RESPONSE_BYTES_MAX = 2 << 20;

export class ResponseBudget {
  readonly memory: HeldMemory;
  #wanted = true;
  #bytes = 0;
  #heldBytes = 0;
  #refused: EtcdError | undefined;
  /** Called for each reply that is rejected because of its size. */
  onTooLarge: () => void = () => {};

  constructor(memory: HeldMemory = new HeldMemory()) {
    this.memory = memory;
  }

  /** Starts a new response. `wanted` is true if a client of this member is waiting for it. */
  begin(wanted: boolean): void {
    this.#wanted = wanted;
    this.#bytes = 0;
    this.#refused = undefined;
  }

  /** Whether rows should be read for this reply. */
  get isOpen(): boolean {
    return this.#wanted && this.#refused === undefined;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The error with which the response was rejected, if any. */
  get refused(): EtcdError | undefined {
    return this.#refused;
  }

  /**
   * Adds rows to the response size; call it before reading the rows. `bytes` is the total size of their keys and
   * values. Returns false if the response is too large, and for all later calls for that response.
   */
  admits(rows: number, bytes: number): boolean {
    if (!this.isOpen) return false;
    this.#bytes += this.#charge(rows, bytes);
    const most = this.#most;
    if (this.#bytes <= most) return true;
    const message = `grpc: trying to send message larger than max (${this.#bytes} vs. ${most})`;
    this.#refused = etcdError(Code.ResourceExhausted, message);
    this.onTooLarge();
    return false;
  }

  /** Takes back rows that were admitted, but could not be read. */
  refund(rows: number, bytes: number): void {
    this.#bytes -= this.#charge(rows, bytes);
  }

  /** Whether these rows must not be read yet, because they would make the response large while memory is short. */
  mustWait(rows: number, bytes: number): boolean {
    return !this.memory.hasRoom && this.#bytes + this.#charge(rows, bytes) > PROMPT_RESPONSE_BYTES_MAX;
  }

  /** Whether a new response with these rows would be admitted, and need not wait. */
  fitsNow(rows: number, bytes: number): boolean {
    return this.#charge(rows, bytes) <= (this.memory.hasRoom ? this.#most : PROMPT_RESPONSE_BYTES_MAX);
  }

  #charge(rows: number, bytes: number): number {
    const rowBytes = Math.max(ROW_BYTES_MIN, Math.ceil(this.memory.limits.replyBytesMax / RESPONSE_ROWS_MAX));
    return rows * rowBytes + bytes;
  }

  get #most(): number {
    return Math.max(SMALL_RESPONSE_BYTES_MAX, this.memory.limits.replyBytesMax - this.#heldBytes);
  }

  /** Whether `hold` would stay within the limit. */
  canHold(bytes: number): boolean {
    return this.#heldBytes + bytes <= this.memory.limits.replyBytesMax;
  }

  /** Charges a response that its client has not read yet, until `release` is called. */
  hold(bytes: number): void {
    this.#heldBytes += bytes;
  }

  release(bytes: number): void {
    this.#heldBytes -= bytes;
  }
}

/** Turns the refusal of a response into the error for a write that was applied nevertheless. */
export function afterApplied({ code, message }: EtcdError): EtcdError {
  return etcdError(code, `${message}${APPLIED_SUFFIX}`);
}
