// Goal: a proposal counts as a member's removal only if it removes that member, in either encoding.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { encodeConfChange } from "../../core/raft/conf-change-codec.ts";
import { EntryType } from "../../core/raft/message.ts";
import { id } from "../../core/raft/testing/lone-node.ts";
import { removes } from "./own-removal.ts";
import { change, entry } from "./testing/fixtures.ts";

const { AddNode, RemoveNode, UpdateNode } = ConfChangeType;
const own = change(RemoveNode, 1);
const garbage = { type: EntryType.ConfChange, data: Uint8Array.of(0xff) };
const changes = [
  { type: AddNode, nodeId: id(4) },
  { type: RemoveNode, nodeId: id(1) },
];
const joint = {
  type: EntryType.ConfChangeV2,
  data: encodeConfChange({ version: 2, transition: 0, changes, context: EMPTY }),
};

test("a member's removal is found alone, behind other entries, and within a joint change", () => {
  for (const entries of [[own], [entry(0, 0, "put"), garbage, change(RemoveNode, 2), own], [joint]])
    assert.equal(removes(id(1), entries), true);
});

test("another member's removal, an update, and a request with the same bytes do not remove the member", () => {
  for (const other of [change(RemoveNode, 2), change(UpdateNode, 1), entry(0, 0, own.data), garbage])
    assert.equal(removes(id(1), [other]), false);
});
