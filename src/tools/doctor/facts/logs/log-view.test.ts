// Goal: the known texts of a log are counted without revealing keys, servers are distinguished from other
// programs, and printed commands also work if ETCDCTL_* variables are set. Method: small inputs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sh } from "../../../../base/shell.ts";
import { flagsIn, serverArgs } from "../../../host/settings/flags.ts";
import { healthy } from "../../testing/observe.ts";
import { etcdctl } from "../cluster-facts.ts";
import { logView } from "./log-view.ts";

const NOW = Date.parse("2026-12-20T12:00:00Z");
const at = (time: string, message: string): string =>
  `{"level":"warn","ts":"2026-12-20T${time}Z","msg":"${message}"}`;

test("errors that are normal during a start, and errors from before a successful start, are ignored", () => {
  const fixed = at("11:55:00", "write wal: no space left on device");
  const start = at("11:56:00", "starting etcd server");
  const noise = at("11:56:10", "prober detected unhealthy status");
  const ready = at("11:56:20", "ready to serve client requests");
  const stall = at("11:59:00", "slow fdatasync");
  assert.deepEqual(logView([fixed, start, noise, ready, stall], NOW, true)?.counts, { "fsync-slow": 1 });
  assert.deepEqual(logView([fixed, start], NOW, false)?.counts, { "disk-full": 1 });
});

test("an error that is logged at the level info is not reported", () => {
  const errorAt = (level: string) =>
    logView([`{"level":"${level}","ts":"2026-12-20T11:59:00Z","msg":"a","error":"b"}`], NOW, true)
      .unknownError?.text;
  assert.deepEqual(["info", "warn"].map(errorAt), [undefined, "a: b"]);
});

test("a cluster ID mismatch that a running member no longer logs is over", () => {
  const counts = (time: string) => logView([at(time, "request cluster ID mismatch")], NOW, true)?.counts;
  assert.deepEqual(counts("11:59:55"), { "cluster-id-mismatch": 1 });
  assert.deepEqual(counts("11:59:15"), {});
});

test("a damaged log is recognised in the words of etcd and of Cairn", () => {
  const path = '"/d/member/cairn/0000000001.segment is corrupt at offset 1061: the record here is bad"';
  const cairn = `{"level":"fatal","ts":"2026-12-20T11:59:00Z","msg":"failed to open the data directory","error":${path}}`;
  for (const line of [cairn, at("11:59:00", "failed to read WAL, cannot be repaired")])
    assert.equal(logView([line], NOW, false)?.counts["wal-broken"], 1);
});

test("the stored log samples contain no key names", () => {
  const line = `${at("11:59:00", "apply request took too long").slice(0, -1)},"request":"key:\\"/secrets/a\\"","response":"size:70000"}`;
  const view = logView([line], NOW, true);
  assert.equal(view?.counts["apply-slow"], 1);
  assert.doesNotMatch(view.samples["apply-slow"]!, /secrets/);
});

test("servers are distinguished from other processes", () => {
  const flags = ["--name", "a", "--client-cert-auth", "--data-dir=/d"];
  for (const words of [["/bin/etcd"], ["node", "/x/bin/etcd"], ["/bin/cairn", "serve"]])
    assert.deepEqual(serverArgs([...words, ...flags]), flags);
  assert.equal(serverArgs(["/bin/cairn", "doctor"]), undefined);
  assert.equal(serverArgs(["/bin/cairn", "--as=etcdctl", "watch", "a"]), undefined);
  assert.deepEqual(serverArgs(["/bin/cairn", "--as=etcd", ...flags]), flags);
  assert.equal(serverArgs(["vi", "etcd"]), undefined);
  assert.equal(serverArgs(["node", "deploy.js", "--server", "etcd"]), undefined);
  assert.deepEqual(serverArgs(["node", "--require", "hook.cjs", "bin/etcd", ...flags]), flags);
  assert.deepEqual(flagsIn(flags), { name: "a", "client-cert-auth": "true", "data-dir": "/d" });
});

test("a printed command sets a variable where etcdctl would refuse the flag", () => {
  const { target, ...rest } = healthy();
  const variables = { ETCDCTL_ENDPOINTS: target.endpoints.join(","), ETCDCTL_CACERT: "other.crt" };
  const observation = { ...rest, target: { ...target, variables } };
  const flags = "--cert=client.crt --key=client.key";
  assert.equal(etcdctl(observation, sh`get a`), `ETCDCTL_CACERT=ca.crt etcdctl ${flags} get a`);
});

test("a removed member's exit is not taken for a wait for the quorum", () => {
  const lines = [
    at("11:56:00", 'server error","error":"the member has been permanently removed from the cluster'),
    at("11:56:00", "starting etcd server"),
    at(
      "11:56:01",
      'failed to publish local member to cluster through raft","error":"etcdserver: server stopped',
    ),
  ];
  assert.equal(logView(lines, NOW, false).endings?.[0]?.reason, "removed");
});

test("an unknown error is kept even if it has the words of a slow request, and a warning is not", () => {
  const warnings = ["10", "20", "30"].map((second) => at(`11:59:${second}`, "the flux took too long"));
  const errors = warnings.map((line) => line.replace('"warn"', '"error"'));
  assert.equal(logView(warnings, NOW, true).unknownError, undefined);
  assert.equal(logView(errors, NOW, true).unknownError?.count, 3);
});
