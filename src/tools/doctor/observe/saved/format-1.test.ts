// Goal: an archive of format 1 gives the findings that its facts gave when it was written. Method: today's observation,
// with the facts moved to the fields that they had then.
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptiedCluster } from "../../facts/emptied-facts.ts";
import { OBSERVATION_FORMAT } from "../../model/observation.ts";
import { healthy, withNode } from "../../testing/observe.ts";
import { parseArchive } from "../archive.ts";

function archiveWith(fields: object) {
  const seen = withNode(healthy("etcd"), {});
  const leader = seen.members.find(({ id, status }) => id === status?.leader)!;
  const node = { ...seen.node, memberName: leader.name, ...fields };
  return parseArchive(JSON.stringify({ ...seen, format: 1, node }));
}

test("a node without kubeadm's objects serves an emptied store", () => {
  assert.match(emptiedCluster(archiveWith({ hasKubeadmObjects: false }))!.summary, /without the objects/);
  assert.equal(emptiedCluster(archiveWith({ hasKubeadmObjects: true })), undefined);
});

test("the oldest rows of the member and of its copies are kept", () => {
  const copy = { path: "/backup/a.db", modified: "2027-01-01T00:00:00.000Z", oldestRows: { "2.0": 7 } };
  const seen = archiveWith({ oldestRows: { "2.0": 8 }, snapshots: [copy], spareCopies: [copy] });
  const rows = [
    seen.node!.snapshots![0],
    seen.node!.spareCopies![0],
    ...seen.members.map(({ store }) => store),
  ];
  assert.deepEqual(
    rows.flatMap((one) => one?.rows?.["2.0"] ?? []),
    [7, 7, 8],
  );
  assert.equal(seen.format, OBSERVATION_FORMAT);
});
