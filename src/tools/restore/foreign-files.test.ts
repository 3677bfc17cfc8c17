// Goal: the links and records that the member's user can leave make no tool copy, move or delete root's files. Method:
// plant them, and run the step of each command that meets them.
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { test } from "node:test";
import { RESTORE_FENCE } from "../../member/directory/layout.ts";
import { AS_ROOT, serviceDirectory, serviceLink, twoUsers } from "../../node/testing/other-user.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import type { Key } from "../backup/format/key.ts";
import { pack, unpack } from "../backup/format/packing.ts";
import { Repository } from "../backup/repository.ts";
import { DirectoryStore } from "../backup/store/directory.ts";
import type { Next } from "../host/procedure/plan.ts";
import { safetyCopySteps } from "../host/procedure/safety-copy.ts";
import { paths, readState, writeState } from "../lab-state/layout.ts";
import { readFence } from "./fence.ts";

const RECEIPT = {
  source: "",
  time: 0,
  clusterId: "1",
  revision: 1,
  stopped: [],
  gone: [],
  isFinished: false,
};
const FENCE = { walDirectory: "", label: "before-restore-1", isVacated: false, receipt: RECEIPT };

function plantFence(dataDirectory: string, changes: object, walDirectory = ""): ReturnType<typeof readFence> {
  writeFiles(dataDirectory, { [RESTORE_FENCE]: JSON.stringify({ ...FENCE, ...changes }) });
  return readFence({ dataDirectory, walDirectory });
}

test("the safety copy takes no file of root through a link", AS_ROOT, () => {
  const { home, secrets } = twoUsers();
  serviceDirectory(`${home}/member`);
  serviceLink(secrets, `${home}/member/link`);
  assert.throws(
    () => safetyCopySteps({ dataDirectory: home, walDirectory: "" }, {} as Next),
    /Remove the link/,
  );
});

test("the record of an interrupted restore chooses neither a path nor an owner", () => {
  const directory = temporaryDirectory();
  assert.equal(plantFence(directory, { owner: { uid: 7, gid: 7 } })?.owner?.uid, fs.statSync(directory).uid);
  for (const changes of [
    { label: "before-restore-1/../../x" },
    { walDirectory: 1 },
    { receipt: { ...RECEIPT, time: 1e99 } },
  ])
    assert.throws(() => plantFence(directory, changes), /is damaged/);
});

test("a recorded WAL directory must be the user's own, or be confirmed by --wal-dir", AS_ROOT, () => {
  const { top, home, secrets } = twoUsers();
  assert.throws(() => plantFence(home, { walDirectory: secrets }), /specify it with --wal-dir/);
  assert.equal(plantFence(home, { walDirectory: secrets }, secrets)?.walDirectory, secrets);
  serviceDirectory(`${top}/wal`);
  assert.equal(plantFence(home, { walDirectory: `${top}/wal` })?.walDirectory, `${top}/wal`);
});

test("pruning deletes nothing outside the store", AS_ROOT, async () => {
  const { home, secrets } = twoUsers();
  for (const name of [".unfinished", "log"]) serviceLink(secrets, `${home}/${name}`);
  await assert.rejects(new DirectoryStore(home).sweep(), /Remove the link/);
  await assert.rejects(new DirectoryStore(home).delete("log/file"), /Remove the link/);
  assert.deepEqual(fs.readdirSync(secrets), ["file"]);
});

test("a backup's record names no object outside the store", async () => {
  const repository = new Repository(new DirectoryStore(temporaryDirectory()), undefined);
  const numbers = { time: 0, timeline: 1, revision: 1, size: 1, elapsedMillis: 0 };
  const record = { ...numbers, sha256: "", lastRowsSha256: "", authState: "", watchId: "" };
  await repository.writeRecord("bases", { ...record, number: 1, snapshot: "snapshots/000001-ab.db.gz" });
  await repository.writeRecord("bases", { ...record, number: 2, snapshot: "../secrets/file" });
  await repository.readRecord("bases", 1);
  await assert.rejects(repository.readRecord("bases", 2), /not a valid record/);
});

test("an unencrypted object is no reason to drop the key", async () => {
  const object = Buffer.from(await pack("a", Buffer.of(), undefined));
  await assert.rejects(
    unpack("a", object, {} as Key),
    ({ message }: Error) => /forged/.test(message) && !/omit/.test(message),
  );
});

test("the lab neither believes nor uses another user's directory", AS_ROOT, () => {
  const { top, home } = twoUsers();
  for (const directory of [top, home])
    fs.writeFileSync(paths(directory).state, '{"lesson":"","processes":[]}');
  assert.equal(readState(home), undefined);
  assert.throws(() => writeState(home, readState(top)!), /another user can change/);
});
