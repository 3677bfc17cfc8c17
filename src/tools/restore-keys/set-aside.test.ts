// Goal: keys are taken only from one copy that is whole and readable, and only those that the cluster has never had.
// Method: the files of a member, renamed as a join leaves them, and a model of the cluster's history.
import assert from "node:assert/strict";
import { test } from "node:test";
import { REBUILDING_NAME } from "../../member/damage/rebuild/set-aside.ts";
import { memberFiles } from "../../member/testing/snapshots.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { MemoryCluster } from "../backup/testing/memory-cluster.ts";
import { WORK } from "../backup/testing/memory-store.ts";
import { restoredIdentity } from "../host/copies/origin.ts";
import type { History } from "../host/testing/history.ts";
import type { ComparedKey } from "./part-keys.ts";
import { withSetAside } from "./set-aside.ts";
import { sharedKeys } from "./shared-keys.ts";

test("a copy that is incomplete, ambiguous or in the middle of a rebuild gives no keys", async () => {
  const root = temporaryDirectory({ ...(await memberFiles()), "other/snap/db": "" });
  const read = (...names: string[]): Promise<void> =>
    withSetAside(
      names.map((name) => `${root}/${name}`),
      WORK,
      () => Promise.reject(new Error("used")),
    );
  await assert.rejects(read("member"), /there is no whole copy/);
  await assert.rejects(read("other"), /there is no whole copy/);
  writeFiles(root, { "member/snap/.touch": "" });
  await assert.rejects(read("member"), { message: "used" });
  await assert.rejects(read("member", "other"), /are two copies/);
  writeFiles(root, { [`member/cairn/${REBUILDING_NAME}`]: "" });
  await assert.rejects(read("member"), /cannot be read: .* has an unfinished rebuild/);
});

/** The keys of the copy that would return if the cluster lacked them all. */
async function returning(cluster: MemoryCluster, copy: History): Promise<string> {
  const past = [...copy.keysAt(copy.revision)].map(
    ([key, kv]) =>
      ({
        ...kv,
        key,
        writtenAt: kv.modRevision,
        value: () => kv.value,
        state: "missing",
      }) as never as ComparedKey,
  );
  const skip = await sharedKeys(cluster.client(), { clusterId: 0xcn, revision: copy.revision }, past, WORK);
  return past.flatMap((each) => (skip(each) ? [] : each.key)).join();
}

test("a key that the cluster had too, or may have had, is not brought back", async () => {
  // The copies part after revision 3. Then the cluster deletes both shared keys, and creates and deletes "both".
  const cluster = new MemoryCluster();
  cluster.put("kept", "updated");
  const copy = cluster.history.copy();
  for (const key of ["updated", "lost", "both"]) copy.write({ key, value: "later" });
  cluster.write({ key: "kept" }, { key: "updated" });
  cluster.put("other", "other", "other", "both");
  cluster.write({ key: "both" }, { key: "other" });
  const restored = restoredIdentity({ clusterId: 0xcn, revision: 3 }, 0, Date.UTC(2026, 2)).clusterId;
  for (const [clusterId, compacted, expected] of [
    [0xcn, 0, "lost"],
    [0xcn, 4, "lost"],
    [0xcn, 8, ""],
    [restored, 8, "lost"],
  ] as const) {
    cluster.clusterId = clusterId;
    cluster.history.compacted = compacted;
    assert.equal(await returning(cluster, copy), expected, `compacted at ${compacted}`);
  }
});

test("the keys show a fork that is older than the restore of the cluster", async () => {
  const cluster = new MemoryCluster();
  cluster.put("a", "revoked");
  const copy = cluster.history.copy();
  copy.write({ key: "lost", value: "" });
  cluster.put("a", "a");
  cluster.history.compacted = cluster.write({ key: "revoked" });
  cluster.clusterId = restoredIdentity({ clusterId: 0xcn, revision: 6 }, 0, Date.UTC(2026, 2)).clusterId;
  assert.equal(await returning(cluster, copy), "lost");
});
