// Goal: a blocked path is named with its layer and ranks above its symptoms, and a stopped member is not taken for
// one. Method: observations with the results of probes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import type { Observation, PathFailure, PathView } from "../../../model/observation.ts";
import { type FindingCase, testFinding } from "../../../testing/finding-cases.ts";
import { healthy, IDS, withDown, withMetrics, withNode } from "../../../testing/observe.ts";
import { allFindings } from "../all.ts";

const WELL = withNode(healthy());
const DOWN = withDown(WELL, "c");
const DROPPED: PathFailure = { layer: "route", error: "no reply within 2000 ms", isSilent: true };
const REFUSED: PathFailure = { layer: "tls", error: "alert bad certificate", refusedBy: "member" };
const FILES = { peer: "etcd/peer", client: "etcd/healthcheck-client", apiserver: "apiserver-etcd-client" };

function tried(observation: Observation, kind: PathView["kind"], failure?: PathFailure): Observation {
  const certificate = {
    ...WELL.members[0]!.certificate!,
    from: `/etc/kubernetes/pki/${FILES[kind]}.crt`,
    ...(kind === "apiserver" ? { notAfter: "2026-12-01T00:00:00.000Z" } : {}),
  };
  const url = `https://10.0.0.3:${kind === "peer" ? 2380 : 2379}`;
  return {
    ...observation,
    paths: [
      ...(observation.paths ?? []),
      { kind, from: "a", to: "c", url, certificate, ...(failure && { failure }) },
    ],
  };
}

const RECEIVED = "etcd_network_peer_received_bytes_total";
const DEAF = withMetrics(withMetrics(WELL, "b", { [`${RECEIVED}{From="${IDS.c}"}`]: 9 }), "c", {
  [`${RECEIVED}{From="${IDS.b}"}`]: 9,
  [`${RECEIVED}{From="0"}`]: 9,
  etcd_server_has_leader: 0,
});

const CAUSES: readonly (readonly [id: string, ...FindingCase])[] = [
  ["tls.peer", "when c refuses a", tried(DOWN, "peer", REFUSED), "critical"],
  [
    "net.peer-path",
    "without a route",
    tried(DOWN, "peer", { layer: "route", error: "connect ENETUNREACH" }),
    "critical",
  ],
  [
    "net.client-path",
    "when only the peer port answers",
    tried(tried(DOWN, "peer"), "client", DROPPED),
    "warning",
  ],
  [
    "apiserver.etcd-path",
    "with an expired certificate",
    tried(WELL, "apiserver", REFUSED),
    "critical",
    "renew apiserver-etcd-client",
  ],
  ["tls.client-cert", "when the probe is refused", tried(DOWN, "client", REFUSED), "critical"],
  ["net.partition", "when the gauges stay at 1 and nothing arrives", DEAF, "critical", { subject: "c" }],
];

testFinding("tls.peer", [["while older connections work", tried(WELL, "peer", REFUSED), "warning"]]);

testFinding("net.peer-path", [
  ["when the machine is off", tried(DOWN, "peer", DROPPED), "fine"],
  ["when the member is busy", tried(WELL, "peer", { ...DROPPED, layer: "answer" }), "fine"],
]);

testFinding("net.client-path", [
  ["when both ports are silent", tried(tried(DOWN, "peer", DROPPED), "client", DROPPED), "fine"],
]);

testFinding("apiserver.etcd-path", [
  ["when the member is down", tried(DOWN, "apiserver", DROPPED), "fine"],
  ["without a probe", WELL, "missing"],
]);

for (const [id, ...one] of CAUSES) testFinding(id, [one]);

test("a blocked path ranks above its symptoms", async () => {
  const findings = allFindings();
  for (const [finding, , observation] of CAUSES)
    assert.equal(diagnose(observation, findings).problems[0]?.finding.id, finding);
});
