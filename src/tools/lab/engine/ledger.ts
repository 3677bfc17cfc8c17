// The writes that the cluster has acknowledged: the numbers of their keys, one per line, appended by the
// lab's ordinary client (work.ts). A key's value is derived from its number and the seed, so lost and changed
// values are detected.
import { appendFileSync, readFileSync } from "node:fs";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";

const PREFIX = "/lab/ledger/";

export function ledgerKey(number: number): string {
  return PREFIX + String(number).padStart(8, "0");
}

export function ledgerValue(number: number, seed: number): string {
  return `${seed}:${number}:${"x".repeat(100)}`;
}

export function acknowledge(path: string, number: number): void {
  appendFileSync(path, `${number}\n`);
}

export function acknowledged(path: string): number[] {
  return unlessRefused(() => readFileSync(path, "utf8").split("\n").filter(Boolean).map(Number)) ?? [];
}

/** Returns the writes that the cluster had at a revision. */
export async function writtenUntil(client: ServiceClient, revision: number): Promise<Set<number>> {
  const { kvs } = await client.kv.get(PREFIX, { prefix: true, keysOnly: true, timeoutMillis: 10_000 });
  const earlier = kvs.filter(({ modRevision }) => modRevision <= revision);
  return new Set(earlier.map(({ key }) => Number(new TextDecoder().decode(key).slice(PREFIX.length))));
}

/** Returns the writes that are missing or have a wrong value. */
export async function missingWrites(
  client: ServiceClient,
  expected: readonly number[],
  seed: number,
): Promise<number[]> {
  const { kvs } = await client.kv.get(PREFIX, { prefix: true, timeoutMillis: 10_000 });
  const decoder = new TextDecoder();
  const found = new Map(kvs.map(({ key, value }) => [decoder.decode(key), decoder.decode(value)]));
  return expected.filter((number) => found.get(ledgerKey(number)) !== ledgerValue(number, seed));
}
