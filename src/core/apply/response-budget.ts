// Limits the size of responses before they are built, using the row sizes in the index. A rejection affects only the
// caller: the entry is applied in the same way on every member.
import { APPLIED_SUFFIX, Code, type EtcdError, etcdError } from "../../base/errors.ts";

/**
 * The limit for one response, and for all unread responses combined. It allows 128 values of the default maximum size.
 */
const RESPONSE_BYTES_MAX = 256 << 20;
/**
 * The bytes charged per row in addition to its key and value. A row's message takes only a few hundred bytes, but the
 * higher charge limits a response to 131,072 small rows. Building those blocks other clients for a few hundred
 * milliseconds.
 */
const ROW_BYTES = 2048;
/** The maximum number of rows in a response. */
export const RESPONSE_ROWS_MAX: number = RESPONSE_BYTES_MAX / ROW_BYTES;
/** Responses up to this size are always allowed, however much unread data other clients have. */
const SMALL_RESPONSE_BYTES_MAX = 2 << 20;

export class ResponseBudget {
  #wanted = true;
  #bytes = 0;
  #heldBytes = 0;
  #refused: EtcdError | undefined;
  /** Called for each reply that is rejected because of its size. */
  onTooLarge: () => void = () => {};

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
    this.#bytes += rows * ROW_BYTES + bytes;
    const most = Math.max(SMALL_RESPONSE_BYTES_MAX, RESPONSE_BYTES_MAX - this.#heldBytes);
    if (this.#bytes <= most) return true;
    const message = `grpc: trying to send message larger than max (${this.#bytes} vs. ${most})`;
    this.#refused = etcdError(Code.ResourceExhausted, message);
    this.onTooLarge();
    return false;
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
