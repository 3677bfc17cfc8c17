// Goal: the tools return a stopped member's newest data or fail, and no member starts on an incomplete restore. Method:
// the real programs on real directories.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { refuseIncomplete } from "../../member/directory/start-check.ts";
import { fill, newDisk, open } from "../../member/testing/snapshots.ts";
import { nodeDisk } from "../../node/disk.ts";
import { builtFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { replaceFile } from "../../storage/log/files/replace-file.ts";

const root = temporaryDirectory();

function run(line: string, expected = 0): string {
  const [name, ...args] = line.split(" ");
  const program = builtFile(`bin/${name}`);
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], {
    cwd: root,
    encoding: "utf8",
  });
  assert.equal(status, expected, stderr);
  return expected === 0 ? stdout : stdout + stderr;
}

test("export and etcdutl read the log of a killed member, also in its --wal-dir", async () => {
  const [simulated, disk, wal] = [newDisk(), nodeDisk(), join(root, "wal")];
  const member = await open(simulated, wal);
  await fill(member, "k", 5);
  const revision = member.replica.store.currentRevision;
  for (const from of [`${wal}/cairn`, "/data/member/snap/.touch"]) {
    const to = from.startsWith(wal) ? from : root + from;
    const files = (await simulated.list(from)).map((name) => ({
      name,
      bytes: simulated.bytesOf(`${from}/${name}`),
    }));
    await disk.makeDirectory(to);
    for (const { name, bytes } of files) await replaceFile(disk, to, name, bytes);
  }
  await member.close();

  assert.match(
    run("cairn export --data-dir data out.db"),
    new RegExp(`revision ${revision},(?!.*quota)`, "s"),
  );
  assert.match(run("cairn export --data-dir data out.db", 1), /out.db exists/);
  assert.equal(JSON.parse(run("etcdutl snapshot status data/member/snap/db -w json")).revision, revision);
  run("etcdutl snapshot restore data/member/snap/db --data-dir new");
  assert.equal(run("etcdutl hashkv new/member/snap/db"), run("etcdutl hashkv data/member/snap/db"));
  assert.match(run("etcdutl migrate --data-dir data --target-version 3.6", 1), /cairn export/);

  // The log's directory cannot be created below a file.
  run("etcdutl snapshot restore out.db --data-dir half --wal-dir out.db/wal", 1);
  await assert.rejects(refuseIncomplete(disk, join(root, "half"), ""), /restore .* has not finished/);
  assert.equal(existsSync(join(root, "new/member/snap/.touch")), false);

  for (const [name, lost] of [
    ["less", "k-2"],
    ["more", "k-4"],
  ] as const) {
    const segment = join(root, name, "member/cairn/0000000001.segment");
    cpSync(`${wal}/cairn`, join(segment, ".."), { recursive: true });
    const bytes = readFileSync(segment);
    writeFileSync(segment, bytes.fill(0, 0, 64).subarray(0, bytes.indexOf(lost)));
  }
  assert.match(run("cairn inspect less more", 1), /^more has the most: 4 keys at revision 5/m);
  const printed = /nothing was saved.* run: (.*)/.exec(run("cairn export --data-dir more left.db", 1))![1]!;
  assert.match(run(printed), /^Lost: .*Snapshot saved at left.db: revision \d{10,}, 4 keys/ms);

  renameSync(join(root, "new/member/wal"), join(root, "lost-wal"));
  const salvage = /^salvage +keeps 5 keys.*: (cairn .*)$/m.exec(run("cairn inspect new", 1))![1]!;
  assert.match(run(`${salvage} --accept-loss`), /Snapshot saved at salvaged.db: .* 5 keys/);

  renameSync(wal, `${wal}.away`);
  assert.match(run("cairn export --data-dir data none.db", 1), /is missing or empty/);
  assert.doesNotMatch(readdirSync(root).join(), /none/);
});
