// Goal: a partial restore restores the requested keys and changes nothing else. Method: its command line, on a member
// in this process. Objects in protobuf come from a real kube-apiserver, in interop.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { ServiceClient } from "../../client/services/service-client.ts";
import { shown } from "../../client/testing/behaviours.ts";
import { Rig } from "../backup/testing/rig.ts";
import { compressed } from "../host/testing/compressed.ts";
import { compareKey, writeBatch } from "./part-keys.ts";

async function start(context: TestContext) {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const restore = async (...args: string[]) =>
    (await rig.command("restore-keys", "--endpoints", cairn.endpoint, ...args)).text;
  return { rig, cairn, client: cairn.client(), restore };
}

test("missing keys are restored, changed and leased keys only on request, and a second run writes nothing", async (context) => {
  const { rig, cairn, client, restore } = await start(context);
  const [alive, ended] = [await client.lease.grant(600), await client.lease.grant(777)];
  for (const key of ["a/changed", "a/gone", "b"]) await client.put(key, "old");
  await client.put("a/alive", "", { lease: alive.id });
  await client.put("a/ended", "", { lease: ended.id });
  await rig.once(cairn);
  await client.delete("", { prefix: true });
  await client.lease.revoke(ended.id);
  for (const key of ["a/changed", "a/later"]) await client.put(key, "new");
  assert.match(await restore("--prefix=a/"), /keep +"a\/changed"\n +create +"a\/gone"\n +leased.*dry run/s);
  assert.match(await restore("--prefix=a/", "--prefix=typo", "--apply"), /no key began with "typo"/);
  assert.match(await restore("--exact-key=b", "--exact-key=typo"), /"typo" had no key/);
  assert.match(await restore("--prefix=\\x62"), /create +"b"/);
  assert.match(await restore("--prefix=", "--apply"), /is empty/);
  assert.match(await restore("--prefix=a/", "--data-dir", rig.directory), /unknown flag: --data-dir/);
  assert.match(await restore("--prefix=a/", "--apply"), /Restored 1 key\./);
  assert.deepEqual(shown(await client.list()), ["a/changed=new", "a/gone=old", "a/later=new"]);
  const all = ["--prefix=a/", "--overwrite", "--with-leased", "--apply"];
  assert.match(await restore(...all), /Restored 3 keys/);
  assert.match(await restore(...all), /nothing to write/);
  const leaseOf = async (key: string) => (await client.kv.get(key)).kvs[0]!.lease;
  assert.equal(await leaseOf("a/alive"), alive.id);
  assert.equal((await client.lease.timeToLive(await leaseOf("a/ended"))).grantedTtl, 777);
  const other = await rig.cluster(3);
  assert.match(
    (await rig.command("restore-keys", "--endpoints", other.endpoint, ...all)).text,
    /is not from cluster/,
  );
});

test("a key that is written after the comparison stays, and the rest of its batch is restored", async (context) => {
  const { cairn, client } = await start(context);
  const service = new ServiceClient({ endpoints: cairn.endpoints });
  context.after(() => service.close());
  const past = {
    lease: 0n,
    createRevision: 1,
    writtenAt: 1,
    version: 1,
    size: 3,
    metadata: undefined,
    value: () => Buffer.from("old"),
  };
  const batch = await Promise.all(["a", "b", "c"].map((key) => compareKey(service, { ...past, key })));
  await client.put("b", "new");
  assert.deepEqual(await writeBatch(service, batch), [batch[1]]);
  assert.deepEqual(shown(await client.list()), ["a=old", "b=new", "c=old"]);
});

test("a namespace is restored from before its deletion, owners first, without Terminating objects", async (context) => {
  const { rig, cairn, client, restore } = await start(context);
  const put = (uid: string, more = {}) => {
    const json = JSON.stringify({ metadata: { uid, ...more } });
    // The API server compresses only some resources.
    return client.put(`/registry/${uid}`, /^(?:pods|namespaces)/.test(uid) ? compressed(json) : json);
  };
  const terminating = { deletionTimestamp: "2026-03-01T09:30:00Z" };
  await rig.once(cairn);
  await put("namespaces/shop");
  await put("pods/shop/p", { ownerReferences: [{ uid: "a.io/carts/shop/c" }] });
  await put("pods/shop/leaving", terminating);
  for (const key of ["a.io/carts/shop/c", "services/specs/shop/s"]) await put(key);
  for (const key of ["namespaces/shop2", "pods/shop2/shop", "a.io/shop/global", "a.io/stores/shop"])
    await put(key);
  const { revision } = await put("namespaces/shop", terminating);
  await rig.once(cairn);
  assert.match(await restore("-n", "shop", "--apply"), /is still Terminating/);
  await client.delete("", { prefix: true });
  await rig.once(cairn);
  assert.match(await restore("-n", "shop", `--revision=${revision}`), /was already Terminating/);
  const text = await restore("-n", "shop", "--apply");
  assert.deepEqual(text.match(/(?<=create +"\/registry\/)[^"]+/g), [
    "a.io/carts/shop/c",
    "pods/shop/p",
    "services/specs/shop/s",
    "namespaces/shop",
  ]);
  assert.match(text, /point with --exact-key \S+customresourcedefinitions\/carts.a.io\nRestored 4 keys/);
});
