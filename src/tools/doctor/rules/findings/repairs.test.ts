// Goal: a repair is complete, names what to act on, and has no step that the evidence rules out. Method: a table of
// observations, with the steps of their reports.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation, Supervisor } from "../../model/observation.ts";
import { repairOf } from "../../testing/finding-cases.ts";
import {
  healthy,
  withDown,
  withKubernetes,
  withMember,
  withMetrics,
  withNode,
} from "../../testing/observe.ts";

const WELL = healthy();
const under = (supervisor: Partial<Supervisor>, seen: Observation): Observation => ({
  ...seen,
  target: { ...seen.target, supervisor: { ...seen.target.supervisor, ...supervisor } },
});
const serving = (changes: object, seen = WELL): Observation =>
  withMember(seen, "b", { certificate: { ...WELL.members[1]!.certificate!, ...changes } });
const writing = (name: string): Observation => ({
  ...withKubernetes(withMetrics(WELL, "b", puts(9, 90))),
  load: { written: { name, share: 1 }, writers: { name: "10.0.0.7", share: 1 } },
});
const failing = (error: string): Observation => withMember(withDown(WELL, "b"), "b", { error });
const puts = (count: number, seconds: number): Record<string, [number, number]> => ({
  etcd_disk_wal_write_bytes_total: [0, 6e7],
  'etcd_server_request_duration_seconds_count{success="true",type="Put"}': [0, count],
  'etcd_server_request_duration_seconds_sum{success="true",type="Put"}': [0, seconds],
});
const POD = { kind: "static-pod" } as const;
const K3S = { own: { start: "", stop: "", restart: "systemctl restart k3s" } };
const EXPIRED = serving({ notAfter: "2026-12-19T00:00:00.000Z" });
const FOREIGN = failing("certificate signed by unknown authority");
const KILLED = withNode(withDown(WELL, "a"), { cgroup: { ...withNode(WELL).node!.cgroup!, oomKills: 1 } });
const BARE = withNode(withDown(WELL, "b"), { supervisor: { kind: "unknown", logs: "" } });
const BESIDE = withNode(BARE, { ...BARE.node, neighbours: [{ name: "b", dataDirectory: "/data/b" }] });
const SLOW = withMetrics(WELL, "all", {
  etcd_server_slow_apply_total: [0, 200],
  etcd_server_heartbeat_send_failures_total: [0, 40],
  cairn_disk_stalled_seconds: 9,
});

for (const [id, observation, steps] of [
  ["tls.expired", under(POD, EXPIRED), /^b: kubeadm certs renew all\nb: crictl .*apiserver.*\n-: copy/],
  ["tls.expired", under(K3S, withNode(EXPIRED, { distribution: "k3s" })), /^b: systemctl restart k3s$/],
  ["tls.san", under(POD, serving({ names: [] })), /^b: cairn cert renew \S+server.crt .*--add-hosts/],
  ["tls.untrusted", under(POD, FOREIGN), /^b: cairn cert renew \S+server.crt .*ca.crt --apply$/],
  ["writes.flood", writing("/apps/reports/"), /stop the client that writes \/apps\/reports\/: 10.0.0.7/],
  ["writes.flood", writing("/registry/example.com/reports/"), /^-: kubectl get reports.example.com /],
  ["member.down", failing("the handshake stalled"), /^b: cairn doctor$/],
  ["writes.flood", withMetrics(withMetrics(WELL, "a", puts(40, 9)), "c", puts(9, 90)), /^c: cairn doctor/],
  ["member.down", BESIDE, /^b: cairn member start --name=b --data-dir=\/data\/b$/m],
  ["member.down", BARE, /^b: cairn member start --apply --name=b$/m],
  ["mem.oom", KILLED, /^a: cairn member start/m],
  ["disk.fsync-stall", SLOW, /member stop.*cp -a.*member start/],
  ["load.heartbeat-late", SLOW, /^a: cairn doctor$/],
  ["load.apply-slow", under({ kind: "unknown" }, SLOW), /^a: see .* run `cairn doctor` there/],
] as const)
  test(`the repair of ${id} matches ${steps}`, () => assert.match(repairOf(id, observation), steps));
