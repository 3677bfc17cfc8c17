// Goal: a step that restores data names whatever else may have later writes. Method: the steps for one damaged member.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DirectoryView } from "../../model/observation.ts";
import { healthy, withDown, withNode } from "../../testing/observe.ts";
import type { Backup, Copy } from "./plan.ts";
import { render } from "./render.ts";
import { machinesOf } from "./situation.ts";

const DAMAGED: Copy = {
  name: "a",
  state: "damaged",
  condition: "partial",
  revision: 9,
  rows: { "9.0": 1 },
  lastRow: "9.0",
  hasDatabase: true,
};
const FILE: Backup = { on: "a", path: "/backup/file", modified: "2027-01-01T00:00:00Z", isProposed: false };

/** Restores the file if `isChosen`, and otherwise salvages the member. */
function restoreStep(file: Backup, isChosen: boolean, facts: Partial<DirectoryView> = {}, own = DAMAGED) {
  const salvage = { needsLaterWrites: false, mayLackKeys: false };
  const directory = {
    dataDirectory: "/data",
    walDirectory: "",
    condition: "damaged",
    isLogMissing: false,
    salvage,
    ...facts,
  } as const;
  const observation = withNode(withDown(healthy(), "all"), { dataDirectory: "/data", directory });
  const scene = {
    observation,
    machines: machinesOf(observation),
    situation: { copies: [own], candidates: [file] },
  };
  const source = isChosen && { backup: file, loss: { text: "The loss is unknown.", isChosen: false } };
  return render([{ do: "restore", on: "a", gone: [], ...source }], scene).at(-1)!;
}

test("a salvage asks if another copy may have later writes", () => {
  const textBeside = (revision: number) =>
    restoreStep({ ...FILE, revision, rows: { "9.0": 1 }, isPacked: true }, false).text;
  assert.match(textBeside(10), /\/backup\/file may have later writes/);
  assert.doesNotMatch(textBeside(8), /may have later writes/);
});

test("the choice of a copy lists a damaged member whose writes the copy is not known to have", () => {
  const lastLine = (checksum: number) =>
    restoreStep({ ...FILE, revision: 10, rows: { "9.0": checksum } }, true).items!.at(-1)!;
  assert.match(lastLine(2), /^\/data of a \(revision 9\) is damaged.*--keep a/);
  assert.match(lastLine(1), /used here/);
});

const OF_ETCD = { format: "etcd", isSalvageable: true } as const;

test("a salvage of etcd names the snapshot that its WAL may continue", () => {
  const file = { ...FILE, revision: 8 };
  assert.match(restoreStep(file, false, OF_ETCD).text, /`cairn restore \/backup\/file`: it replays/);
  assert.doesNotMatch(restoreStep(file, false).text, /replays/);
  for (const unfit of [{ on: "b" }, { isDirectory: true }, { distrust: "kube" }, { rows: { "9.0": 2 } }])
    assert.doesNotMatch(restoreStep({ ...file, ...unfit }, false, OF_ETCD).text, /replays/);
});

test("a member without its WAL is exported, because a restore would refuse it", () => {
  const { command, text } = restoreStep(FILE, false, { ...OF_ETCD, isLogMissing: true });
  assert.equal(command, "cairn export --data-dir=/data salvaged.db");
  assert.match(text, /Move \/data\/member away .*`cairn restore salvaged.db`/);
  assert.doesNotMatch(text, /replays/);
});

test("the loss of an unreadable database is left to the restore that reads its WAL", () => {
  const textOf = (facts: Partial<DirectoryView>, revision?: number) =>
    restoreStep({ ...FILE, isProposed: true }, true, facts, { ...DAMAGED, revision }).text;
  assert.match(textOf(OF_ETCD), /continues this snapshot. If data may be lost, the command lists it/);
  assert.match(textOf(OF_ETCD, 9), /The loss is unknown/);
  assert.match(textOf({}), /not mounted.*The loss is unknown/);
});
