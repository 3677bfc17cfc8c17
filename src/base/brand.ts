// Branded primitives, so that a revision cannot be passed where an index is expected. Quantities that the server counts
// are numbers, and their constructors assert that the value is a count. 64-bit ids chosen elsewhere are bigints, and
// their constructors truncate to 64 bits.
import { assert } from "./assert.ts";

export type Brand<T, Name extends string> = T & { readonly __brand: Name };

/** Identifies one atomic change of the key space. The first write to an empty store creates revision 2. */
export type Revision = Brand<number, "Revision">;
/** A position in the raft log, starting at 1. */
export type Index = Brand<number, "Index">;
/** A raft term, starting at 0. */
export type Term = Brand<number, "Term">;

/** Chosen by a client or by the server. Negative values are legal: a client may use any int64. */
export type LeaseId = Brand<bigint, "LeaseId">;
/** Unsigned 64 bits: first eight bytes of a SHA-1, see etcd's membership package. */
export type MemberId = Brand<bigint, "MemberId">;
/** Unsigned 64 bits. */
export type ClusterId = Brand<bigint, "ClusterId">;
/** Unsigned 64 bits: 2 bytes of member id, 5 bytes of milliseconds, 1 byte of counter. */
export type RequestId = Brand<bigint, "RequestId">;

/**
 * The data of a log entry that holds a request. Nothing else may be proposed: an etcd leader takes an empty entry for the
 * start of its term, and restarts the TTL of every lease (applyEntryNormal in server.go, v3.5 to v3.7).
 */
export type EncodedRequest = Brand<Uint8Array, "EncodedRequest">;

function count(n: number, what: string): number {
  assert(Number.isSafeInteger(n), `${what} is a safe integer`);
  assert(n >= 0, `${what} is not negative`);
  return n;
}

export function revision(n: number): Revision {
  return count(n, "revision") as Revision;
}

export function index(n: number): Index {
  return count(n, "index") as Index;
}

export function term(n: number): Term {
  return count(n, "term") as Term;
}

export function leaseId(n: bigint): LeaseId {
  return BigInt.asIntN(64, n) as LeaseId;
}

export function memberId(n: bigint): MemberId {
  return BigInt.asUintN(64, n) as MemberId;
}

export function clusterId(n: bigint): ClusterId {
  return BigInt.asUintN(64, n) as ClusterId;
}

export function requestId(n: bigint): RequestId {
  return BigInt.asUintN(64, n) as RequestId;
}

export const NO_LEASE: LeaseId = 0n as LeaseId;
