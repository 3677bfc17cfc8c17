// The leases with which commands take turns. They have no keys, and are no part of anybody's data.
import { crc32 } from "node:zlib";

/** Its holder may stop or add a member. It is "cairn" in ASCII, and every release must use the same id. */
export const TURN_LEASE = 0x63_61_69_72_6en;

/** The subcommands of `cairn member` that take that lease. */
export const TAKES_TURNS: readonly string[] = ["join", "remove", "restart", "set-address", "stop", "switch"];

const NAME_BITS = 24n;

/** A lease cannot store a text. So the holder has a second one, whose id follows from its command and its member. */
export function nameLease(verb: string, peerUrls: readonly string[]): bigint {
  return (
    (TURN_LEASE << NAME_BITS) |
    BigInt.asUintN(Number(NAME_BITS), BigInt(crc32(`${verb} ${peerUrls.toSorted()}`)))
  );
}

export function isTurnLease(id: bigint): boolean {
  return id === TURN_LEASE || id >> NAME_BITS === TURN_LEASE;
}
