// Goal: a prefix is one resource type of Kubernetes below any root, and a directory otherwise. Method: a table.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1ToBytes } from "./bytes.ts";
import { prefixOf } from "./key-prefix.ts";

/** The bar marks the end of the prefix. */
function check(marked: string): void {
  assert.equal(prefixOf(latin1ToBytes(marked.replace("|", ""))), marked.split("|")[0], marked);
}

test("each resource type is a prefix, whatever its namespaces and objects are called", () => {
  for (const root of [
    "/registry",
    "/kubernetes.io",
    "/tenant",
    "/clusters/a",
    "/clusters/a.example.com/registry",
  ])
    for (const rest of [
      "pods/|default/a",
      "pods/|leases/a",
      "events/|registry/a.1",
      "minions/|a.example.com",
      "example.com/reports/|a",
      "example.com/reports/|pods/a",
      "serving.knative.dev/services/|specs/a",
      "services/specs/|default/a",
      "leases/|tenant/a",
      "leases/kube-node-lease/|a",
    ])
      check(`${root}/${rest}`);
  for (const root of ["/registry", "/tenant", "/a/b/registry"]) check(`${root}/futurethings/|default/a`);
});

test("other keys are grouped by their first directory, or by two after a slash", () => {
  for (const key of ["|", "|plain", "|/a", "jobs/|17/a", "/a/|b", "/a/b/|c/d/e", `/a/|${"x".repeat(200)}/b`])
    check(key);
});
