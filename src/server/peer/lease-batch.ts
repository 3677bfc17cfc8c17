// The bodies of POST /cairn/leases, which renews many leases at once. The request is a list of lease ids, and the
// response has a TTL for each of them. All are big-endian 64-bit integers.
import { RENEWALS_PER_REQUEST } from "../../member/network/transport.ts";

export const LEASE_BATCH_PATH = "/cairn/leases";

export function encodeLeaseBatch(numbers: readonly (bigint | number)[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * numbers.length);
  for (const [at, number] of numbers.entries()) bytes.writeBigInt64BE(BigInt(number), 8 * at);
  return bytes;
}

/** Returns undefined if the body is malformed or has too many numbers. */
export function decodeLeaseBatch(bytes: Buffer): bigint[] | undefined {
  const length = bytes.length / 8;
  if (!Number.isInteger(length) || length > RENEWALS_PER_REQUEST) return undefined;
  return Array.from({ length }, (_, at) => bytes.readBigInt64BE(8 * at));
}
