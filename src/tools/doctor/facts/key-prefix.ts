// Groups keys as a member does, and those that are in no directory by their leading letters.
import { prefixLength as directoryLength } from "../../../base/key-prefix.ts";

/** Length in bytes of the key's group prefix. At least 1. */
export function prefixLength(key: Uint8Array): number {
  const digit = key.findIndex((byte) => byte >= 0x30 && byte <= 0x39);
  return directoryLength(key) || Math.max(1, digit < 0 ? key.length : digit);
}
