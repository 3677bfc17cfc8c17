// Goal: the doctor reports nothing above severity info for a healthy cluster. Method: all findings check
// healthy observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation } from "../../model/observation.ts";
import { healthy, withDown, withKubernetes, withNode } from "../../testing/observe.ts";
import { healthyEks } from "../../testing/observe-eks.ts";
import { allFindings } from "./all.ts";

const SEEN: Readonly<Record<string, Observation>> = {
  "members of etcd": healthy("etcd"),
  "members of Cairn": healthy("cairn"),
  "a machine and Kubernetes": withKubernetes(withNode(healthy())),
  "a cluster of EKS": healthyEks(),
};

for (const [name, observation] of Object.entries(SEEN))
  test(`nothing is wrong with ${name}`, async () => {
    const found = allFindings().flatMap(({ id, check }) =>
      check(observation)
        .occurrences.filter(({ severity }) => severity !== "info")
        .map(({ summary }) => `${id}: ${summary}`),
    );
    assert.deepEqual(found, []);
  });

const NEEDS_MORE =
  /^(api|apiserver|eks|process|journal)\.|-path$|backup.store|client.stuck|checks-off|revision-fell|hot-key|db.who|disk.full|events.flood|peer-url|probe.kills|tls.(ca-not|open|peer)/;
const NEEDS_NO_MEMBER =
  /^(api|request|net|journal)\.|etcd-returns|emptied|program-at-risk|quorum.lost|tls.untrusted/;

test("healthy members pass the checks, but members that do not respond do not", () => {
  for (const { id, check } of allFindings()) {
    for (const kind of NEEDS_MORE.test(id) ? [] : (["etcd", "cairn"] as const)) {
      const { occurrences, missing = [] } = check(withNode(healthy(kind)));
      assert.deepEqual([...occurrences, ...(kind === "etcd" ? missing : [])], [], id);
    }
    assert.ok(NEEDS_NO_MEMBER.test(id) || check(withDown(healthy(), "all")).missing?.length, id);
  }
});
