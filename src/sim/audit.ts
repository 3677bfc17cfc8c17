// Reads a member's full state: every retained revision, and all current keys. Checks compare two audits, for
// example from before and after a restart.
import { latin1ToBytes } from "../base/bytes.ts";
import { sleep } from "../ports/clock.ts";
import {
  createWatchCreateRequest,
  decodeRangeResponse,
  decodeWatchResponse,
  encodeRangeRequest,
  encodeWatchRequest,
  type RangeRequest,
} from "../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "./client.ts";
import { type Change, changeOf, rowOf, showRow } from "./history.ts";
import type { Machine } from "./machine.ts";

export type Audit = {
  /** The newest revision when the audit began. */
  readonly revision: number;
  readonly compacted: number;
  /** Changes of every revision from the compacted one to `revision`. */
  readonly changes: ReadonlyMap<number, readonly Change[]>;
  /** All keys at `revision`, as text. */
  readonly rows: readonly string[];
};

const TIMEOUT_MILLIS = 20_000;

/** Undefined when the member dies during the audit or stops sending events. */
export async function audit(machine: Machine): Promise<Audit | undefined> {
  if (!machine.up) return undefined;
  // Damage delays the replay of the log. A server admits no client until that is done.
  if (machine.member.replica.log.repair.files.some(({ damage }) => damage !== undefined))
    if ((await readRows(machine, { countOnly: true })) === undefined || !machine.up) return undefined;
  const { store } = machine.member.replica;
  const revision = store.currentRevision;
  const compacted = store.compactedRevision;
  const rows = await readRows(machine, { serializable: true, revision });
  const changes = rows && machine.up ? await readChanges(machine, compacted + 1, revision) : undefined;
  return rows === undefined || changes === undefined ? undefined : { revision, compacted, changes, rows };
}

async function readRows(machine: Machine, options: Partial<RangeRequest>): Promise<string[] | undefined> {
  const request = rangeRequest("\0", "\0", options);
  const message = await new Promise<Uint8Array | undefined>((resolve) => {
    const lost = (): void => resolve(undefined);
    const call = machine.call("/etcdserverpb.KV/Range", encodeRangeRequest(request), lost);
    void call?.ended.then(() => resolve(call.messages[0]));
  });
  return message === undefined ? undefined : decodeRangeResponse(message).kvs.map((kv) => showRow(rowOf(kv)));
}

/** Reads changes through a watch on all keys. Undefined when some of them do not arrive in time. */
export async function readChanges(
  machine: Machine,
  from: number,
  until: number,
): Promise<Map<number, Change[]> | undefined> {
  const changes = new Map<number, Change[]>();
  // Revision 1 is the empty store.
  if (from > until || until === 1) return changes;
  let dead = false;
  const opened = machine.open("/etcdserverpb.Watch/Watch", {}, () => {
    dead = true;
  });
  if (opened === undefined) return undefined;
  const { call, requests } = opened;
  let seen = 0;
  void call.ended.then(() => {
    dead = true;
  });
  call.onMessage = (message) => {
    for (const event of decodeWatchResponse(message).events) {
      seen = event.kv!.modRevision;
      if (seen > until) return;
      const list = changes.get(seen);
      if (list === undefined) changes.set(seen, [changeOf(event)]);
      else list.push(changeOf(event));
    }
  };
  const all = latin1ToBytes("\0");
  const value = { ...createWatchCreateRequest(), key: all, rangeEnd: all, startRevision: from };
  requests.message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  const deadline = machine.clock.now() + TIMEOUT_MILLIS;
  while (seen < until && !dead && machine.clock.now() < deadline) await sleep(machine.clock, 1);
  if (!dead) call.cancel();
  return seen < until ? undefined : changes;
}
