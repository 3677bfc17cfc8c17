// Counts keys and their writes by prefix, and estimates their bytes from a sample of the values, of which it keeps only
// the size and the name of the Kubernetes field manager. It reads from one member, within limits of time and bytes,
// because the cluster may already be overloaded.

import { prefixEnd, ZERO_BYTE } from "../../../../base/key-range.ts";
import type { ServiceClient } from "../../../../client/services/service-client.ts";
import type { KeyValue } from "../../../../wire/generated/mvccpb.ts";
import { decompressed } from "../../../host/compressed-object.ts";
import { prefixLength } from "../../facts/key-prefix.ts";
import { historyOf, isAllCairn } from "../../facts/space-facts.ts";
import type { KeysView, MemberView, Observation } from "../../model/observation.ts";
import { type Connection, clientAt } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { known } from "./known.ts";
import { ownClock } from "./own-delay.ts";
import { gapOf } from "./why.ts";

const PREFIXES_MAX = 300;
const PAGE_KEYS = 500;
const PAGES_MAX = 10;
/** The number of values that are sampled for each prefix. */
const VALUES_MAX = 64;
const VALUE_BYTES_MAX = 8 * 1024 ** 2;
const BUSIEST = 10;
/** For privacy, a key is named only if it has this many writes or bytes. */
const BUSY_WRITES = 100;
const LARGE_BYTES = 100 * 1024;
const CALL_MILLIS = 2000;
/** The time limit for reading the keys, and again for reading the values. */
const PHASE_MILLIS = 3000;

export async function withKeys(
  observation: Observation,
  connection: Connection,
  deadline: Deadline,
  always = false,
): Promise<Observation> {
  const member = readerOf(observation);
  if (member === undefined) return observation;
  const client = clientAt(member.endpoint, connection);
  try {
    return { ...observation, keys: await keysOf(observation, client, deadline, always) };
  } catch (error) {
    return {
      ...observation,
      gaps: [...observation.gaps, gapOf(`keys by prefix on ${member.endpoint}`, error)],
    };
  } finally {
    client.close();
  }
}

/** On Cairn, the member's own figures replace the scan unless `mustScan`. */
export async function keysOf(
  observation: Observation,
  client: ServiceClient,
  deadline: Deadline,
  mustScan = false,
): Promise<KeysView> {
  const reported = mustScan || !isAllCairn(observation) ? undefined : await reportedKeys(client, deadline);
  return reported ?? (await countKeys(client.kv, deadline, historyOf(observation)?.compacted ?? 0));
}

/**
 * The sizes that Cairn reports itself. Undefined if the call is refused, or if the largest group is that of the keys in
 * no directory, which only a scan can break down.
 */
async function reportedKeys(client: ServiceClient, deadline: Deadline): Promise<KeysView | undefined> {
  const timeoutMillis = deadline.left(CALL_MILLIS);
  const sizes = (await client.maintenance.load({ timeoutMillis }).catch(() => undefined))?.sizes;
  if (!sizes?.[0]?.prefix) return undefined;
  const prefixes = sizes.map(({ prefix: name, keys, revisions: writes, bytes }) => {
    const prefix = text(Buffer.from(name, "latin1")) || "(none)";
    return { prefix, keys, writes, bytes, liveBytes: Math.round((bytes * keys) / Math.max(1, writes)) };
  });
  return { prefixes: prefixes.sort((a, b) => b.writes - a.writes) };
}

/** A follower, to keep load off the leader. */
function readerOf({ members }: Observation): MemberView | undefined {
  const up = members.filter(({ status }) => status !== undefined);
  return up.find(({ id, status }) => status!.leader !== id && !status!.isLearner) ?? up[0];
}

/** `copies` is the number of revisions of the key that the database stores, and `added` that of the recent ones. */
type Key = { readonly key: Uint8Array } & Readonly<Record<"writes" | "copies" | "added", number>>;
type Value = { readonly key: Key; readonly bytes: number; readonly manager: string | undefined };
/** `count` is the number of keys in the group, and `keys` are the first of them. */
type Group = {
  readonly prefix: Uint8Array;
  readonly count: number;
  readonly keys: readonly Key[];
  readonly values: Value[];
};

export async function countKeys(
  kv: ServiceClient["kv"],
  deadline: Deadline,
  sinceRevision: number,
): Promise<KeysView> {
  let end = ownClock.now() + deadline.left(PHASE_MILLIS);
  const hasTime = (): boolean => ownClock.now() < end;
  const get = (key: Uint8Array, options: Parameters<typeof kv.get>[1] = {}) =>
    kv.get(key, { ...options, serializable: true, timeoutMillis: deadline.left(CALL_MILLIS) });

  const readGroup = async (first: Uint8Array): Promise<Group> => {
    const prefix = first.slice(0, prefixLength(first));
    const range = { rangeEnd: prefixEnd(prefix), limit: PAGE_KEYS, keysOnly: true };
    const keys: Key[] = [];
    let count = 0;
    for (let from = first, page = 0; page < PAGES_MAX; page++) {
      const now = await get(from, range);
      // If a compaction has removed the revision in the meantime, all writes of a key are counted.
      const before =
        sinceRevision > 0
          ? await get(from, { ...range, revision: sinceRevision }).catch(() => undefined)
          : undefined;
      const old = new Map(before?.kvs.map((one) => [text(one.key), one]));
      keys.push(...now.kvs.map((one) => keyOf(one, old.get(text(one.key)), sinceRevision)));
      count ||= now.count;
      // One large prefix must leave time for the others.
      if (!now.more || ownClock.now() > end - PHASE_MILLIS / 2) break;
      from = Buffer.concat([keys.at(-1)!.key, ZERO_BYTE]);
    }
    return { prefix, count, keys, values: [] };
  };

  const groups: Group[] = [];
  let isComplete = false;
  for (let from = ZERO_BYTE; !isComplete && groups.length < PREFIXES_MAX && hasTime();) {
    const [first] = (await get(from, { rangeEnd: ZERO_BYTE, limit: 1, keysOnly: true })).kvs;
    if (first !== undefined) {
      groups.push(await readGroup(first.key.slice()));
      from = prefixEnd(groups.at(-1)!.prefix);
    }
    // No key follows the prefix 0xff.
    isComplete = first === undefined || from === ZERO_BYTE;
  }

  // The prefixes take turns, so that each has some values when the time runs out.
  end = ownClock.now() + deadline.left(PHASE_MILLIS);
  for (let turn = 0; turn < VALUES_MAX && hasTime(); turn++)
    for (const { keys, values } of groups) {
      const key = keyAt(keys, turn);
      const read = values.find((value) => value.key === key);
      if (read !== undefined) values.push(read);
      else if (
        key !== undefined &&
        hasTime() &&
        sum([...new Set(values)], ({ bytes }) => bytes) < VALUE_BYTES_MAX
      ) {
        const value = (await get(key.key).catch(() => undefined))?.kvs[0]?.value;
        if (value) values.push({ key, bytes: key.key.length + value.length, manager: managerOf(value) });
      }
    }

  const busy = groups.flatMap(({ keys }) => keys.filter(({ writes }) => writes >= BUSY_WRITES));
  return {
    sinceRevision,
    prefixes: groups.map(prefixView).sort((a, b) => b.writes - a.writes || b.keys - a.keys),
    busiest: busy
      .sort((a, b) => b.writes - a.writes)
      .slice(0, BUSIEST)
      .map(({ key, writes }) => ({ key: text(key), writes })),
  };
}

function keyOf(now: KeyValue, before: KeyValue | undefined, sinceRevision: number): Key {
  // A key that was deleted and created again has a version that starts at 1.
  const earlier = before?.createRevision === now.createRevision ? before.version : 0;
  const writes = now.modRevision <= sinceRevision ? 0 : now.version - earlier;
  const copies = Math.max(1, writes + Math.min(1, earlier));
  // Without a compaction, a key may have been created years ago.
  return { key: now.key.slice(), writes, copies, added: sinceRevision > 0 ? writes : copies - 1 };
}

/** Picks keys in proportion to their copies. Stepping by the golden ratio spreads any number of samples evenly. */
function keyAt(keys: readonly Key[], turn: number): Key | undefined {
  let position = ((0.5 + turn * 0.618034) % 1) * sum(keys, ({ copies }) => copies);
  return keys.find(({ copies }) => {
    position -= copies;
    return position < 0;
  });
}

function prefixView({ prefix, count, keys, values }: Group): KeysView["prefixes"][number] {
  const scale = count / Math.max(1, keys.length);
  const counts = {
    prefix: text(prefix),
    keys: count,
    writes: Math.round(scale * sum(keys, ({ writes }) => writes)),
  };
  const [largest] = values.toSorted((a, b) => b.bytes - a.bytes);
  if (largest === undefined) return counts;
  const copiesPerValue = (scale * sum(keys, ({ copies }) => copies)) / values.length;
  return known<KeysView["prefixes"][number]>({
    ...counts,
    bytes: Math.round(copiesPerValue * sum(values, ({ bytes }) => bytes)),
    liveBytes: Math.round(copiesPerValue * sum(values, ({ bytes, key }) => bytes / key.copies)),
    grownBytes: Math.round(
      copiesPerValue * sum(values, ({ bytes, key }) => (bytes * key.added) / key.copies),
    ),
    largest: largest.bytes < LARGE_BYTES ? undefined : { key: text(largest.key.key), bytes: largest.bytes },
    manager: largest.manager,
  });
}

/** The last entry of a Kubernetes object's `managedFields`, in JSON or in protobuf, where its operation follows it. */
const MANAGER =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: these are the tags and lengths of protobuf.
  /"manager":"([\w.:/-]{1,128})","operation"|\x0a[\x01-\x7f]([\w.:/-]{1,127})\x12(?:\x06Update|\x05Apply)\x1a/g;

function managerOf(value: Uint8Array): string | undefined {
  const last = [...(decompressed(value)?.toString("latin1") ?? "").matchAll(MANAGER)].at(-1);
  return last?.[1] ?? last?.[2];
}

function sum<T>(items: readonly T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("utf8");
}
