// Goal: a key whose lease does not exist, as a damaged or imported database may have it, can be used like any other.
// Method: the lease is removed from the lessor without its keys.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId } from "../../base/brand.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import { RequestField } from "../../member/requests/request.ts";
import { putRequest } from "../../sim/client.ts";
import { encodeLeaseGrantRequest, encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { ApplyEnv } from "./testing/apply-env.ts";

test("a put with ignore_lease keeps a lease id that no lease has", () => {
  const env = new ApplyEnv();
  const { store, lessor } = env.context;
  env.commit(RequestField.LeaseGrant, encodeLeaseGrantRequest({ id: 7n, ttl: 10 }));
  env.commit(RequestField.Put, encodePutRequest(putRequest("a", "1", { lease: 7n })));
  lessor.revoke(leaseId(7n));
  const { error } = env.commit(
    RequestField.Put,
    encodePutRequest(putRequest("a", "2", { ignoreLease: true })),
  );
  assert.equal(error, undefined);
  const slot = store.find(latin1ToBytes("a"), store.currentRevision);
  assert.deepEqual([store.versionOf(slot), store.leaseOf(slot)], [2, 7n]);
});
