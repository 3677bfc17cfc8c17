// Goal: revisions without a line are named, but not because of a filter or of rotation. Method: lines whose time in
// milliseconds equals their revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { RequestLine } from "../../service/audit/line.ts";
import type { Filter } from "./filter.ts";
import { RevisionCheck } from "./revisions.ts";

const writes = (member: string, ...revisions: number[]) =>
  revisions.map((revision) => ({ member, revision }));

function report(lines: Partial<RequestLine>[], bounds: Partial<Filter> = {}): string {
  const check = new RevisionCheck({
    since: 0,
    until: Number.POSITIVE_INFINITY,
    revisions: undefined,
    ...bounds,
  });
  for (const line of lines) check.add(line as RequestLine, line.revision ?? line.atRevision!);
  return check.report().join("\n");
}

test("only revisions that no file has, within the searched range, are named", () => {
  assert.equal(report([...writes("a", 7, 5, 5), ...writes("b", 6, 8)]), "");
  const lines = [...writes("a", 2, 4, 5, 6, 10), { member: "a", atRevision: 11 }];
  assert.match(report(lines), /no line for 5 revisions: 3, 7\.\.9, 11\./);
  assert.equal(report(lines, { since: 5, until: 5 }), "");
  assert.match(report(lines, { revisions: [8, 8] }), /no line for 1 revision: 8\./);
  assert.match(report(writes("a", 2, 1e12)), /: 3\.\.999999999999\./);
});

test("the causes name rotated, early and absent files, and the senders of entries", () => {
  assert.match(
    report([...writes("a", 2, 4, 6), ...writes("b", 5)]),
    /^The files of b begin after revision 4.*: 3\.$/,
  );
  const peer = { member: "a", via: "peer", atRevision: 3 };
  const text = report([
    ...writes("a", 2, 5),
    ...writes("b", 3),
    ...["b", "c"].map((name) => ({ ...peer, details: { name } })),
    { ...peer, certificate: "thief", keys: [{ op: "put", key: "" }] },
  ]);
  assert.match(text, /not given \(c\).*files of b were copied.*posted there by thief:/s);
});
