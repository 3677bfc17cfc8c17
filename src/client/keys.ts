// Converts keys, prefixes and ranges into the form of the API.

import { EMPTY } from "../base/bytes.ts";
import { prefixEnd, ZERO_BYTE } from "../base/key-range.ts";
import type { OptionNames } from "./arguments.ts";

/** A string stands for its UTF-8 bytes. */
export type Bytes = string | Uint8Array;

export function toBytes(value: Bytes): Uint8Array {
  if (typeof value === "string") return Buffer.from(value);
  if (ArrayBuffer.isView(value) && value.BYTES_PER_ELEMENT === 1) return value;
  const kind = value === null ? "null" : typeof value;
  throw new TypeError(
    `keys and values are strings or Uint8Arrays, not ${kind}: use String() or JSON.stringify()`,
  );
}

/**
 * Selects more than one key: up to `rangeEnd` (exclusive), all keys with the prefix, or all keys from this
 * one on.
 */
export type RangeOptions = {
  readonly rangeEnd?: Bytes;
  readonly prefix?: boolean;
  readonly fromKey?: boolean;
};

export const RANGE_OPTIONS: OptionNames<RangeOptions> = { rangeEnd: true, prefix: true, fromKey: true };

export function rangeOf(
  key: Bytes,
  options: RangeOptions | undefined,
): { key: Uint8Array; rangeEnd: Uint8Array } {
  const start = toBytes(key);
  if (options?.prefix === true) {
    // An empty prefix selects all keys.
    return start.length === 0
      ? { key: ZERO_BYTE, rangeEnd: ZERO_BYTE }
      : { key: start, rangeEnd: prefixEnd(start) };
  }
  if (options?.fromKey === true) return { key: start.length === 0 ? ZERO_BYTE : start, rangeEnd: ZERO_BYTE };
  return {
    key: start,
    rangeEnd: options?.rangeEnd === undefined ? EMPTY : toBytes(options.rangeEnd),
  };
}
