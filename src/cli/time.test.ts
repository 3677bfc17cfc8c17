// Goal: a time is read as the program that printed it means it, or not at all. Method: tables of texts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTime } from "./time.ts";

const TIME = Date.UTC(2026, 2, 1, 13, 30);

test("the forms of RFC 3339, date, PostgreSQL, git, Go and systemd give the same time", () => {
  for (const text of [
    "2026-03-01T13:30:00Z",
    "2026-03-01T13:30Z",
    "2026-03-01 14:30:00+01:00",
    "2026-03-01T14:30:00+0100",
    "2026-03-01 14:30:00+01",
    "2026-03-01 08:00:00 -0530",
    "2026-03-01T14:30:00,000000000+01:00",
    "2026-03-01 14:30:00.000123 +0100 CET",
    "2026-03-01 16:30:00 +0300 +03",
    "2026-03-01 19:15:00 +0545 +0545",
    "Sun 2026-03-01 13:30:00 UTC",
    "Sun Mar  1 13:30:00 UTC 2026\n",
    "Sun Mar  1 02:30:00 PM CET 2026",
    "Sun Mar  1 10:30:00 -03 2026",
    "Sun  1 Mar 13:30:00 GMT 2026",
    "Sun 01 Mar 2026 08:30:00 AM EST",
    "Mon 02 Mar 2026 12:30:00 AM AEDT",
    "Sun, 01 Mar 2026 14:30:00 +0100",
  ])
    assert.equal(parseTime(text), TIME, text);
  assert.equal(parseTime("2026-03-01T13:30:00.25Z"), TIME + 250);
});

test("a time without a zone, or one that does not exist, is rejected", () => {
  for (const text of [
    "",
    "2026-03-01",
    "2026-03-01 13:30:00",
    "2026-03-01 01:30:00 PM",
    "2026-03-01 13:30:00 PM UTC",
    "2026-02-30T13:30:00Z",
    "2026-03-01T24:30:00Z",
    "2026-03-01T13:30:00+2500",
    "Sun Mai  1 13:30:00 UTC 2026",
    "Sun Mar  1 13:30:00 XYZ 2026",
  ])
    assert.equal(parseTime(text), undefined, text);
});

test("an abbreviation with several meanings follows this machine's time zone, or is rejected", (t) => {
  const { TZ } = process.env;
  t.after(() => (TZ === undefined ? delete process.env["TZ"] : Object.assign(process.env, { TZ })));
  for (const [zone, text, expected] of [
    ["America/Chicago", "07:30:00 CST", TIME],
    ["Asia/Shanghai", "21:30:00 CST", TIME],
    ["Asia/Kolkata", "19:00:00 IST", TIME],
    ["Europe/Berlin", "14:30:00 IST", undefined],
    ["UTC", "07:30:00 CST", undefined],
  ] as const) {
    process.env["TZ"] = zone;
    assert.equal(parseTime(`Sun Mar  1 ${text} 2026`), expected, zone);
  }
});
