// Finds one field of a protobuf message without decoding the message.
import { EMPTY } from "../base/bytes.ts";
import { Reader } from "./reader.ts";

/** Bounds the work. Encoders write the fields in the order of their numbers. */
const FIELDS_MAX = 10;
const LENGTH_DELIMITED = 2;

/**
 * Returns the bytes of the first field whose number is in `numbers`. The result is empty if none of the first few
 * fields matches. Throws a DecodeError.
 */
export function firstField(message: Uint8Array, numbers: readonly number[]): Uint8Array {
  const reader = new Reader(message, 0, message.length);
  for (let i = 0; i < FIELDS_MAX && reader.at < reader.end; i++) {
    const tag = reader.tag();
    if ((tag & 7) === LENGTH_DELIMITED && numbers.includes(tag >>> 3)) return reader.bytesField();
    reader.skip(tag);
  }
  return EMPTY;
}
