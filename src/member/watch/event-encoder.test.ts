// Goal: an event has its key's new state and, if asked for and not compacted, the state one revision earlier. Method: random
// transactions on a real member, beside a map for each revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Revision } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import { deleteRequest, op, putRequest } from "../../sim/client.ts";
import { SeededRandom } from "../../sim/random.ts";
import { decodeWatchResponse, encodeTxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import { RequestField } from "../requests/request.ts";
import { newDisk, open, propose, seed } from "../testing/snapshots.ts";
import { eventEncoder } from "./event-encoder.ts";

type Row = { key: string; value: string; createRevision: number; modRevision: number; version: number };

const rowOf = (kv: KeyValue | undefined): Row | undefined =>
  kv && {
    key: latin1FromBytes(kv.key),
    value: latin1FromBytes(kv.value),
    createRevision: kv.createRevision,
    modRevision: kv.modRevision,
    version: kv.version,
  };

test("each event equals the model's, at every compacted revision", async () => {
  const random = new SeededRandom(seed);
  const member = await open(newDisk());
  const live = new Map<string, Row>();
  const events: { sub: number; isDelete: boolean; kv: Row; previous: Row | undefined }[] = [];
  const writes: Promise<void>[] = [];
  for (let modRevision = 2; modRevision < 30; modRevision++) {
    const success = random.pick([["a"], ["b"], ["b", "a"]]).map((key, sub) => {
      const previous = live.get(key);
      const isDelete = previous !== undefined && random.once(3);
      // The lengths of the larger values take two bytes.
      const value = isDelete ? "" : `${modRevision}`.repeat(random.pick([0, 1, 70]));
      const createRevision = isDelete ? 0 : (previous?.createRevision ?? modRevision);
      const kv = {
        key,
        value,
        createRevision,
        modRevision,
        version: isDelete ? 0 : (previous?.version ?? 0) + 1,
      };
      events.push({ sub, isDelete, kv, previous });
      if (isDelete) live.delete(key);
      else live.set(key, kv);
      return isDelete ? op.delete(deleteRequest(key)) : op.put(putRequest(key, value));
    });
    writes.push(propose(member, RequestField.Txn, encodeTxnRequest({ compare: [], success, failure: [] })));
  }
  await Promise.all(writes);
  const { store, reader } = member.replica;
  const encode = eventEncoder(store, reader);
  for (const { sub, isDelete, kv, previous } of events)
    for (const withPrevious of [false, true])
      for (const compacted of [0, kv.modRevision - 1, kv.modRevision]) {
        const bytes = encode(store.slotAt(kv.modRevision, sub), withPrevious, compacted as Revision);
        assert.deepEqual(
          decodeWatchResponse(bytes as Uint8Array).events.map((event) => [
            event.type,
            rowOf(event.kv),
            rowOf(event.prevKv),
          ]),
          [[Number(isDelete), kv, withPrevious && compacted < kv.modRevision ? previous : undefined]],
        );
      }
  member.stop();
});
