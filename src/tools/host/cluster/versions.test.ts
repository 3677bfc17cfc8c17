// Goal: each version gets the warning of its worst bug. Method: the releases on both sides of each fix.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SERVER_VERSION } from "../../../base/version.ts";
import { firstToAgree, knownFault } from "./versions.ts";

test("a version is warned of until the release that fixes it", () => {
  const faults = {
    "3.5.2": /killed: upgrade it to 3\.5\.31 or later$/,
    "3.5.3": /defragmentation/,
    "3.5.5": /defragmentation/,
    "3.5.6": /upgraded to 3\.6/,
    "3.5.25-k3s1": /upgraded to 3\.6/,
    "3.6.10": /upgraded to 3\.7/,
    "3.5.27": /stale reads/,
    "3.5.28": /learner/,
    "3.5.30": /learner/,
    "3.6.11": /learner/,
    "3.7.4": /power fails/,
  };
  for (const [version, text] of Object.entries(faults))
    assert.match(knownFault(version) ?? "", text, version);
  for (const version of ["3.5.31", "3.6.12", "3.7.5", SERVER_VERSION, ""])
    assert.equal(knownFault(version), undefined, version);
});

test("an etcd that applies requests which Cairn rejects is told its first patch release that agrees", () => {
  assert.deepEqual(
    ["3.5.32", "v3.6.5-0", "3.7.0", "3.5.33", "3.6.14", "3.7.5", "3.8.0", ""].map(firstToAgree),
    ["3.5.33", "3.6.14", "3.7.1", ...Array(5).fill(undefined)],
  );
});
