// Goal: --prefix-quota-bytes accepts the usual units, and never ignores a mistake. Method: tables.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parsed } from "../base/go/values.ts";
import { parsePrefixQuotas } from "./prefix-quotas.ts";

test("a quota is a prefix and a size, in bytes or with a unit", () => {
  const expected = Object.entries({ "/a/": 7, "b=c": 2000, "\xc3\xa9/": 3 << 20, d: 2 ** 30, "e *": 1 });
  assert.deepEqual(
    parsePrefixQuotas("/a/=7,b=c=2kB, é/=3MiB,d=1Gi,e\\x20\\x2A=1"),
    parsed(expected.map(([prefix, quotaBytes]) => ({ prefix, quotaBytes }))),
  );
});

test("a malformed list is refused", () => {
  const many = Array.from({ length: 257 }, (_, n) => `${n}=1`).join();
  for (const text of [
    "a",
    "=1",
    "a=",
    "a=0",
    "a=-1",
    "a=1.5G",
    "a=1m",
    "a=1,",
    "a=1,a=2",
    ...["/a/=1k /b/=1k", "/a/=1k;/b/=1k", "/a/=1k\n/b/=1k", "/a/=1k/b/=1k", "/a/ =1k", "/a/==1k"],
    ...['"/a/"=1k', "'/a/'=1k", "\u201c/a/\u201d=1k", "\u200b/a/=1k", "/a/*=1k", "^/a/=1k", "[/a/=1k"],
    `${"a".repeat(129)}=1`,
    many,
  ])
    assert.equal(parsePrefixQuotas(text).ok, false, text);
});
