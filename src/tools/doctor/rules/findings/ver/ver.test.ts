// Goal: findings about versions report their faults, and nothing else. Method: a table of small observations.
import type { Observation } from "../../../model/observation.ts";
import { testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  type Which,
  withDown,
  withMember,
  withMetrics,
  withStatus,
} from "../../../testing/observe.ts";

const WELL = healthy();
const NOBODY = withDown(WELL, "all");
const runs = (version: string, which: Which = "all", observation: Observation = WELL): Observation =>
  withStatus(observation, which, { version });
const justStarted = withMetrics(runs("3.6.17", "c"), "a", {
  process_start_time_seconds: Date.parse(WELL.takenAt) / 1000 - 600,
});

testFinding("config.differs", [
  ["when patches differ", runs("3.7.3", "c"), "info"],
  ["when minors differ for days", runs("3.6.17", "c"), "warning"],
  ["during an upgrade", justStarted, "info"],
]);

testFinding("ver.known-bad", [
  ["with 3.5.2", runs("3.5.2"), "critical"],
  ["with 3.5.25", runs("3.5.25"), "warning", "3.6"],
  ["with 3.6.17", runs("3.6.17"), "fine"],
]);

testFinding("ver.advisory", [
  ["with 3.5.33", runs("3.5.33"), "warning"],
  ["with 3.5.34", runs("3.5.34"), "fine"],
  ["with 3.6.14", runs("3.6.14"), "warning"],
  ["with 3.6.15", runs("3.6.15"), "fine"],
  ["with 3.7.2", runs("3.7.2"), "fine"],
  [
    "with 3.7.1 on one member",
    runs("3.7.1", "c"),
    "warning",
    { subject: "c", text: "=https://10.0.0.3:2379 " },
  ],
  ["with Cairn", runs("3.6.14", "all", healthy("cairn")), "fine"],
  ["with 3.7.1 and passwords", withMember(runs("3.7.1"), "b", { wantsUser: true }), "critical"],
]);

testFinding("ver.support", [
  ["with 3.4", runs("3.4.40"), "warning"],
  ["with 3.5", runs("3.5.0"), "fine"],
]);

testFinding("ver.downgrade-open", [
  ["when one is open", withStatus(WELL, "all", { downgradeTarget: "3.6.0" }), "warning", "downgrade cancel"],
]);

testFinding("ver.node-internals", [
  [
    "and names only what is off",
    withMetrics(healthy("cairn"), "b", {
      'cairn_node_internal_missing{feature="tls-errors"}': 0,
      'cairn_node_internal_missing{feature="certificate-screening"}': 1,
    }),
    "warning",
    "b runs without certificate-screening",
  ],
]);

for (const id of [
  "config.differs",
  "ver.known-bad",
  "ver.advisory",
  "ver.support",
  "ver.downgrade-open",
  "ver.node-internals",
])
  testFinding(id, [
    ["with the newest", WELL, "fine"],
    ["when nobody answers", NOBODY, "missing"],
  ]);
