// Goal: the old data is moved only while no member runs, and only when the new data is complete and was read back. Method:
// the two steps of a restore on a real directory, with a lock, a missing disk, a changed byte or a failed rename.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { test } from "node:test";
import { newCluster } from "../../member/membership/initial-cluster.ts";
import { joinMarkerPath } from "../../member/membership/join-marker.ts";
import { nodeDigest } from "../../node/digest.ts";
import { nodeDisk } from "../../node/disk.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { type ByteSource, bytesSource } from "../../storage/bbolt/reader.ts";
import { PEER_URL, snapshotOf } from "../backup/testing/model.ts";
import { History } from "../host/testing/history.ts";
import { replaceData, stage } from "./data-directory.ts";
import { readFence } from "./fence.ts";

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

test("all files of the old member are set aside, and no others, also if the replacement is interrupted", async () => {
  const { root, place, run } = setup();
  const marker = joinMarkerPath("data");
  const inLog = ["1.wal", "2.wal.broken", "cairn.import/x", "cairn/MANIFEST", "notes/x", "set-aside/x"];
  const files = [marker, "data/notes", ...inLog.map((name) => `wal/${name}`)];
  writeFiles(root, Object.fromEntries(files.map((path) => [path, "old"])));
  await run();
  const { label } = readFence(place)!;
  // A file cannot replace a directory, so the first attempt fails between the old data and the new.
  writeFiles(root, { "wal/restoring/notes": "" });
  await assert.rejects(replaceData(place), /refuses to start until/);
  rmSync(`${root}/wal/restoring/notes`);
  const kept = [`data/member.${label}`, `wal/set-aside.${label}`, `wal/${label}`];
  assert.deepEqual(
    await replaceData(place),
    kept.map((path) => `${root}/${path}`),
  );
  const found = readdirSync(root, { recursive: true }).filter((path) => statSync(`${root}/${path}`).isFile());
  assert.deepEqual(found.filter((path) => !/^data\/member\/|^wal\/0|LOCK$|\.tmp$/.test(`${path}`)).sort(), [
    ...[`${marker}.${label}`, `${kept[0]}/old`, "data/notes"],
    ...[...inLog.slice(0, 4).map((name) => `${kept[2]}/${name}`), "wal/notes/x", `${kept[1]}/x`],
  ]);
  assert.ok(found.includes("wal/0000000000000000-0000000000000000.wal"));
});
