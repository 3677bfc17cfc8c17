// Goal: an export has a stopped member's newest data, or fails, and what is written survives a power loss. Method: the
// recorded directory of a killed member, with a lock, or with files that make its log an older copy; a record of the fsyncs.
import assert from "node:assert/strict";
import fs, { existsSync, readFileSync, rmSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join, relative } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { DATABASE, MARKER } from "../../member/directory/layout.ts";
import { nodeDisk } from "../../node/disk.ts";
import { linuxOnly } from "../../node/testing/other-systems.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { exportDirectory } from "../export/directory.ts";
import { copyBuckets } from "./copy-buckets.ts";
import { openDatabase, replaceDatabase, withDatabase } from "./database.ts";
import { exportSnapshot } from "./export.ts";
import { writeMember } from "./write-member.ts";

/** The content of each file in base64, or null for a directory. */
type Fixture = Record<string, string | null>;

function killedMember(): string {
  const root = temporaryDirectory();
  const packed = readFileSync(projectFile("src/testdata/formats/0.1.0/directory.json.gz"));
  for (const [path, content] of Object.entries(JSON.parse(`${gunzipSync(packed)}`) as Fixture))
    if (content !== null) writeFiles(root, { [path]: Buffer.from(content, "base64") });
  return root;
}

test("no snapshot is exported from a running member, or from a log that may not be the newest data", async () => {
  const root = killedMember();
  const [dataDirectory, file] = [join(root, "data"), join(root, "exported.db")];
  const run = () => exportSnapshot({ dataDirectory, walDirectory: "" }, file);
  const refusesWith = async (path: string, reason: RegExp): Promise<void> => {
    writeFiles(dataDirectory, { [path]: "" });
    await assert.rejects(run(), reason);
    rmSync(join(dataDirectory, path));
  };

  const lock = await nodeDisk().lock(join(dataDirectory, "member/cairn/LOCK"));
  await assert.rejects(run(), /is in use/).finally(() => lock.unlock());
  await refusesWith("member/cairn/START-1-OF-1", /mixes old and new files/);
  rmSync(join(dataDirectory, MARKER), { recursive: true });
  await refusesWith(DATABASE, /may be newer than/);
  assert.ok(!existsSync(file));
  assert.equal((await run()).revision, 8);
});

test(
  "a log in a --wal-dir is exported, and each new file and its directory are fsynced",
  linuxOnly("the paths of open files"),
  async (t) => {
    const root = fs.realpathSync(killedMember());
    const synced: string[] = [];
    t.mock.method(fs, "fsyncSync", (fd: number) => {
      const entries = fs.fstatSync(fd).isDirectory() ? fs.readdirSync(`/proc/self/fd/${fd}`) : undefined;
      const name = relative(root, fs.readlinkSync(`/proc/self/fd/${fd}`));
      synced.push(
        `${name}${entries ? `: ${entries}` : ""}`
          .replace(`${process.pid}`, "PID")
          .replace(/0{15}\d-0{15}\d/, "N"),
      );
    });
    syncBuiltinESMExports();
    for (const name of ["wal", "out", "new/snap", "new/wal"])
      fs.mkdirSync(join(root, name), { recursive: true });
    fs.renameSync(join(root, "data/member/cairn"), join(root, "wal/cairn"));
    const [path, lines] = [join(root, "out/db"), [] as string[]];
    const save = (wal: string) => {
      const flags = { string: (name: string) => (name === "data-dir" ? join(root, "data") : wal) };
      return exportDirectory({ flags, output: { out: (line: string) => lines.push(line) } } as never, path);
    };
    await assert.rejects(save(""), /wal-dir/);
    await save(join(root, "wal"));
    assert.match(lines[0]!, /revision 8,/);
    assert.deepEqual(synced.splice(0), ["out/db.PID.part", "out: db"]);

    await withDatabase(await openDatabase(path, "shared", 0), ({ file }) => {
      const members = [{ id: 1n, name: "a", peerUrls: ["http://a:1"], clientUrls: [], isLearner: false }];
      const cluster = { clusterId: 1n, localId: 1n, memberId: 1n, members } as never;
      const target = { snapDirectory: join(root, "new/snap"), walDirectory: join(root, "new/wal") };
      writeMember(file, { ...target, cluster, bump: 0 }, () => {});
      assert.deepEqual(synced.splice(0), [
        "new/snap/db",
        "new/snap/N.snap",
        "new/wal/N.wal",
        "new/snap: N.snap,db",
        "new/wal: N.wal",
      ]);
      replaceDatabase(path, copyBuckets(file));
      assert.deepEqual(synced, ["out/db.tmp.PID", "out: db"]);
    });
    assert.deepEqual(
      ["out/db", "new/snap/db"].map((name) => fs.statSync(join(root, name)).mode & 0o777),
      [0o600, 0o600],
    );
  },
);
