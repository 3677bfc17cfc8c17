// Goal: members with the same name are never taken for one another. Method: member lists in which every name is "default".
import assert from "node:assert/strict";
import { hostname } from "node:os";
import { test } from "node:test";
import type { Listed } from "../cluster/peer.ts";
import { doctorOn, firstNode, isFormerSelf, otherNode } from "./caller.ts";
import { printNext } from "./result.ts";

const at = (id: string, name = "default"): Listed => ({
  id,
  name,
  peerUrls: [`http://${id}:2380`],
  clientUrls: [],
  isLearner: false,
});
const [a, b, moved] = [at("a"), at("b"), at("new")];

test("a name identifies the local member's former entry only if it is unique", () => {
  assert.equal(isFormerSelf(b, a, [a, b], "a"), false);
  assert.equal(isFormerSelf(b, moved, [a, b], undefined), false);
  assert.equal(isFormerSelf(a, moved, [a, b], "a"), true);
  assert.equal(isFormerSelf(a, moved, [a, at("b", "other")], undefined), true);
});

test("all nodes choose the same first node", () => {
  assert.deepEqual([firstNode([a, b]), firstNode([b, a])], [a, a]);
  assert.equal(firstNode([at("a", "m10"), at("b", "m1")]).name, "m1");
});

test('no next step is on a node called "default", and that of another member is not on this host', () => {
  const lines: string[] = [];
  const nodes = ["default", otherNode("default"), otherNode("default-2")];
  printNext(nodes.map(doctorOn), { print: (line) => lines.push(line), record: () => {} });
  assert.deepEqual(lines, [
    `Next, on ${hostname()}: cairn doctor`,
    "Next, on the node of the member named default: cairn doctor",
    "Next, on default-2: cairn doctor",
  ]);
});
