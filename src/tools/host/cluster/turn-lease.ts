/**
 * The lease whose holder may stop or add a member: "cairn" in ASCII. It has no key, and is no part of anybody's data.
 * Every release must use the same id.
 */
export const TURN_LEASE = 0x63_61_69_72_6en;
