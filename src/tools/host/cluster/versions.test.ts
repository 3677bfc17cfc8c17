// Goal: each version gets the warning of its worst bug. Method: the releases on both sides of each fix.
import assert from "node:assert/strict";
import { test } from "node:test";
import { knownFault } from "./versions.ts";

test("a version is warned of until the release that fixes it", () => {
  const faults = {
    "3.5.2": /killed: upgrade it to 3\.5\.26 or later$/,
    "3.5.3": /defragmentation/,
    "3.5.5": /defragmentation/,
    "3.5.6": /upgraded to 3\.6/,
    "3.5.25-k3s1": /upgraded to 3\.6/,
    "3.6.10": /upgraded to 3\.7/,
  };
  for (const [version, text] of Object.entries(faults))
    assert.match(knownFault(version) ?? "", text, version);
  for (const version of ["3.5.26", "3.6.11", "3.7.0", ""])
    assert.equal(knownFault(version), undefined, version);
});
