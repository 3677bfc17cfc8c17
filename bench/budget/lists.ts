// The operations of the budget that read many values. They run at a follower whose log is much larger than its cache.
import { join } from "node:path";
import type { Connection } from "../../test/framework/load/connection.ts";
import { bytesField, countField, message, numberField } from "../../test/framework/load/protobuf.ts";
import * as requests from "../../test/framework/load/requests.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { type Cost, noCost } from "./counts.ts";
import { costOf, expect, SAMPLES, sample } from "./samples.ts";
import type { SteppedCluster } from "./stepped-cluster.ts";

const { keyOf, keyPrefix, keyPrefixEnd, paths } = requests;
/** A page of these fits into a socket's buffer, so the number of writes does not depend on when the client reads. */
const LISTED = Buffer.alloc(500, "c");
export const PAGE_KEYS = 500;
const SCATTERED_KEYS = 5000;
const SCATTERED_PAGE_KEYS = SCATTERED_KEYS / SAMPLES;
/** Neighbouring keys are this many places apart in the log. It has no factor in common with their number. */
const STRIDE = 1237;
const SCATTERED_END = Buffer.from("/registry/secrets0");
/** sort_order ASCEND, and sort_target VALUE. Without an order, the limit would apply before the sort. */
const BY_VALUE = [numberField(5, 1), numberField(6, 4)];
const Field = { kvs: 2, created: 3, events: 11 } as const;

const scatteredKey = (n: number): Buffer =>
  Buffer.from(`/registry/secrets/default/k${`${n}`.padStart(10, "0")}`);

export async function measureLists(
  cluster: SteppedCluster,
  leader: Connection,
  nodeFlags: readonly string[],
): Promise<Record<string, Cost>> {
  const smallHost = ["--require", join(projectRoot, "bench/budget/small-host.cjs")];
  const follower = await cluster.connect(await cluster.restartFollower([...nodeFlags, ...smallHost]));
  // The pages are written last, and push the scattered values out of the cache.
  await writeScattered(cluster, leader);
  for (let page = 1; page <= SAMPLES; page++) await writePage(cluster, leader, page);
  const list = async (key: Buffer, end: Buffer, limit: number, sort: Buffer[] = []): Promise<void> => {
    const response = await cluster.call(
      follower,
      paths.range,
      message(requests.range(key, { end, limit }), ...sort),
    );
    expect(countField(response, Field.kvs), limit, "keys");
  };
  // Each page is read only once, because a member caches the rows that are listed repeatedly.
  return {
    "page of scattered values": await sample(cluster, (page) =>
      list(scatteredKey(page * SCATTERED_PAGE_KEYS), SCATTERED_END, SCATTERED_PAGE_KEYS),
    ),
    "page of a list": await sample(cluster, (page) => list(keyOf(page * PAGE_KEYS), keyPrefixEnd, PAGE_KEYS)),
    "sort by value": await cluster
      .rest()
      .then(() => costOf(cluster, () => list(scatteredKey(0), SCATTERED_END, 10, BY_VALUE))),
    "deletion of a watched prefix": await measureDeletion(cluster, follower),
  };
}

export async function writePage(
  cluster: SteppedCluster,
  connection: Connection,
  page: number,
): Promise<void> {
  const puts = Array.from({ length: PAGE_KEYS }, (_, n) => requests.put(keyOf(page * PAGE_KEYS + n), LISTED));
  await cluster.call(connection, paths.txn, requests.txnOfPuts(puts));
}

async function writeScattered(cluster: SteppedCluster, connection: Connection): Promise<void> {
  const puts: Buffer[] = [];
  for (let n = 0; n < SCATTERED_KEYS; n++)
    puts[(n * STRIDE) % SCATTERED_KEYS] = requests.put(scatteredKey(n), Buffer.alloc(LISTED.length, `${n},`));
  while (puts.length > 0)
    await cluster.call(connection, paths.txn, requests.txnOfPuts(puts.splice(0, PAGE_KEYS)));
}

async function measureDeletion(cluster: SteppedCluster, connection: Connection): Promise<Cost> {
  const seen = { created: 0, events: 0 };
  const onMessage = (body: Buffer): void => {
    seen.created += countField(body, Field.created);
    seen.events += countField(body, Field.events);
  };
  connection.stream(paths.watch, { onMessage, onEnd() {} })(
    requests.watchCreate(keyPrefix, keyPrefixEnd, true),
  );
  await cluster.runUntil(() => seen.created > 0, "the watcher");
  const cost = await bytesOf(cluster, async () => {
    const request = message(bytesField(1, keyPrefix), bytesField(2, keyPrefixEnd));
    await cluster.call(connection, "/etcdserverpb.KV/DeleteRange", request);
    await cluster.runUntil(() => seen.events > 0, "the events");
  });
  expect(seen.events, (SAMPLES + 1) * PAGE_KEYS, "events");
  return cost;
}

/**
 * The events exceed a socket's buffer, so the other counts would depend on when the client reads.
 */
async function bytesOf(cluster: SteppedCluster, request: () => Promise<void>): Promise<Cost> {
  const { counts } = await costOf(cluster, request);
  const cost = noCost();
  for (const name of ["heapBytes", "bufferBytes", "readBytes"] as const) cost.counts[name] = counts[name];
  return cost;
}
