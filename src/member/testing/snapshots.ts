// Helpers for snapshot tests: a real member on a simulated disk, and the messages and bodies of another
// member's snapshots in both forms. The test acts as raft.
import assert from "node:assert/strict";
import { type MemberId, memberId, type Revision } from "../../base/brand.ts";
import { isEtcdError } from "../../base/errors.ts";
import type { Slot } from "../../core/mvcc/contract.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  type Message,
  MessageType,
  newMessage,
} from "../../core/raft/message.ts";
import { nodeClock } from "../../node/clock.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { Clock } from "../../ports/clock.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SimDisk } from "../../sim/disk.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { simPasswords } from "../../sim/passwords.ts";
import { raftOf } from "../../sim/raft-of.ts";
import { SeededRandom } from "../../sim/random.ts";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import {
  createPutRequest,
  encodeLeaseGrantRequest,
  encodePutRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Member } from "../member.ts";
import { openMember } from "../open/open.ts";
import type { MemberOptions } from "../options.ts";
import { RequestField } from "../requests/request.ts";
import { openBackup } from "../snapshot/backup.ts";
import { CopyWriter } from "../snapshot/copy-writer.ts";
import { PeerSnapshots } from "../snapshot/peer-snapshots.ts";
import { currentSnapshot } from "../snapshot/snapshot-sender.ts";
import type { World } from "../world.ts";

export const digest = nodeDigest();
export const seed = Number(process.env["FUZZ_SEED"] ?? 1);
export const DIRECTORY = "/data/member/cairn";
export const LEADER = memberId(77n);

/** Real turns of the event loop, but time stays at 0. */
export const clock: Clock = { ...nodeClock(), now: () => 0 };

export function newDisk(capacityBytes = Number.POSITIVE_INFINITY, diskSeed = seed): SimDisk {
  return new SimDisk({ random: new SeededRandom(diskSeed), capacityBytes });
}

export async function open(
  disk: SimDisk,
  walDirectory = "",
  more: Partial<MemberOptions> = {},
  world: Partial<World> = {},
): Promise<Member> {
  disk.restart();
  return openMember(
    { ...SIM_MEMBER_OPTIONS, walDirectory, ...more },
    {
      disk: disk.attach(),
      clock,
      digest,
      random: new SeededRandom(seed),
      passwords: simPasswords,
      logger: silentLogger,
      logLimits: {
        ...LOG_LIMITS,
        segmentBytesFirst: 16 << 10,
        segmentBytesMax: 64 << 10,
        reserveBytes: 4 << 10,
      },
      lockDatabase: async () => ({ unlock: async () => {} }),
      onFatal: () => {},
      ...world,
    },
  );
}

export function propose(member: Member, field: RequestField, body: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    member.replica.proposer.propose(field, body, {
      applied: ({ error }) => (error === undefined ? resolve() : reject(new Error(error.message))),
      failed: (error) => reject(new Error(error.message)),
    });
  });
}

export async function fill(member: Member, prefix: string, keys: number): Promise<void> {
  await propose(member, RequestField.LeaseGrant, encodeLeaseGrantRequest({ id: 7n, ttl: 1000 }));
  await putKeys(member, prefix, keys);
}

/** Every third key belongs to the lease that fill() grants. */
export async function putKeys(member: Member, prefix: string, keys: number): Promise<void> {
  for (let n = 0; n < keys; n++) {
    const request = createPutRequest();
    request.key = Buffer.from(`${prefix}${n}`);
    request.value = Buffer.from(`${prefix}-${n}`.repeat(40));
    request.lease = n % 3 === 0 ? 7n : 0n;
    await propose(member, RequestField.Put, encodePutRequest(request));
  }
}

/** The files of a killed member, by their path in its data directory. `old0` is in its checkpoint, and `new0` only in its log. */
export async function memberFiles(): Promise<Record<string, Uint8Array>> {
  const disk = newDisk();
  const first = await open(disk);
  await fill(first, "old", 1);
  await first.close();
  const member = await open(disk);
  await putKeys(member, "new", 2);
  member.stop();
  const paths = [...disk.inodes.keys()].filter((path) => path.startsWith(`${DIRECTORY}/`));
  return Object.fromEntries(paths.map((path) => [path.slice("/data/".length), disk.bytesOf(path)]));
}

export const FORMS = ["database", "copy"] as const;
export type Form = (typeof FORMS)[number];

/** Joins the chunks that `take` returns; each is valid until the next call. */
export function wholeOf(take: () => Uint8Array | undefined): Uint8Array {
  const chunks: Uint8Array[] = [];
  for (let chunk = take(); chunk !== undefined; chunk = take()) chunks.push(chunk.slice());
  return Buffer.concat(chunks);
}

export function bodyOf(member: Member, form: Form): Uint8Array {
  if (form === "copy") {
    const writer = new CopyWriter(member.replica, digest);
    return wholeOf(() => writer.next());
  }
  const backup = openBackup(member.replica, 64 << 10);
  while (!backup.writer.plan(1000));
  const body = wholeOf(() => backup.writer.next());
  backup.release();
  return body;
}

/** A member's snapshot: the message, and the body that follows it. */
export async function snapshotOf(
  member: Member,
  form: Form,
): Promise<{ message: Message; body: Uint8Array }> {
  const snapshot = currentSnapshot(member.replica, raftOf(member.replica.engine).confState);
  assert.ok(snapshot !== "temporarilyUnavailable");
  const message = newMessage(MessageType.MsgSnap, member.replica.localId);
  message.from = LEADER;
  message.term = snapshot.metadata.term + 1;
  message.snapshot = snapshot;
  return { message, body: bodyOf(member, form) };
}

export async function* chunksOf(body: Uint8Array, size = 5000): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < body.length; at += size) yield body.subarray(at, at + size);
}

/** The state that clients can see, as one string. */
export function describe(member: Member): string {
  const { store, reader, lessor, membership } = member.replica;
  const job = store.hashKv(0 as Revision);
  assert.ok(!isEtcdError(job));
  while (!job.step(1000, reader));
  // The hash comes from checksums in the index, so only a read shows that the log has the values.
  const rows = newSlotList();
  store.revisionsSince(0 as Revision, Number.POSITIVE_INFINITY, rows);
  for (const slot of rows.slots.subarray(0, rows.length) as Iterable<number> as Iterable<Slot>)
    reader.readValue(store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot));
  const leases = lessor.leases().map(({ id, ttl, keys }) => `${id}/${ttl}/${[...keys].sort().join(",")}`);
  const members = membership.members().map(({ id, name }) => `${id}:${name}`);
  return JSON.stringify(
    [store.currentRevision, job.result, leases, members, membership.version],
    (_, value) => (typeof value === "bigint" ? String(value) : value),
  );
}

/** Stands in for raft: accepts every snapshot, or none. */
export class Raft {
  taken = 0;
  takes = true;
  step(message: Message): undefined {
    if (this.takes) this.taken = message.snapshot!.metadata.index;
  }
  pendingSnapshotIndex(): number {
    return this.taken;
  }
  confState(): ConfState {
    return EMPTY_CONF_STATE;
  }

  reportSnapshot(_id: MemberId, _failed: boolean): void {}
}

export function newSnapshots(member: Member, disk: SimDisk, raft: Raft): PeerSnapshots {
  return new PeerSnapshots({
    replica: member.replica,
    disk: disk.attach(),
    digest,
    directory: DIRECTORY,
    seed: () => 1,
    raft,
  });
}

export async function install(snapshots: PeerSnapshots, message: Message): Promise<void> {
  await new Promise<void>((resolve) => snapshots.install(message.snapshot!, resolve));
}

export type Source = { readonly message: Message; readonly body: Uint8Array; readonly state: string };

export async function source(form: Form, keys = 60): Promise<Source> {
  const member = await open(newDisk());
  await fill(member, "leader/", keys);
  const state = describe(member);
  const snapshot = await snapshotOf(member, form);
  await member.close();
  return { ...snapshot, state };
}

/** The state after a restart. The member is not closed, because that would write a checkpoint. */
export async function stateOn(disk: SimDisk): Promise<string> {
  disk.killProcess();
  const member = await open(disk);
  const state = describe(member);
  member.stop();
  disk.killProcess();
  return state;
}

/** The log's files, without those that it prepares in the background. */
export async function receivedFiles(disk: SimDisk): Promise<string[]> {
  return (await disk.list(DIRECTORY)).filter((name) => !/\.segment|WITNESS/.test(name));
}
