// Replicas on a simulated journal, for tests, and the calls that those tests share.
import assert from "node:assert/strict";
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { JournalEngine } from "../../member/journal/journal-engine.ts";
import type { JournalStatus } from "../../member/journal/status.ts";
import { CannotContinueError } from "../../member/membership/advice.ts";
import type { MemberOptions } from "../../member/options.ts";
import type { Journal } from "../../ports/journal.ts";
import type { LocalCall, LocalCallOptions } from "../../service/local-call.ts";
import {
  createWatchCreateRequest,
  decodeRangeResponse,
  encodePutRequest,
  encodeRangeRequest,
  encodeWatchRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { putRequest, rangeRequest } from "../client.ts";
import { SimDatabase } from "../journal/database.ts";
import type { JournalSettings, Machine } from "../machine.ts";
import { SeededRandom } from "../random.ts";
import { Cluster, others } from "./cluster.ts";

export type Replicas = {
  readonly cluster: Cluster;
  readonly database: SimDatabase;
  readonly leader: Machine;
  /** If there is only one replica, this is the same machine as the leader. */
  readonly follower: Machine;
};

/** Starts replicas, which all have the key "k" with the value "old". */
export async function replicas(
  count: number,
  journal: Partial<JournalSettings> = {},
  member: Partial<MemberOptions> = {},
): Promise<Replicas> {
  const database = new SimDatabase(new SeededRandom(1));
  const cluster = new Cluster(count, member, {
    database,
    snapshotBytes: 1 << 30,
    timeoutMillis: 2000,
    ...journal,
  });
  await cluster.start();
  await cluster.until("all are registered", () =>
    cluster.machines.every(
      (each) => names(each).length === count && !each.member.replica.conditions.has("starting"),
    ),
  );
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "old");
  await cluster.hashes();
  return { cluster, database, leader, follower: others(cluster, leader)[0] ?? leader };
}

/** A `wrap` that records each process's journal, in the order of the starts. */
export function collectIn(journals: Journal[]): (journal: Journal) => Journal {
  return (journal) => {
    journals.push(journal);
    return journal;
  };
}

export function names({ member }: Machine): string[] {
  return member.replica.membership
    .members()
    .map(({ name }) => name)
    .sort();
}

export function statusOf({ member }: Machine): JournalStatus {
  const { engine } = member.replica;
  assert.ok(engine instanceof JournalEngine);
  return engine.status;
}

export function beginPut(machine: Machine, key: string, value: string): LocalCall {
  return machine.call("/etcdserverpb.KV/Put", encodePutRequest(putRequest(key, value)), () => {})!;
}

export function beginGet(machine: Machine, key: string, serializable = false): LocalCall {
  return machine.call(
    "/etcdserverpb.KV/Range",
    encodeRangeRequest(rangeRequest(key, "", { serializable })),
    () => {},
  )!;
}

/** The value that a get returns; undefined for an error or a missing key. */
export async function responseOf(cluster: Cluster, get: LocalCall): Promise<string | undefined> {
  await cluster.until("an answer", () => get.done);
  const found = get.error === undefined ? decodeRangeResponse(get.messages[0]!).kvs[0] : undefined;
  return found && latin1FromBytes(found.value);
}

export function watch(machine: Machine, key: string, options: LocalCallOptions = {}): LocalCall {
  const { call, requests } = machine.open("/etcdserverpb.Watch/Watch", options, () => {})!;
  const value = { ...createWatchCreateRequest(), key: latin1ToBytes(key) };
  requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  return call;
}

/** Asserts that a write and a linearizable read fail. */
export async function refuses(cluster: Cluster, machine: Machine): Promise<void> {
  const calls = [beginPut(machine, "refused", ""), beginGet(machine, "k")];
  await cluster.until("answers", () => calls.every(({ done }) => done));
  for (const { error } of calls) assert.match(String(error?.message), /^etcdserver: /);
}

/** Starts the machines that are off, and asserts that all serve the same data. */
export async function converges(cluster: Cluster): Promise<void> {
  await cluster.start();
  await cluster.pass(3000);
  for (const machine of cluster.machines) await cluster.put(machine, "through", machine.memberOptions.name);
  assert.equal(new Set(await cluster.hashes()).size, 1);
}

/** Starts a machine that must refuse to start or exit, and returns the repair advice from its error. */
export async function refusal(cluster: Cluster, machine: Machine): Promise<string> {
  let refused: Error | undefined;
  machine.start().catch((error: Error) => {
    refused = error;
  });
  await cluster.pass(15_000);
  assert.ok(!machine.on, "the process has ended");
  const error = refused ?? machine.fatal;
  assert.ok(error instanceof CannotContinueError, String(error));
  return JSON.stringify(error.fields);
}

/** Sets "k" to "new" in each of `rows` rows. The returned function promotes a standby that has none of them. */
export async function writeAhead({ cluster, database, leader }: Replicas, rows = 1): Promise<() => void> {
  const lagging = database.primary.tables;
  for (let n = 0; n < rows; n++) await cluster.put(leader, "k", "new");
  await cluster.pass(200);
  return () => {
    database.promote(lagging).state = "down";
  };
}

/** Asserts that there is no alarm, and that the database alone has the write of "new". */
export async function assertRepaired({ cluster, database }: Replicas): Promise<void> {
  await converges(cluster);
  assert.deepEqual(database.primary.tables.alarms, []);
  for (const machine of cluster.machines) {
    machine.kill();
    machine.disk.wipe();
  }
  await cluster.start();
  assert.equal(await cluster.get(await cluster.leader(), "k"), "new");
}
