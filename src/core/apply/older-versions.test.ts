// Goal: a txn with guards has the effect of the original, and an older member refuses it whenever Cairn does. Method:
// generated txns on three stores, one of which drops the outermost ranges, as etcd 3.5 and 3.6 do on a follower.
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestField } from "../../member/requests/request.ts";
import { forEachSeed } from "../../sim/testing/seeds.ts";
import {
  encodeCompactionRequest,
  encodeTxnRequest,
  type RequestOp,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { withGuards } from "./older-versions.ts";
import { ApplyEnv } from "./testing/apply-env.ts";
import { randomCompare, randomPut, randomRange } from "./testing/random-requests.ts";

function withoutRanges({ compare, success, failure }: TxnRequest): TxnRequest {
  const isKept = ({ request }: RequestOp): boolean => request?.case !== "requestRange";
  return { compare, success: success.filter(isKept), failure: failure.filter(isKept) };
}

function outcome(env: ApplyEnv, txn: TxnRequest): string[] {
  return env.commit(RequestField.Txn, encodeTxnRequest(txn)).error === undefined ? env.events() : ["refused"];
}

test("guards change nothing, and make an older member refuse a compacted or future revision", async () => {
  await forEachSeed({ short: 1, long: 100 }, (random) => {
    const [original, guarded, older] = [new ApplyEnv(), new ApplyEnv(), new ApplyEnv()];
    for (let step = 0; step < 100; step++) {
      const current = original.context.store.currentRevision;
      const range = (): RequestOp => ({
        request: {
          case: "requestRange",
          value: { ...randomRange(random), revision: Math.max(0, current + 1 - random.below(9)) },
        },
      });
      const put = (): RequestOp => ({
        request: { case: "requestPut", value: { ...randomPut(random), lease: 0n } },
      });
      const branch = (): RequestOp[] => [put(), ...Array.from({ length: random.below(4) }, range)];
      const txn = { compare: [randomCompare(random, current)], success: branch(), failure: branch() };
      const expected = outcome(original, txn);
      assert.deepEqual(outcome(guarded, withGuards(txn)), expected);
      assert.deepEqual(outcome(older, withoutRanges(withGuards(txn))), expected);
      const compaction = encodeCompactionRequest({ revision: Math.max(1, current - 5), physical: false });
      for (const env of [original, guarded, older]) env.commit(RequestField.Compaction, compaction);
    }
  });
});
