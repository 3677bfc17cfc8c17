// Goal: the leader decides on the same cluster version as etcd. Method: the cases of etcd's own version
// tests.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decideClusterVersion,
  isTooOld,
  isValidChange,
  isValidDowngrade,
  membersNotAt,
  parseTargetVersion,
  parseVersion,
} from "./versions.ts";

const at = (text: string) => parseVersion(text)!;
const decide = (
  cluster: string | undefined,
  target: string | undefined,
  ...servers: (string | undefined)[]
): string => {
  const members = servers.map((server, i) => ({ id: BigInt(i + 1), server }));
  const decision = decideClusterVersion({ cluster, downgradeTarget: target, members });
  return decision.kind === "keep" ? "keep" : `${decision.kind} ${decision.version}`;
};

test("a new cluster gets the lowest server's minor version, or 3.0.0 while a version is unknown", () => {
  assert.equal(decide(undefined, undefined, "3.7.4"), "set 3.7.0");
  assert.equal(decide(undefined, undefined, "3.7.4", "3.6.14"), "set 3.6.0");
  assert.equal(decide(undefined, undefined, "3.7.4", undefined), "set 3.0.0");
  assert.equal(decide(undefined, undefined, "3.7.4", "nonsense"), "set 3.0.0");
});

test("the cluster version follows the lowest server up, but never down without a downgrade", () => {
  assert.equal(decide("3.0.0", undefined, "3.7.4", "3.7.4"), "set 3.7.0");
  assert.equal(decide("3.6.0", undefined, "3.7.4", "3.6.14"), "keep");
  assert.equal(decide("3.7.0", undefined, "3.7.4", "3.7.0"), "keep");
  assert.equal(decide("3.7.0", undefined, "3.6.1", "3.6.1"), "keep");
  assert.equal(decide("3.6.0", undefined, "3.7.4", undefined), "keep");
});

test("a downgrade target is exactly one minor version below both the server and cluster versions", () => {
  assert.equal(decide("3.7.0", "3.6.0", "3.7.4", "3.7.4"), "set 3.6.0");
  assert.equal(decide("3.6.0", "3.6.0", "3.7.4", "3.6.1"), "keep");
  assert.equal(decide("3.7.0", "3.5.0", "3.7.4"), "invalid 3.7.0");
  assert.equal(decide("3.7.0", "3.6.0", "3.8.1", "3.8.0"), "invalid 3.8.0");
});

test("only a cluster of Cairn members goes further down, and not below 3.5", () => {
  const decideFor = (cluster: string, downgradeTarget: string, ...areCairn: boolean[]): string => {
    const members = areCairn.map((isCairn, i) => ({ id: BigInt(i + 1), server: "3.7.4", isCairn }));
    return decideClusterVersion({ cluster, downgradeTarget, members }).kind;
  };
  assert.equal(decideFor("3.6.0", "3.5.0", true, true), "set");
  assert.equal(decideFor("3.6.0", "3.5.0", true, false), "invalid");
  assert.equal(decideFor("3.7.0", "3.5.0", true, true), "invalid");
  assert.equal(decideFor("3.5.0", "3.4.0", true, true), "invalid");
});

test("the minor version may rise by any number or fall by one, and the major version never changes", () => {
  assert.ok(isValidChange(at("3.4.0"), at("3.7.4")));
  assert.ok(isValidChange(at("3.7.2"), at("3.6.0")));
  assert.ok(!isValidChange(at("3.7.0"), at("3.5.0")));
  assert.ok(!isValidChange(at("3.7.0"), at("4.0.0")));
  assert.ok(!isValidChange(at("3.7.0"), at("3.7.5")));
  assert.ok(!isValidDowngrade(at("3.7.0"), at("3.7.0")));
});

test("a server with a lower minor version than its cluster is too old; patch numbers do not matter", () => {
  assert.ok(isTooOld("3.7.9", "3.8.0"));
  assert.ok(!isTooOld("3.7.4", "3.7.0"));
  assert.ok(!isTooOld("3.7.4", "3.6.0"));
  assert.ok(!isTooOld("3.7.4", undefined));
});

test("a downgrade target may omit only the patch number", () => {
  assert.deepEqual(parseTargetVersion("3.6"), at("3.6.0"));
  assert.deepEqual(parseTargetVersion("3.6.14"), at("3.6.0"));
  for (const wrong of ["", "3", "3.6.1.2", "v3.6", "three"])
    assert.equal(parseTargetVersion(wrong), undefined);
});

test("a downgrade is complete when every member is known to run the target's minor version", () => {
  const members = ["3.6.0", "3.6.14", "3.7.4"].map((server, i) => ({ id: BigInt(i), server }));
  assert.deepEqual(membersNotAt(at("3.6.0"), members), [members[2]]);
  assert.deepEqual(membersNotAt(at("3.6.0"), members.slice(0, 2)), []);
  assert.equal(membersNotAt(at("3.6.0"), [...members, { id: 9n, server: undefined }]), undefined);
});
