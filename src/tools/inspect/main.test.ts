// Goal: `cairn inspect` names the directory with the most data, and `cairn export` saves it, but a damaged one only with
// consent. Method: the commands run in this process on the files of a killed member, whole or cut off, and on a
// recorded backup.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { commandTree, exitCodeOf } from "../../cli/execute.ts";
import { DIRECTORY, fill, newDisk, open } from "../../member/testing/snapshots.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { ETCDUTL } from "../etcdutl/commands.ts";
import { ROOT as EXPORT } from "../export/main.ts";
import { ROOT } from "./main.ts";

const root = temporaryDirectory();

/** `@` stands for the directory of all files. */
async function run(line: string, expected = 0): Promise<string> {
  let text = "";
  const write = (part: string | Uint8Array): void => {
    text += part;
  };
  const words = line.split(" ").map((word) => word.replace("@", root));
  const tree = commandTree({ inspect: ROOT, export: EXPORT }[words[0]!] ?? ETCDUTL);
  assert.equal(await exitCodeOf(tree, words, { out: write, err: write }), expected, `${line}\n${text}`);
  return text.replaceAll(root, "@");
}

test("copies are ranked by their data, and a damaged one is exported only with --accept-loss", async () => {
  const disk = newDisk();
  const member = await open(disk);
  await fill(member, "k", 5);
  for (const [copy, lost] of Object.entries({ whole: "", more: "k-4", less: "k-2" }))
    for (const name of await disk.list(DIRECTORY)) {
      let bytes = Buffer.from(disk.bytesOf(`${DIRECTORY}/${name}`));
      if (lost !== "" && bytes.includes(lost)) bytes = bytes.fill(0, 0, 64).subarray(0, bytes.indexOf(lost));
      writeFiles(join(root, copy), { [`member/cairn/${name}`]: bytes });
    }
  await member.close();

  const text = await run("inspect @/whole");
  assert.match(
    text,
    /^condition +whole$.*^last entry +term 2, index 9\ncommitted +8\nrevision +6\nkeys +5$/ms,
  );
  assert.match(await run("inspect @/less @/more", 1), /^@\/more has the most: 4 keys at revision 5\.$/m);
  const all: Record<string, unknown>[] = JSON.parse(await run("inspect @/more @/whole --output=json", 1));
  assert.deepEqual(
    all.map(({ condition, hasMost }) => `${condition} ${hasMost}`),
    ["damaged false", "whole true"],
  );

  assert.equal(
    await run("export --data-dir @/whole @/whole.db"),
    "Snapshot saved at @/whole.db: revision 6, 5 keys.\n",
  );
  assert.match(await run("export --data-dir @/more @/whole.db --accept-loss", 1), /whole.db exists/);
  for (const path of ["whole.db", "whole/member/snap/db"])
    assert.match(await run(`snapshot status @/${path}`), /^\w+, 6, 5, /m);
  assert.match(await run("export --data-dir @/more @/left.db", 1), /nothing was saved/);
  assert.match(await run("export --data-dir @/more @/left.db --accept-loss"), /revision \d{10,}, 4 keys/);
  assert.match(await run("hashkv @/left.db"), /^\d+, (\d{10,}), \1\n/);
  assert.deepEqual(readdirSync(root), ["left.db", "less", "more", "whole", "whole.db"]);
});

test("a backup is exported at the chosen revision, with the chosen history", async () => {
  const packed = readFileSync(projectFile("src/testdata/formats/0.1.0/backup.json.gz"));
  for (const [path, content] of Object.entries<string | null>(JSON.parse(`${gunzipSync(packed)}`)))
    if (content && path.startsWith("plain/")) writeFiles(root, { [path]: Buffer.from(content, "base64") });
  const line = "export --store @/plain --revision 7 @/7.db --compact-revision";
  assert.match(await run(`${line} 8`, 2), /must not be above 7/);
  const [, hash] = /HashKV (\d+)/.exec(await run(`${line} 7`))!;
  assert.equal(await run("hashkv @/7.db"), `${hash}, 7, 7\n`);
});

test("an ambiguous command line is refused", async () => {
  for (const [line, reason] of Object.entries({
    inspect: /specify a data directory/,
    "inspect a b --wal-dir c": /belongs to one data directory/,
    "export --data-dir a --store b @/file": /specify one source/,
    "export --data-dir= @/file": /must not be an empty string/,
    "export --data-dir a --revision 2 @/file": /--revision does not apply to --data-dir/,
    "export --data-dir a -": /standard output/,
  }))
    assert.match(await run(line, 2), reason);
});
