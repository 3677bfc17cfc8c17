// Goal: a script can rely on the exit code and the JSON of `cairn member list`. Method: the check against a cluster in
// memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { checkMembers } from "./list.ts";
import { LocalNode, type Situation } from "./testing/local-node.ts";

test("the list succeeds only if all members can write the same data, and counts only those for the quorum", async (t) => {
  useVirtualTime(t);
  // A plus marks a member that counts for the quorum.
  const rows: [Situation, RegExp, tolerance: number | null, members: string][] = [
    [{ own: "up", others: ["up", "up"] }, /^$/, 1, "a+,b+,c+ leads"],
    [{ own: "up", others: ["stopped", "up"] }, /but b does not serve/, 0, "a+,b,c+ leads"],
    [{ own: "up", others: ["stalled", "up"] }, /^b can serve reads/, 0, "a+,b,c+ leads"],
    [{ own: "up", others: ["off", "off"] }, /has no quorum/, null, "a,b,c"],
    [{ own: "up", others: ["up"], data: "forked" }, /different data at revision 4/, 0, "a+,b+ leads"],
    [{ own: "up", others: ["up"], data: "behind" }, /^$/, 0, "a+,b+ leads"],
  ];
  for (const [situation, expected, tolerance, members] of rows) {
    const { refusal = "", result } = await new LocalNode(situation).run(checkMembers);
    const json = result as unknown as { faultTolerance: number; members: Record<string, unknown>[] };
    assert.match(refusal, expected);
    const listed = json.members.map(
      (one) => `${one["name"]}${one["countsForQuorum"] ? "+" : ""}${one["isLeader"] ? " leads" : ""}`,
    );
    assert.deepEqual([json.faultTolerance, listed.sort().join()], [tolerance, members]);
    assert.equal(json.members[0]!["server"], "cairn");
  }
});
