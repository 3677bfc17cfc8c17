// Goal: `cairn member repair-directory` reaches the member's files wherever root has put them, and never gives the member's
// user anything else. Method: real files of two users, and a member that is described by its unit.
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { test } from "node:test";
import { AS_ROOT, SERVICE, serviceLink, twoUsers } from "../../node/testing/other-user.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { repairDirectory } from "./repair-directory.ts";

/** `author` is the user who can choose the flags. */
function repair(dataDirectory: string, author?: number): Promise<void> {
  const place = { dataDirectory, walDirectory: "" };
  const settings = { ...place, kind: "unit", source: "etcd.yml", flags: {}, user: `${SERVICE.uid}`, author };
  const line = () => ({ on: "a", command: "" });
  const run = { applies: true, print() {}, onStep() {}, here: line, again: line };
  return repairDirectory({ ...run, local: { ...place, name: "a", settings } } as unknown as Procedure);
}

function memberIn(directory: string): string[] {
  const parts = ["", "/member", "/member/snap", "/member/snap/db"].map((part) => directory + part);
  fs.mkdirSync(parts[2]!, { recursive: true });
  fs.writeFileSync(parts[3]!, "");
  return parts;
}

const ownersOf = (paths: readonly string[]): number[] => [
  ...new Set(paths.map((path) => fs.statSync(path).uid)),
];

test(
  "the files behind root's link are given to the member, and root's own beside them are not",
  AS_ROOT,
  async () => {
    const { top } = twoUsers();
    const parts = memberIn(`${top}/volume`);
    fs.writeFileSync(`${top}/volume/notes`, "");
    fs.symlinkSync(`${top}/volume`, `${top}/data`);
    await repair(`${top}/data`);
    assert.deepEqual([ownersOf(parts), ownersOf([`${top}/volume/notes`])], [[SERVICE.uid], [0]]);
  },
);

test("neither a link nor the settings of the member's user gain root's directory", AS_ROOT, async () => {
  const { top, home, secrets } = twoUsers();
  const parts = memberIn(`${top}/other`);
  serviceLink(`${top}/other`, `${home}/data`);
  await assert.rejects(repair(`${home}/data`), /controls the link/);
  for (const path of [`${top}/other`, `${home}/../other`, `${home}/..`])
    await assert.rejects(repair(path, SERVICE.uid), /owns neither that directory nor its parent/);
  await assert.rejects(repair(secrets), /does not look like a member's directory/);
  assert.deepEqual(ownersOf([...parts, top, secrets]), [0]);
});
