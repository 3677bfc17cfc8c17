// Goal: a backup follows a restored cluster only if that cannot cost the original its backup. Method: in-process members
// that start on data rebuilt from the store.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { hexId } from "../../core/cluster/ids.ts";
import { newCluster } from "../../member/membership/initial-cluster.ts";
import { nodeDigest } from "../../node/digest.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { startCairn } from "../../testkit/index.ts";
import { writeMember } from "../datafile/write-member.ts";
import { restoredIdentity } from "../host/copies/origin.ts";
import { Catalog } from "./catalog.ts";
import { recordRestore } from "./newest-point.ts";
import { rebuild } from "./rebuild.ts";
import { WORK } from "./testing/memory-store.ts";
import { Rig } from "./testing/rig.ts";

/** Backs up a cluster with the keys a and b, at revision 3. */
async function production(context: TestContext) {
  const rig = new Rig(context);
  const original = await rig.cluster();
  await rig.once(original);
  for (const key of ["a", "b"]) await original.client().put(key, "");
  await rig.once(original);
  const restore = async (revision: number, host = "member-0") => {
    const { clusterId, revision: newRevision } = restoredIdentity(
      { clusterId: undefined, revision },
      0,
      Date.now(),
    );
    const urls = new Map([["member-0", [`http://${host}.invalid:2380`]]]);
    const cluster = { ...newCluster(urls, "member-0", "restored", nodeDigest().sha1), clusterId };
    const dataDir = temporaryDirectory();
    const member = join(dataDir, "member-0/member");
    const target = {
      snapDirectory: join(member, "snap"),
      walDirectory: join(member, "wal"),
      cluster,
      bump: 0,
    };
    const point = { ...(await rig.point({ revision })), compactRevision: revision, newRevision };
    await rebuild(await Catalog.load(rig.repository), point, WORK, ({ snapshot }) =>
      writeMember(new BoltFile(snapshot), target, () => {}),
    );
    const cairn = await startCairn({ storage: "disk", dataDir });
    context.after(() => cairn.close());
    await cairn.client().put("a", "after the restore");
    await cairn.faults.compact();
    const record = () =>
      recordRestore(rig.repository, { clusterId: hexId(clusterId), revision: newRevision });
    return { cairn, record };
  };
  return { rig, original, restore };
}

test("a restored copy does not take over the store after the original went on", async (context) => {
  const { rig, original, restore } = await production(context);
  const copy = await restore(3);
  await copy.record();
  await original.client().put("later", "");
  await rig.once(original);
  const before = await rig.store.list();
  await assert.rejects(
    rig.once(copy.cairn),
    /loses revision 4, with changes to 1 key: "later"\. .* --accept-loss/,
  );
  await rig.line(/^ {4}"later"$/);
  assert.deepEqual(await rig.store.list(), before);
  await rig.once(original);
  await rig.once(copy.cairn, { acceptLoss: true });
  await rig.line(/takes over the store .* "later"/);
  await assert.rejects(rig.once(original), /--accept-loss/);
});

test("a copy at another address does not take over, even before the original's next backup", async (context) => {
  const { rig, restore } = await production(context);
  const copy = await restore(3, "test-machine");
  await copy.record();
  await assert.rejects(rig.once(copy.cairn), /the original may still be running/);
});

test("the backup follows a restore that lost nothing, even without a record of it", async (context) => {
  const { rig, restore } = await production(context);
  await rig.once((await restore(3)).cairn);
  await rig.line(/timeline 2 begins/);
});

test("the backup follows a restore of an earlier point only if the restore recorded that loss", async (context) => {
  const { rig, restore } = await production(context);
  const { cairn, record } = await restore(2);
  await assert.rejects(rig.once(cairn), /loses revision 3/);
  await record();
  await rig.once(cairn);
  await rig.line(/timeline 2 begins/);
});

test("a rollback under the same id is pinned, even if it was compacted before the backup saw it", async (context) => {
  const { rig } = await production(context);
  const rolledBack = await rig.cluster();
  for (const key of ["a", "other", "c", "d"]) await rolledBack.client().put(key, "");
  await rolledBack.faults.compact();
  await rig.once(rolledBack);
  const { pins } = await Catalog.load(rig.repository);
  assert.deepEqual(
    pins.map(({ timeline, revision }) => [timeline, revision]),
    [[1, 3]],
  );
});
