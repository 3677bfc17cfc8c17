// Goal: `cairn member switch` refuses an etcd that would exit at its start, before it changes anything. Method: the checks
// on plain data. The interop case "nodes: from etcd 3.5.16" runs the downgrade.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Peer } from "../host/cluster/peer.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { checkImageVersion, downgradeSteps, refuseUnknownFlags } from "./versions.ts";

test("the flags that kubeadm writes for one version of etcd are refused for a version that lacks them", () => {
  const pod = { manifest: "etcd.yaml", aside: "" };
  const of35: Record<string, string> = {
    "experimental-initial-corrupt-check": "true",
    "experimental-watch-progress-notify-interval": "5s",
  };
  const of36 = { "feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s" };
  for (const minor of [5, 6, undefined]) refuseUnknownFlags({ flags: of35, pod }, minor);
  for (const minor of [6, 7, undefined]) refuseUnknownFlags({ flags: of36, pod }, minor);
  assert.throws(
    () => refuseUnknownFlags({ flags: of35, pod }, 7),
    /corrupt-check and no --experimental-watch/,
  );
  assert.throws(
    () => refuseUnknownFlags({ flags: of36, pod }, 5),
    /no --feature-gates and no --watch-progress/,
  );
  refuseUnknownFlags({ flags: of35, nextFlags: of36, pod }, 7);

  const unit = (line: string) => ({
    flags: of36,
    launch: () => ({ args: line.split(" ").slice(1), variables: {} }),
  });
  refuseUnknownFlags(unit("etcd"), 5);
  assert.throws(
    () => refuseUnknownFlags(unit("etcd --feature-gates=InitialCorruptCheck=true"), 5),
    /the unit/,
  );
});

test("a stopped cluster goes back only to an etcd that is not older than its version", async () => {
  const local = { name: "a", peerUrls: ["http://a:2380"] };
  const procedure = {
    local,
    here: (words: string[]) => ({ on: "a", command: words.join(" ") }),
  } as unknown as Procedure;
  const found = { own: { ...local, state: "stopped" } as unknown as Peer, others: [] };
  const steps = (minor: number, clusterVersion: string) =>
    downgradeSteps(procedure, minor, found, { clusterVersion } as DirectoryFacts);
  assert.deepEqual(await steps(5, "3.5.0"), []);
  assert.deepEqual(await steps(7, "3.6.0"), []);
  await assert.rejects(steps(5, "3.7.0"), {
    message: /only while all members serve/,
    next: [{ on: "a", command: "member start --apply" }],
  });
  await assert.rejects(steps(4, "3.5.0"), /use etcd 3.5 or later/);
});

test("an image of etcd is refused unless its name shows its version", () => {
  for (const image of ["example.com:5000/etcd:3.5.16-0", "etcd:v3.6.5", "etcd:3.6.5-0@sha256:ab"])
    assert.equal(checkImageVersion(image), undefined);
  for (const image of ["example.com:5000/etcd", "etcd:latest", "etcd@sha256:ab"])
    assert.match(checkImageVersion(image)!.message, /does not show its version/);
});

test("a switch to etcd is refused while the member has a feature gate that only Cairn knows", () => {
  const flags = { "feature-gates": "InitialCorruptCheck=true, EarlyCommit=false" };
  for (const minor of [6, 7, undefined])
    assert.throws(() => refuseUnknownFlags({ flags }, minor), /no feature gate EarlyCommit/);
  refuseUnknownFlags({ flags }, 5);
  refuseUnknownFlags({ flags, nextFlags: { "feature-gates": "AllBeta=false" } }, 7);
});
