// Goal: flags that name no clear restore point never select the newest one, or any other. Method: the flags alone.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../../cli/flag-set.ts";
import { BACKUP_FLAGS, refuseFlags, wishOf } from "./point-flags.ts";

const NOW = "2026-03-01T09:30:00Z";

function flagsOf(...words: string[]): FlagSet {
  const flags = new FlagSet();
  for (const spec of BACKUP_FLAGS) flags.add(spec);
  assert.equal(flags.parse(words, undefined), undefined);
  return flags;
}

test("a --time must be complete and in the past, and must not compete with a --revision", (t) => {
  t.mock.method(Date, "now", () => Date.parse(NOW));
  assert.equal(wishOf(flagsOf()).time, 0);
  assert.equal(wishOf(flagsOf(`--time=${NOW}`)).time, Date.parse(NOW));
  const wish = wishOf(flagsOf("--revision=5", "--timeline=2", "--full-snapshot=3"));
  assert.deepEqual(wish, { revision: 5, timeline: 2, full: 3, time: 0 });
  assert.throws(() => wishOf(flagsOf("--time=")), /needs a date, a time and a zone/);
  assert.throws(() => wishOf(flagsOf("--time=2026-03-01T09:30:01Z")), /is in the future/);
  assert.throws(() => wishOf(flagsOf(`--time=${NOW}`, "--revision=5")), /mutually exclusive/);
});

test("a restore point is not ignored where it cannot apply", () => {
  refuseFlags(flagsOf(), BACKUP_FLAGS, "needs --store");
  assert.throws(
    () => refuseFlags(flagsOf("--revision=5"), BACKUP_FLAGS, "needs --store"),
    /--revision needs/,
  );
});
