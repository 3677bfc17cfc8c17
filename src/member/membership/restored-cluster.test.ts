// Goal: only a restore of a current peer stops a member, and only soon after its start. Method: a lineage guard whose
// peers give prepared responses. The interop case "old members do not serve" runs real processes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { clusterId } from "../../base/brand.ts";
import { newLineage, Origin } from "../../core/cluster/lineage.ts";
import { Membership } from "../../core/cluster/membership.ts";
import { nodeDigest } from "../../node/digest.ts";
import type { PeerMembers } from "../network/transport.ts";
import { newCluster } from "./initial-cluster.ts";
import { LineageGuard } from "./lineage-guard.ts";
import { restoredCluster } from "./restored-cluster.ts";

const digest = nodeDigest();
const clusterOf = (...names: string[]) =>
  newCluster(new Map(names.map((name) => [name, [`http://${name}`]])), names[0]!, "token", digest.sha1);
const OLD = clusterOf("c", "a", "b");
const restoredAs = (name: string) => restoredCluster({ name, peerUrls: ["http://a"] }, clusterId(5n), digest);

async function reactions(views: Record<string, PeerMembers>, uptimeMillis = 0): Promise<string[]> {
  const membership = new Membership(OLD.clusterId, OLD.localId, 1);
  membership.remembered = OLD.members;
  const seen: string[] = [];
  let now = 0;
  const members = async ([url]: string[]) =>
    views[new URL(url!).host] ?? Promise.reject(new Error("refused"));
  const replica = {
    membership,
    network: { peers: { members } },
    clock: { now: () => now },
    logger: { error: () => seen.push("logs") },
    fatal: () => seen.push("exits"),
  };
  const guard = new LineageGuard(replica as never, {} as never, newLineage(Origin.Unknown), digest);
  now = uptimeMillis;
  for (let dial = 0; dial < 3; dial++) {
    guard.metOtherCluster();
    await nextTurn();
  }
  return seen;
}

test("a starting member exits beside a restore, and one that has run for long logs it", async () => {
  assert.deepEqual(await reactions({ a: restoredAs("a") }), ["exits"]);
  assert.deepEqual(await reactions({ a: restoredAs("a"), b: OLD }), ["exits"]);
  assert.deepEqual(await reactions({ a: restoredAs("a"), b: OLD }, 3_600_000), ["logs"]);
});

test("a silent, wiped or removed peer, or a stranger at its address, stops no member", async () => {
  const withoutA = { ...OLD, members: OLD.members.filter(({ name }) => name !== "a") };
  assert.deepEqual(await reactions({}), []);
  assert.deepEqual(await reactions({ a: clusterOf("a") }), []);
  assert.deepEqual(await reactions({ a: restoredAs("a"), b: withoutA }), []);
  assert.deepEqual(await reactions({ a: restoredAs("drill") }), []);
});

test("a restore under a new name stops the members only if it has their cluster's data", async () => {
  const from = (members: typeof OLD.members) =>
    restoredCluster({ name: "new", peerUrls: ["http://a"] }, clusterId(5n), digest, members);
  assert.deepEqual(await reactions({ a: from(OLD.members) }), ["exits"]);
  assert.deepEqual(await reactions({ a: from(clusterOf("b").members) }), ["exits"]);
  assert.deepEqual(await reactions({ a: from(clusterOf("x").members) }), []);
  assert.deepEqual(await reactions({ a: from(OLD.members.map((each) => ({ ...each, name: "x" }))) }), []);
});
