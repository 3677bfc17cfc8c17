// Goal: an upgrade skips no release, and goes back only where the formats allow it. Method: pairs of releases.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CAIRN_VERSION } from "../../base/version.ts";
import { VERSION } from "../../core/mvcc/checkpoint-format.ts";
import { JOURNAL_FORMAT } from "../../ports/journal.ts";
import { BACKUP_FORMAT } from "../backup/format/packing.ts";
import { RELEASES, stepProblem } from "./releases.ts";

const ALL = { checkpoint: true, journal: true, backup: true };

test("the last release of the table is this one, with the formats that it writes", () => {
  const version = CAIRN_VERSION.replace(/\.\d+$/, "");
  assert.deepEqual(RELEASES.at(-1), {
    version,
    checkpoint: VERSION,
    journal: JOURNAL_FORMAT,
    backup: BACKUP_FORMAT,
  });
});

test("a member goes to another build, a patch or the next release, but no further", () => {
  for (const to of ["0.2.0+bb", "0.2.7+bb", "0.3.0+bb"])
    assert.equal(stepProblem("0.2.0+aa", to, ALL), undefined, to);
  for (const to of ["0.4.0", "1.0.0"]) assert.equal(stepProblem("0.3.1+aa", to, ALL), undefined, to);
  assert.match(stepProblem("0.1.0+aa", "0.3.0+bb", ALL)!, /release 0\.2 is between them/);
  for (const to of ["0.5.0", "1.1.0", "0.1.0"])
    assert.match(stepProblem("0.3.0", to, ALL)!, /one release at a time/, to);
});

test("a member goes back unless the older release cannot read what is stored", () => {
  assert.match(stepProblem("0.3.0", "0.2.0", ALL)!, /cannot read the backup store/);
  assert.equal(stepProblem("0.3.0", "0.2.0", { ...ALL, backup: false }), undefined);
  assert.match(stepProblem("0.4.0", "0.3.0", ALL)!, /does not know the formats of 0\.4\.0/);
});
