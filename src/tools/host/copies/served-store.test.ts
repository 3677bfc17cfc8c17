// Goal: what is read from a running member can be compared with what is read from its snapshot. Method: a member in this
// process, whose writes have every shape that makes the order of rows unclear.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { op } from "../../../client/services/kv.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { BoltFile, bytesSource } from "../../../storage/bbolt/reader.ts";
import { startCairn } from "../../../testkit/index.ts";
import { relationOf } from "./choice.ts";
import { historyOfFile } from "./history.ts";
import { readStore } from "./served-store.ts";

async function memberWith(t: TestContext, ...keys: readonly string[]) {
  const cairn = await startCairn();
  const client = new ServiceClient({ endpoints: cairn.endpoints });
  t.after(() => {
    client.close();
    return cairn.close();
  });
  for (const key of keys) await client.kv.put(key, "value");
  return {
    kv: client.kv,
    read: (prefix?: string) =>
      readStore(client, { prefix, isCompared: true, serializable: false, timeoutMillis: 60_000 }),
    async saved() {
      const parts: Uint8Array[] = [];
      for await (const { blob } of client.maintenance.snapshot()) parts.push(blob.slice());
      return historyOfFile(new BoltFile(bytesSource(Buffer.concat(parts))));
    },
  };
}

test("a store has the history of its own snapshot, and not that of another store", async (t) => {
  const [own, other] = [await memberWith(t, "a", "b"), await memberWith(t, "a", "c")];
  await own.kv.txn({ success: [op.delete("a"), op.put("d", "")] });
  await other.kv.txn({ success: [op.put("z", ""), op.put("d", "")] });
  assert.equal(relationOf(await own.read(), await own.saved()), "same");
  assert.equal(relationOf(await other.read(), await other.saved()), "same");
  assert.equal(relationOf(await own.read(), await other.saved()), "other");
  await own.kv.compact(4);
  assert.deepEqual(await own.read(), { revision: 4, keys: 2, rows: {} });
});

test("a store of Kubernetes is counted as its snapshot is, and shows whether kubeadm has filled it", async (t) => {
  const names = [
    "namespaces/kube-system",
    "namespaces/shop",
    "minions/a",
    "pods/shop/a",
    "podtemplates/shop/a",
  ];
  const { kv, read, saved } = await memberWith(t, ...names.map((name) => `/k8s/${name}`));
  const [store, snapshot] = [await read("/k8s/"), await saved()];
  assert.deepEqual(
    [store.keys, store.kubernetes],
    [snapshot.keys, { ...snapshot.kubernetes, nodeNames: [] }],
  );
  assert.equal(store.hasKubeadmObjects, false);
  await kv.put("/k8s/clusterrolebindings/kubeadm:cluster-admins", "");
  assert.equal((await read("/k8s/")).hasKubeadmObjects, true);
});
