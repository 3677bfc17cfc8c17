// Goal: the user's error is ranked after the faults, and is linked only to what can produce it. Method: combine its
// outcomes with faults that can and cannot explain them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../causes/diagnose.ts";
import type { Attempt } from "../../model/attempt.ts";
import { ATTEMPTS } from "../../testing/attempts.ts";
import { testFinding } from "../../testing/finding-cases.ts";
import { healthy, withDown, withKubernetes } from "../../testing/observe.ts";
import { allFindings } from "./all.ts";

const WELL = withKubernetes(healthy());
const judged = (attempt: Attempt, observation = WELL) => diagnose({ ...observation, attempt }, allFindings());

testFinding("request.fails", [["if it hangs", { ...WELL, attempt: ATTEMPTS.timeout }, "critical"]]);

testFinding("request.slow", [["after 11 s", { ...WELL, attempt: ATTEMPTS.slow }, "warning"]]);

testFinding("request.finalizers", [
  [
    "if the object is Terminating",
    {
      ...WELL,
      attempt: {
        ...ATTEMPTS.dryRun,
        command: "kubectl delete pvc data",
        deletion: { finalizers: ["example.com/keep"], since: "2026-12-20T10:00:00Z" },
      },
    },
    "critical",
    "example.com/keep",
  ],
]);

test("a member that is down does not explain a request while the API server works", () => {
  for (const name of ["slow", "timeout", "unknown", "refused", "forbidden"] as const) {
    const [first, second] = judged(ATTEMPTS[name], withDown(WELL, "c")).problems;
    assert.match(`${first?.finding.id} ${second?.finding.id}`, /^member\.down request\.\w+$/, name);
    assert.equal(first?.isCause, false, name);
  }
});

test("an unknown error is quoted", () => {
  const { verdict } = judged(ATTEMPTS.unknown);
  assert.match(verdict, /does not know: the moon is in the way/);
});

test("a denied list of nodes is a fault for an administrator, but not for a tenant", () => {
  assert.match(judged(ATTEMPTS.tenant).verdict, /^No problem was found.*may not list nodes/);
  const error = ATTEMPTS.tenant.error.replace('"ann"', '"kubernetes-admin"');
  assert.equal(judged({ ...ATTEMPTS.tenant, error }).status, "critical");
});

test("a lost quorum explains etcdctl's error", () => {
  const { problems, verdict } = judged(ATTEMPTS.etcdctl, withDown(withDown(healthy(), "b"), "c"));
  assert.equal(problems[0]?.finding.id, "quorum.lost");
  assert.match(verdict, /fails\. The cause: /);
});
