// The cursor of all generated decoders. It never reads outside [start, end) of its bytes; invalid input
// throws a DecodeError. `bytes` fields are views of the input: copy them to keep them.

import { EMPTY } from "../base/bytes.ts";
import type { Pace, Steps } from "../base/pace.ts";
import { invalidWireFormat, tooDeep } from "./decode-error.ts";
import { signedBigint, signedNumber, unsignedBigint, unsignedNumber } from "./long.ts";
import { goStringFromBytes, utf8Decode } from "./utf8.ts";

/**
 * The maximum nesting depth of messages, as in protobuf-go. The log entry that will wrap a request counts as the first
 * level. etcd does not count that level, so it accepts a request that is one level too deep and then cannot read its
 * own log.
 */
export const MESSAGE_DEPTH_MAX = 10_000;
/** How deeply unknown groups may nest. protobuf-go counts them separately, at any message depth. */
export const GROUP_DEPTH_MAX = 10_001;
/** The highest field number that protobuf-go accepts inside an unknown group. */
const GROUP_FIELD_MAX = 0x7fff_ffff;
/** Stands for a tag of more than 32 bits. No message has this field. */
const UNKNOWN_FIELD_TAG = 0xffff_fff8;
/**
 * Up to this depth, messages of a recursive type are read recursively. Deeper messages are deferred and read later in a
 * loop, to save stack.
 */
const RECURSION_MAX = 32;

/** `readInSteps` reads this many fields at a time, and counts this many steps for each. */
const FIELDS_PER_SLICE = 128;
const FIELD_STEPS = 8;

/** A message whose reading was postponed to save stack. */
type Deferred = {
  readonly read: () => void;
  readonly at: number;
  readonly end: number;
  readonly depth: number;
};

/** Bigints of all one-byte varints, created once. Most watch ids are among them. */
const SMALL: readonly bigint[] = Array.from({ length: 0x80 }, (_, i) => BigInt(i));

export class Reader {
  readonly bytes: Uint8Array;
  readonly #buffer: ArrayBufferLike;
  readonly #offset: number;
  at: number;
  /** End of the message being read; changed by enter and leave. */
  end: number;
  readonly #isStrict: boolean;
  /** Starts at 2: the log entry and the request itself. */
  #depth = 2;
  #recursion = 0;
  #deferred: Deferred[] | undefined;
  #low = 0;
  #high = 0;

  /**
   * A strict reader accepts what protobuf-go does. Otherwise it also accepts what etcd 3.5 and 3.6 copy from a client
   * into their log and database: any depth, invalid UTF-8, and unknown fields with oversized varints or unmatched groups.
   */
  constructor(bytes: Uint8Array, start: number, end: number, isStrict = true) {
    if (!(start >= 0 && start <= end && end <= bytes.length)) invalidWireFormat();
    this.#isStrict = isStrict;
    this.bytes = bytes;
    this.#buffer = bytes.buffer;
    this.#offset = bytes.byteOffset;
    this.at = start;
    this.end = end;
  }

  /** Reads the next field's tag. Call only while at < end. */
  tag(): number {
    const byte = this.bytes[this.at]!;
    if (byte < 0x80) {
      this.at++;
      if (byte < 8) invalidWireFormat();
      return byte;
    }
    this.#long();
    const tag = this.#low >>> 0;
    if (this.#high !== 0 && !this.#isStrict) return UNKNOWN_FIELD_TAG + (tag & 7);
    if (this.#high !== 0 || tag < 8) invalidWireFormat();
    return tag;
  }

  /** Reads a varint into its halves: at most ten bytes, and no bit above 64. */
  #long(): void {
    const bytes = this.bytes;
    const end = this.end;
    let at = this.at;
    let low = 0;
    let high = 0;
    let byte = 0x80;
    for (let shift = 0; shift < 28 && byte >= 0x80; shift += 7) {
      if (at >= end) invalidWireFormat();
      byte = bytes[at++]!;
      low |= (byte & 0x7f) << shift;
    }
    if (byte >= 0x80) {
      if (at >= end) invalidWireFormat();
      byte = bytes[at++]!;
      low |= (byte & 0x7f) << 28;
      high = (byte & 0x7f) >> 4;
      for (let shift = 3; shift < 32 && byte >= 0x80; shift += 7) {
        if (at >= end) invalidWireFormat();
        byte = bytes[at++]!;
        if (shift === 31 && byte > (this.#isStrict ? 1 : 0x7f)) invalidWireFormat();
        high |= (byte & 0x7f) << shift;
      }
    }
    this.at = at;
    this.#low = low;
    this.#high = high;
  }

  /** Returns a one-byte varint, or -1 without consuming anything when it is longer. */
  #short(): number {
    if (this.at < this.end) {
      const byte = this.bytes[this.at]!;
      if (byte < 0x80) {
        this.at++;
        return byte;
      }
    }
    return -1;
  }

  int64Number(): number {
    const short = this.#short();
    if (short >= 0) return short;
    this.#long();
    return signedNumber(this.#low, this.#high);
  }

  uint64Number(): number {
    const short = this.#short();
    if (short >= 0) return short;
    this.#long();
    return unsignedNumber(this.#low, this.#high);
  }

  int64Bigint(): bigint {
    const short = this.#short();
    if (short >= 0) return SMALL[short]!;
    this.#long();
    return signedBigint(this.#low, this.#high);
  }

  uint64Bigint(): bigint {
    const short = this.#short();
    if (short >= 0) return SMALL[short]!;
    this.#long();
    return unsignedBigint(this.#low, this.#high);
  }

  uint32(): number {
    const short = this.#short();
    if (short >= 0) return short;
    this.#long();
    return this.#low >>> 0;
  }

  /** Unknown enum values are preserved. */
  enumeration(): number {
    const short = this.#short();
    if (short >= 0) return short;
    this.#long();
    return this.#low | 0;
  }

  bool(): boolean {
    const short = this.#short();
    if (short >= 0) return short !== 0;
    this.#long();
    return (this.#low | this.#high) !== 0;
  }

  #length(): number {
    let length = this.#short();
    if (length < 0) {
      this.#long();
      if (this.#high !== 0) invalidWireFormat();
      length = this.#low >>> 0;
    }
    if (length > this.end - this.at) invalidWireFormat();
    return length;
  }

  bytesField(): Uint8Array {
    const length = this.#length();
    if (length === 0) return EMPTY;
    const view = new Uint8Array(this.#buffer, this.#offset + this.at, length);
    this.at += length;
    return view;
  }

  string(): string {
    const length = this.#length();
    const start = this.at;
    this.at = start + length;
    if (length === 0) return "";
    return this.#isStrict
      ? utf8Decode(this.bytes, start, this.at)
      : goStringFromBytes(this.bytes.subarray(start, this.at));
  }

  /** Narrows the reader to the length-delimited field at the cursor. Pass the result to `leave`. */
  enter(): number {
    const length = this.#length();
    const outer = this.end;
    if (++this.#depth > MESSAGE_DEPTH_MAX && this.#isStrict) tooDeep();
    this.end = this.at + length;
    return outer;
  }

  leave(outer: number): void {
    this.end = outer;
    this.#depth--;
  }

  /**
   * Reads a message of a recursive type at the cursor into `message`. Deeply nested messages are deferred, so that
   * depth uses no stack. They are read in input order before the outermost call returns.
   */
  recurse<Message>(read: (reader: Reader, message: Message) => Message, message: Message): Message {
    if (this.#recursion === RECURSION_MAX) {
      this.#deferred ??= [];
      this.#deferred.push({
        read: () => void read(this, message),
        at: this.at,
        end: this.end,
        depth: this.#depth,
      });
      this.at = this.end;
      return message;
    }
    this.#recursion++;
    read(this, message);
    this.#recursion--;
    if (this.#recursion === 0 && this.#deferred !== undefined) this.#readDeferred(this.#deferred);
    return message;
  }

  /**
   * Reads the whole input as a message of a recursive type, a few fields per step. Reading in parts works because
   * protobuf merges the parts of a message. The input must not change between steps.
   */
  *readInSteps<Message>(
    read: (reader: Reader, message: Message) => Message,
    message: Message,
    pace: Pace,
  ): Steps<Message> {
    this.#deferred = [
      { read: () => void read(this, message), at: this.at, end: this.end, depth: this.#depth },
    ];
    this.#recursion = RECURSION_MAX;
    for (const next of this.#deferred) {
      this.#depth = next.depth;
      for (let from = next.at; from < next.end; from = this.end) {
        this.at = from;
        this.end = next.end;
        for (let i = 0; i < FIELDS_PER_SLICE && this.at < this.end; i++, pace.left -= FIELD_STEPS)
          this.skip(this.tag());
        this.end = this.at;
        this.at = from;
        next.read();
        if (pace.left <= 0) yield;
      }
    }
    return message;
  }

  #readDeferred(deferred: Deferred[]): void {
    const { at, end } = this;
    const depth = this.#depth;
    this.#recursion = 1;
    // Reading a message may append more messages to this list.
    for (let i = 0; i < deferred.length; i++) {
      const next = deferred[i]!;
      this.at = next.at;
      this.end = next.end;
      this.#depth = next.depth;
      next.read();
    }
    this.#deferred = undefined;
    this.#recursion = 0;
    this.at = at;
    this.end = end;
    this.#depth = depth;
  }

  /** Skips a field that is unknown or has an unexpected wire type. */
  skip(tag: number): void {
    switch (tag & 7) {
      case 0:
        this.#long();
        break;
      case 1:
        this.#advance(8);
        break;
      case 2:
        this.#advance(this.#length());
        break;
      case 3:
        this.#skipGroup(tag);
        break;
      case 5:
        this.#advance(4);
        break;
      default:
        invalidWireFormat();
    }
  }

  #advance(count: number): void {
    if (count > this.end - this.at) invalidWireFormat();
    this.at += count;
  }

  /** Skips a group without recursion: `open` holds the field numbers of the groups that have not ended. */
  #skipGroup(tag: number): void {
    const open = [tag >>> 3];
    while (open.length > 0) {
      if (this.at >= this.end) invalidWireFormat();
      this.#long();
      const type = this.#low & 7;
      const number = this.#high * 0x2000_0000 + (this.#low >>> 3);
      if ((number === 0 || number > GROUP_FIELD_MAX) && this.#isStrict) invalidWireFormat();
      if (type === 3) {
        if (open.length === GROUP_DEPTH_MAX && this.#isStrict) invalidWireFormat();
        open.push(number);
      } else if (type === 4) {
        if (open.pop() !== number && this.#isStrict) invalidWireFormat();
      } else this.skip(type);
    }
  }
}
