// Goal: what could not be read takes one entry for each reason, and different reasons stay apart.
// Method: the gaps that the collectors produce for a user without permissions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { refusal } from "../observe/collect/kubernetes/refusal.ts";
import { onePerReason } from "./gaps.ts";

test("refusals by RBAC are one reason, and so are timeouts of any length", () => {
  const gaps = [
    refusal("metrics", 403),
    ...["nodes", "pods", "leases"].map((what) =>
      refusal(what, 403, `${what} is forbidden: User "a" cannot list ${what}`),
    ),
    refusal("a write", 403, "exceeded quota"),
    ...[900, 800].map((millis, at) => ({
      what: `page ${at}`,
      why: `no response within ${millis} ms`,
      advice: "wait",
    })),
  ];
  assert.deepEqual(
    onePerReason(gaps).map(({ what, why }) => `${what}: ${why}`),
    [
      "metrics, nodes, and 2 more: HTTP 403, Forbidden",
      "a write: HTTP 403, exceeded quota",
      "page 0, page 1: no response within 900 ms",
    ],
  );
});
