// Goal: every old copy is listed, and nothing from which a server would start. Method: trees of files with the real names.
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { after, test } from "node:test";
import { posixOnly } from "../../../node/testing/other-systems.ts";
import { oldCopiesNotice, oldCopiesOf } from "./old-copies.ts";

const POSIX = posixOnly("links and paths of Linux");
const scratch = fs.mkdtempSync(join(tmpdir(), "cairn-copies-"));
after(() => fs.rmSync(scratch, { recursive: true }));

const MARKER = "member/snap/.touch/notice";
const SEGMENT = "cairn/0000000001.segment";
const ETCD = ["member/wal/0-0.wal", "member/snap/2-9.snap"];
const FROZEN = "member/snap/db.frozen-at-import";

function tree(files: readonly string[]): string {
  const root = fs.mkdtempSync(join(scratch, "data-"));
  for (const file of files) {
    fs.mkdirSync(dirname(join(root, file)), { recursive: true });
    fs.writeFileSync(join(root, file), "x".repeat(1000));
  }
  return root;
}

function listed(root: string, wal = ""): string[][] {
  const { superseded, setAside } = oldCopiesOf({ dataDirectory: root, walDirectory: wal && join(root, wal) });
  return [superseded, setAside].map((paths) => paths.map((path) => relative(root, path)));
}

test("etcd's files are listed after an import, and so are the copies of repairs", POSIX, () => {
  const copies = [
    "member.before-restore-1",
    "member.before-start-1",
    "member.healed-1",
    "set-aside/1-damaged",
  ];
  const old = [...ETCD, FROZEN, `member/${SEGMENT}.damaged`];
  const others = [MARKER, `member/${SEGMENT}`, "set-aside/repairs", "member.bak/db", "member/snap/backup.db"];
  const root = tree([...old, ...others, ...copies.map((copy) => `${copy}/file`)]);
  assert.deepEqual(listed(root), [old, copies]);
});

test(
  "only files that the data continues are recommended for removal, and never the copy of a repair",
  POSIX,
  () => {
    const notice = (...more: string[]): string =>
      oldCopiesNotice({ dataDirectory: tree([MARKER, `member/${SEGMENT}`, ...more]), walDirectory: "" }) ??
      "";
    assert.equal(notice(), "");
    assert.match(notice(FROZEN), /To remove them, run "cairn member clean/);
    for (const copy of ["member.before-restore-1", "member.healed-1", "set-aside/1-damaged"]) {
      const text = notice(FROZEN, `${copy}/file`);
      assert.ok(text.includes(`${copy} may be the only copy of writes`), text);
      assert.match(text, /keep them.*restore-keys.*no key is missing, "cairn member clean/);
    }
  },
);

test("the files beyond the end of a copy are not superseded", POSIX, () => {
  const root = tree(["member/cairn/0000000002.segment.later"]);
  const { superseded, later } = oldCopiesOf({ dataDirectory: root, walDirectory: "" });
  assert.deepEqual([superseded, later], [[], [join(root, "member/cairn/0000000002.segment.later")]]);
});

test("a --wal-dir is searched too", POSIX, () => {
  const root = tree([
    MARKER,
    `log/${SEGMENT}`,
    "log/0-0.wal",
    "log/before-start-1/file",
    "log/wal.healed-1/file",
  ]);
  assert.deepEqual(listed(root, "log"), [["log/0-0.wal"], ["log/before-start-1", "log/wal.healed-1"]]);
});

for (const [state, files] of Object.entries({
  "etcd uses them": ["member/snap/db"],
  "the import is unfinished": ["member/snap/db", MARKER, `member/${SEGMENT}`],
  "Cairn's log is lost": [FROZEN, MARKER],
}))
  test(`etcd's files are not listed if ${state}`, POSIX, () => {
    assert.deepEqual(listed(tree([...ETCD, ...files])), [[], []]);
  });

test("the data behind a link that was set aside is named, and is never listed for deletion", POSIX, () => {
  for (const link of ["member.healed-1", "member.healed-1/wal"]) {
    const [root, volume] = [tree([`member/${SEGMENT}`]), fs.realpathSync(tree(ETCD))];
    fs.mkdirSync(dirname(join(root, link)), { recursive: true });
    fs.symlinkSync(volume, join(root, link));
    const copies = oldCopiesOf({ dataDirectory: root, walDirectory: "" });
    assert.deepEqual(copies, { superseded: [], later: [], notes: [], setAside: [], linked: [volume] });
  }
});

test("a copy that the member uses through a link is not listed", POSIX, () => {
  const root = tree([`member.healed-1/${SEGMENT}`]);
  fs.symlinkSync("member.healed-1", join(root, "member"));
  assert.deepEqual(listed(root), [[], []]);
});
