// Goal: the old data is moved only while no member runs, and only when the new data is complete and was read back. Method:
// the two steps of a restore on a real directory, with a lock, a missing disk or a changed byte between them.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { test } from "node:test";
import { newCluster } from "../../member/membership/initial-cluster.ts";
import { nodeDigest } from "../../node/digest.ts";
import { nodeDisk } from "../../node/disk.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { type ByteSource, bytesSource } from "../../storage/bbolt/reader.ts";
import { PEER_URL, snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { replaceData, stage } from "./data-directory.ts";

const cluster = newCluster(new Map([["a", [PEER_URL]]]), "a", "token", nodeDigest().sha1);
const receipt = {
  ...{ source: "", time: 0, clusterId: "1", revision: 2, stopped: [], gone: [] },
  ...{ givesUpNewerWrites: false, isBehindBackup: false, hadAcceptLoss: false, isFinished: false },
};

function setup() {
  const root = temporaryDirectory();
  writeFiles(root, { "data/member/old": "old data", "wal/cairn/MANIFEST": "old log" });
  const place = { dataDirectory: `${root}/data`, walDirectory: `${root}/wal`, owner: undefined };
  const history = new History();
  history.write({ key: "key", value: "the value" });
  const bytes = snapshotOf(history);
  const run = (snapshot: ByteSource = bytesSource(bytes)) => stage(place, { snapshot, cluster, receipt });
  const hasOldData = (): boolean =>
    ["data/member/old", "wal/cairn/MANIFEST"].every((path) => existsSync(`${root}/${path}`));
  return { root, place, bytes, run, hasOldData };
}

test("the data of a running member is not replaced, nor that whose new log is out of reach", async () => {
  const { root, place, run, hasOldData } = setup();
  const whileRunning = async (step: () => Promise<unknown>): Promise<void> => {
    const lock = await nodeDisk().lock(`${root}/wal/cairn/LOCK`);
    await assert.rejects(step(), /is in use: stop this member first/).finally(() => lock.unlock());
  };
  await whileRunning(run);
  assert.deepEqual(readdirSync(place.dataDirectory), ["member"]);
  await run();
  await whileRunning(() => replaceData(place));
  await assert.rejects(
    async () => replaceData({ ...place, walDirectory: root }),
    /finish it with that --wal-dir/,
  );
  renameSync(`${root}/wal/restoring`, `${root}/unmounted`);
  await assert.rejects(replaceData(place), /restoring is missing: mount its disk/);
  assert.ok(hasOldData());

  renameSync(`${root}/unmounted`, `${root}/wal/restoring`);
  const [member, log] = await replaceData(place);
  assert.deepEqual(
    [`${member}/old`, `${log}/cairn/MANIFEST`].map((path) => readFileSync(path, "utf8")),
    ["old data", "old log"],
  );
  assert.ok(existsSync(`${root}/data/member/snap/db`));
});

test("new data that differs from its source in one bit is discarded", async () => {
  const { root, place, bytes, run, hasOldData } = setup();
  const wrong = Buffer.from(bytes);
  wrong[wrong.indexOf("the value")]! ^= 1;
  // The receipt is written after the database, and before the comparison.
  const read = (at: number, length: number): Uint8Array =>
    (existsSync(`${root}/data/member.restoring/restored.json`) ? bytes : wrong).subarray(at, at + length);
  await assert.rejects(run({ size: bytes.length, read }), /differs from what was written/);
  assert.deepEqual(
    [readdirSync(place.dataDirectory), readdirSync(place.walDirectory)],
    [["member"], ["cairn"]],
  );
  assert.ok(hasOldData());
});
