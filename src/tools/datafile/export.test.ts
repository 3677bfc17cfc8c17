// Goal: an export has a stopped member's newest data, or fails. Method: the recorded directory of a killed member, with a
// lock, or with files that make its log an older copy.
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { DATABASE, MARKER } from "../../member/directory/layout.ts";
import { nodeDisk } from "../../node/disk.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { exportSnapshot } from "./export.ts";

/** The content of each file in base64, or null for a directory. */
type Fixture = Record<string, string | null>;

test("no snapshot is exported from a running member, or from a log that may not be the newest data", async () => {
  const root = temporaryDirectory();
  const packed = readFileSync(projectFile("src/testdata/formats/0.1.0/directory.json.gz"));
  for (const [path, content] of Object.entries(JSON.parse(`${gunzipSync(packed)}`) as Fixture))
    if (content !== null) writeFiles(root, { [path]: Buffer.from(content, "base64") });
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
