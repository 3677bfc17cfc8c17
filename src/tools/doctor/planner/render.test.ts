// Goal: a step that restores data names whatever else may have later writes. Method: the steps for one damaged member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { healthy, withDown, withNode } from "../testing/observe.ts";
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
function restoreStep(file: Backup, isChosen: boolean) {
  const salvage = { needsLaterWrites: false, mayLackKeys: false };
  const directory = {
    dataDirectory: "/data",
    walDirectory: "",
    condition: "damaged",
    isLogMissing: false,
    salvage,
  } as const;
  const observation = withNode(withDown(healthy(), "all"), { dataDirectory: "/data", directory });
  const scene = {
    observation,
    machines: machinesOf(observation),
    situation: { copies: [DAMAGED], candidates: [file] },
  };
  return render([{ do: "restore", on: "a", gone: [], ...(isChosen && { backup: file }) }], scene).at(-1)!;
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
