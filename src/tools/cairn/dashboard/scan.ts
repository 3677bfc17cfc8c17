// Folders, search and usage. Each request does one short step at one revision and returns where to continue, so the
// server keeps nothing, and a scan stops when its browser stops asking (decision 122).
import { Code } from "../../../base/errors.ts";
import { RpcError } from "../../../client/errors.ts";
import { prefixEnd, ZERO_BYTE } from "../../../client/keys.ts";
import type { KeyValue } from "../../../wire/generated/mvccpb.ts";
import { type Context, PAGE_MILLIS, read, STEP_MILLIS } from "./context.ts";
import { finderOf } from "./finder.ts";
import { bufferOf, keyText } from "./key-text.ts";
import { type Answers, LARGEST_MAX, type Listing, type Row, type ScanStep, type Share } from "./page/api.ts";

const SLASH = 0x2f;
const ROWS_MAX = 100;
const GROUPS_MAX = 2000;
const PAGE_KEYS = 2000;
/** Sizes are not known in advance, so pages of values start small and aim at PAGE_BYTES. */
const PAGE_VALUES = { first: 16, max: 250 } as const;
const PAGE_BYTES = 1 << 20;

const after = (key: Uint8Array): Buffer => Buffer.concat([key, ZERO_BYTE]);

function rangeOf({ query }: Context): {
  prefix: Buffer;
  from: Uint8Array;
  rangeEnd: Uint8Array;
  revision: number;
} {
  const prefix = query.bytes("prefix");
  const from = [ZERO_BYTE, prefix, query.bytes("from")].sort(Buffer.compare).at(-1)!;
  return { prefix, from, rangeEnd: prefixEnd(prefix), revision: query.count("revision") };
}

/** The length of the key's folder below the prefix; 0 if it is in none. A leading slash is no folder. */
function folderLength(key: Uint8Array, prefix: Uint8Array): number {
  return key.indexOf(SLASH, Math.max(1, prefix.length)) + 1;
}

/** Jumps over large folders. Their size is the difference between the counts before and after the jump. */
export async function list(context: Context): Promise<Listing> {
  let { prefix, from, rangeEnd, revision } = rangeOf(context);
  const end = performance.now() + PAGE_MILLIS;
  const rows: Row[] = [];
  for (let unread = 0; ; ) {
    const page = await read(context, from, { rangeEnd, revision, keysOnly: true, limit: ROWS_MAX });
    revision ||= page.header!.revision;
    if (unread > page.count) rows.at(-1)!.keys! += unread - page.count;
    unread = page.count;
    for (const kv of page.kvs) {
      const length = context.query.flag("flat") ? 0 : folderLength(kv.key, prefix);
      const name = length === 0 ? kv.key : kv.key.subarray(0, length);
      const key = keyText(name);
      if (rows.at(-1)?.key === key) rows.at(-1)!.keys!++;
      else if (rows.length === ROWS_MAX || (rows.length > 0 && performance.now() > end))
        return { rows, next: key, remaining: unread };
      else rows.push(length === 0 ? { key, revision: kv.modRevision } : { key, keys: 1 });
      from = length === 0 ? after(name) : prefixEnd(name);
      unread--;
    }
    if (!page.more) return { rows, next: null, remaining: 0 };
  }
}

/** Finds bytes in keys, and in values if asked. Text without capitals matches A to Z in either case. */
export async function search(context: Context): Promise<Answers["search"]> {
  const has = finderOf(context.query.bytes("text"));
  const rows: Row[] = [];
  const step = await scanStep(context, context.query.flag("values"), ({ key, value, modRevision }) => {
    if (has(key) || has(value)) rows.push({ key: keyText(key), revision: modRevision });
    return rows.length < ROWS_MAX;
  });
  return { ...step, rows };
}

export async function usage(context: Context): Promise<Answers["usage"]> {
  const { prefix } = rangeOf(context);
  const groups = new Map<string, Share>();
  let largest: Share[] = [];
  const step = await scanStep(context, true, ({ key, value }) => {
    const bytes = key.length + value.length;
    const length = folderLength(key, prefix) || prefix.length;
    const name = bufferOf(key).toString("latin1", 0, length);
    const group = groups.get(name) ?? { key: keyText(key.subarray(0, length)), keys: 0, bytes: 0 };
    groups.set(name, group);
    group.keys++;
    group.bytes += bytes;
    if (bytes > (largest[LARGEST_MAX - 1]?.bytes ?? 0))
      largest = [...largest, { key: keyText(key), keys: 1, bytes }]
        .sort((a, b) => b.bytes - a.bytes)
        .slice(0, LARGEST_MAX);
    return groups.size < GROUPS_MAX;
  });
  return { ...step, groups: [...groups.values()], largest };
}

/** `visit` returns false to end the step after this key. */
async function scanStep(
  context: Context,
  withValues: boolean,
  visit: (kv: KeyValue) => boolean,
): Promise<ScanStep> {
  let { from, rangeEnd, revision } = rangeOf(context);
  const started = performance.now();
  const size = { values: PAGE_VALUES.first };
  let scanned = 0;
  for (;;) {
    const page = await read(context, from, { rangeEnd, revision, keysOnly: true, limit: PAGE_KEYS });
    revision ||= page.header!.revision;
    let remaining = page.count;
    if (remaining === 0) return { revision, scanned, remaining, next: null };
    for await (const kvs of withValues ? valuePages(context, page.kvs, revision, size) : [page.kvs]) {
      const stop = await context.pacer.run(context.signal, async () => kvs.findIndex((kv) => !visit(kv)));
      const visited = stop < 0 ? kvs.length : stop + 1;
      scanned += visited;
      remaining -= visited;
      from = after(kvs[visited - 1]!.key);
      // A step that ends within a page of keys has read the rest of them in vain.
      const limit = page.count - remaining === page.kvs.length ? STEP_MILLIS : PAGE_MILLIS;
      if (remaining === 0 || stop >= 0 || performance.now() - started > limit)
        return { revision, scanned, remaining, next: remaining === 0 ? null : keyText(from) };
    }
  }
}

/** Reads closed ranges, because with a limit etcd would count all further keys for each of these small pages. */
async function* valuePages(
  context: Context,
  keys: readonly KeyValue[],
  revision: number,
  size: { values: number },
): AsyncGenerator<KeyValue[]> {
  for (let at = 0; at < keys.length; ) {
    const part = keys.slice(at, at + size.values);
    try {
      const { kvs } = await read(context, part[0]!.key, { rangeEnd: after(part.at(-1)!.key), revision });
      const bytes = kvs.reduce((sum, { value }) => sum + value.length, 1);
      size.values = Math.min(PAGE_VALUES.max, 4 * size.values, Math.ceil((part.length * PAGE_BYTES) / bytes));
      at += part.length;
      yield kvs;
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== Code.ResourceExhausted || part.length === 1)
        throw error;
      size.values = 1;
    }
  }
}
