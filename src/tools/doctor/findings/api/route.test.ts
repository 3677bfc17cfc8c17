// Goal: a fault before the API server is named as such, although etcd is well. Method: a table of routes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../diagnose.ts";
import type { Observation, RouteView } from "../../observation.ts";
import { terminalReport } from "../../report/terminal.ts";
import { type FindingCase, testFindings } from "../../testing/finding-cases.ts";
import { healthy, withDown } from "../../testing/observe.ts";
import { allFindings } from "../all.ts";

const url = "https://10.0.0.1:6443";
const routed = (route: RouteView): Observation => ({ ...healthy(), route });
const kubeconfig = { path: "/root/.kube/config", adminPath: "/etc/kubernetes/admin.conf" };
const lookup = (millis: number) =>
  routed({
    lookup: { name: "api.example.com", millis, addresses: [], nameServers: ["10.0.0.53", "10.0.0.54"] },
  });
const unreachable = (local: NonNullable<RouteView["local"]>, failedAt = "tcp"): Observation => ({
  ...routed({ local }),
  kubernetes: {
    server: "https://10.0.0.100:6443",
    replicas: [{ reached: false, failedAt, error: "no route to host", http: {} }],
  },
});

const CASES: readonly [string, string, Observation, FindingCase["says"], string?][] = [
  ["api.kubeconfig", "when it works", routed({ kubeconfig }), "fine"],
  [
    "api.kubeconfig",
    "when it is rejected",
    routed({ kubeconfig: { ...kubeconfig, error: "Unauthorized" } }),
    "critical",
    ".kube/config",
  ],
  ["api.name-lookup", "at 20 ms", lookup(20), "fine"],
  ["api.name-lookup", "at 5 s", lookup(5000), "warning", "api.example.com"],
  [
    "api.down",
    "when only the address fails",
    unreachable({ url, state: "responds" }),
    "critical",
    "virtual IP",
  ],
  [
    "api.down",
    "when only TLS fails",
    unreachable({ url, state: "responds" }, "tls"),
    "critical",
    "not trusted",
  ],
  [
    "api.down",
    "when it has exited",
    unreachable({ url, state: "refuses", exit: "unknown flag: --x" }),
    "critical",
    "flag: --x",
  ],
  ["api.down", "when it is silent", unreachable({ url, state: "silent" }), "critical", "cannot be reached"],
];

testFindings(
  CASES.map(([finding, when, observation, says, text = ""]) => ({ finding, when, observation, says, text })),
);

test("an API server that has exited for lack of etcd is shown only with --all, as an effect", () => {
  const exited = unreachable({ url, state: "refuses", exit: "context deadline exceeded" });
  const diagnosis = diagnose(withDown(withDown(exited, "b"), "c"), allFindings());
  const report = (all: boolean): string =>
    terminalReport(diagnosis, { width: 1000, colours: false, all, here: "b" });
  assert.equal(diagnosis.problems[0]!.finding.id, "quorum.lost");
  assert.doesNotMatch(report(false), /has exited|could not be decided|\(on b\)/);
  assert.match(report(true), /related: the API server on this machine has exited/);
  assert.ok(!diagnosis.names.includes(""));
});
