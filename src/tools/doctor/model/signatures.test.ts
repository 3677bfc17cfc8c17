// Goal: a pasted log yields its cause first, and old lines never outrank the present. Method: lines in the formats of
// etcd, k3s, the API server and kubectl, diagnosed as `--from` would.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { diagnose } from "../causes/diagnose.ts";
import { logView } from "../facts/logs/log-view.ts";
import { reportsOf } from "../facts/logs/reports.ts";
import { readSaved } from "../observe/saved/read.ts";
import { allFindings } from "../rules/findings/all.ts";
import { checkWithLogs } from "../rules/log-verdict.ts";
import { findingOf } from "../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withDown, withKubernetes, withNode } from "../testing/observe.ts";
import type { Observation } from "./observation.ts";
import { SIGNATURES } from "./signatures.ts";

const zap = (msg: string, fields = {}, level = "warn"): string =>
  JSON.stringify({ level, ts: "2026-03-01T10:00:00.000Z", caller: "etcdserver/a.go:1", msg, ...fields });
const old = (text: string): string => `2020-03-01 10:00:00.000001 W | etcdserver: ${text}`;
const klog = (text: string, level = "I"): string => `${level}0301 10:00:00.000001       1 a.go:1] ${text}`;
const k3s = (line: string): string => `Mar 01 10:00:00 n1 k3s[7]: ${line}`;
const times = (count: number, ...lines: string[]): string[] => Array(count).fill(lines).flat();

const slowRead = (key: string, count: number, size: number): string =>
  zap("apply request took too long", {
    took: "1.5s",
    prefix: "read-only range ",
    request: `key:"${key}" `,
    response: `range_response_count:${count} size:${size}`,
  });
const step = (name: string): string =>
  zap(
    "trace[7] range",
    {
      duration: "1.5s",
      steps: ["trace[7] 'compare'  (duration: 90.5µs)", `trace[7] '${name}'  (duration: 1.4s)`],
    },
    "info",
  );
const SMALL = slowRead("/registry/leases/a/b", 1, 500);
const AGREEMENT = step("agreement among raft nodes before linearized reading");
const FSYNC = zap("slow fdatasync", { took: "2.5s" });
const ELECTION = zap("8e9e is starting a new election at term 4", {}, "info");
const peer = (error: string): string =>
  zap("prober detected unhealthy status", { error: `dial tcp 10.0.0.2:2380: ${error}` });
const UPDATE = [
  klog(
    'Trace[1]: "Update" resource:leases,user-agent:kubelet/v1.30.1 (linux/amd64) (01-Mar-2026 10:00:00.000) (total time: 3000ms):',
  ),
  'Trace[1]: ["GuaranteedUpdate etcd3" key:/leases/a/b,resource:leases 2999ms (10:00:00.000)',
  'Trace[1]:  ---"Txn call completed" 2990ms (10:00:03.000)]',
];
const TIMEOUT = klog("apiserver was unable to write a JSON response: http: Handler timeout", "E");
const WEBHOOK =
  'failed calling webhook "check.example.io": Post "https://check.a.svc:443/": x509: certificate signed by unknown authority';

const PASTED: readonly (readonly [id: string, text: string, lines: readonly string[]])[] = [
  [
    "fd.limit",
    "Kubernetes component",
    [klog("http: Accept error: accept4: too many open files; retrying in 1s")],
  ],
  ["disk.fsync-stall", "2.5s", [...times(5, SMALL, AGREEMENT), FSYNC, klog(WEBHOOK, "W")]],
  [
    "disk.fsync-stall",
    "slow disk",
    [FSYNC, ...UPDATE, TIMEOUT, 'time="2026-03-01T10:00:00Z" level=fatal msg="leaderelection lost"'].map(k3s),
  ],
  [
    "disk.fsync-stall",
    "3s",
    ['2026-03-01T10:00:00.000Z\twarn\twal/wal.go:8\tslow fdatasync\t{"took": "3s"}'],
  ],
  [
    "disk.fsync-slow",
    "slow writes",
    [
      ...times(3, SMALL, AGREEMENT),
      step("process raft request"),
      zap("received signal; shutting down", {}, "info"),
    ],
  ],
  [
    "disk.fsync-slow",
    "slow writes",
    [old('request "header:<ID:1 > txn:<>" with result "size:16" took too long (900ms) to execute')],
  ],
  [
    "read.big",
    "/registry/pods/, 9000 keys, 57 MiB",
    [...times(30, SMALL), slowRead("/registry/pods/a/", 9000, 60e6)],
  ],
  [
    "read.big",
    "/registry/secrets/",
    [
      old(
        'read-only range request "key:\\"/registry/secrets/\\" " with result "range_response_count:700 size:4000000" took too long (2s) to execute',
      ),
    ],
  ],
  [
    "writes.flood",
    "/big/",
    [
      zap("apply request took too long", {
        took: "1s",
        request: 'header:<ID:1 > put:<key:"/big/a" value_size:900000 >',
      }),
    ],
  ],
  ["read.index-slow", "wait for the leader", times(3, SMALL, AGREEMENT)],
  ["cpu.starved", "CPU", times(3, SMALL, step("range keys from in-memory index tree"))],
  ["load.apply-slow", "slow requests", [SMALL]],
  [
    "db.compaction-slow",
    "compactions",
    [zap("compact tree index", {}, "info"), old("apply entries took too long [300ms for 1 entries]")],
  ],
  [
    "tls.expired",
    "that is not yet valid",
    [
      zap("rejected connection", {
        error:
          "x509: certificate has expired or is not yet valid: current time 2026-03-01T10:00:00Z is before 2026-03-01T10:09:00Z",
      }),
    ],
  ],
  [
    "load.heartbeat-late",
    "heartbeats",
    [old("failed to send out heartbeat on time (exceeded the 100ms timeout for 50ms)")],
  ],
  ["db.defrag-running", "40 s", [SMALL, zap("finished defragmenting directory", { took: "40s" }, "info")]],
  [
    "net.clock",
    "clock",
    times(2, zap("prober found high clock drift", { "clock-drift": "9.5s", rtt: "1ms" })),
  ],
  ["net.peer-path", "10.0.0.2:2380", times(3, peer("i/o timeout"), ELECTION, SMALL)],
  ["member.down", "10.0.0.2:2380", times(3, peer("connect: connection refused"))],
  [
    "quorum.lost",
    "majority",
    [
      "2020-03-01 09:00:00.000001 I | raft: 8e9e elected leader 8e9e at term 2",
      ...times(3, old("8e9e is starting a new election")),
    ],
  ],
  [
    "member.cannot-start",
    "IP address",
    [
      "Mar 01 10:00:00 n1 etcd[7]: listen tcp 10.0.0.1:2380: bind: cannot assign requested address",
      "Mar 01 10:00:00 n1 systemd[1]: etcd.service: Main process exited, code=exited, status=1/FAILURE",
    ],
  ],
  ["quorum.lost", "majority", times(3, ELECTION, SMALL, AGREEMENT)],
  ["leader.flapping", "leader", ["Error from server: etcdserver: leader changed"]],
  [
    "api.storage-slow",
    "slow etcd",
    [...UPDATE, TIMEOUT, klog("v1beta1.metrics.k8s.io failed with: failing or missing response", "E")],
  ],
  [
    "api.storage-slow",
    "SQL",
    [k3s('time="2026-03-01T10:00:00Z" level=info msg="Slow SQL (total time: 4s): SELECT 1"')],
  ],
  [
    "api.storage-slow",
    "slow etcd",
    [
      klog('Trace[2]: "Get /api/v1/nodes/a" (started: 2019-03-01) (total time: 1.2s):'),
      "Trace[2]: [1.1s] [1.1s] About to write a response",
    ],
  ],
  [
    "api.webhook-slow",
    "slow.example.io",
    [
      klog('Trace[3]: "Create" resource:pods (01-Mar-2026 10:00:00.000) (total time: 4100ms):'),
      'Trace[3]: ["Call mutating webhook" configuration:a,webhook:slow.example.io,operation:CREATE 4000ms (10:00:00.000)]',
    ],
  ],
  [
    "api.list-heavy",
    "pods, 20000 objects, listed by scanner",
    [
      klog(
        'Trace[4]: "List" resource:pods,url:/api/v1/pods,user-agent:scanner/v1 (01-Mar-2026 10:00:00.000) (total time: 9000ms):',
      ),
      'Trace[4]: ---"Writing http response done" count:20000 8000ms (10:00:09.000)',
      ...UPDATE,
      TIMEOUT,
    ],
  ],
  [
    "api.webhook-dead",
    "check.example.io",
    [`Error from server (InternalError): Internal error occurred: ${WEBHOOK}`],
  ],
  [
    "api.rejecting",
    "429",
    ["Error from server (TooManyRequests): Too many requests, please try again later."],
  ],
  [
    "api.etcd-unready",
    "connection refused",
    times(
      2,
      klog(
        'grpc: addrConn.createTransport failed to connect to {Addr: "127.0.0.1:2379"}. Err: dial tcp 127.0.0.1:2379: connect: connection refused"',
        "W",
      ),
    ),
  ],
  [
    "tls.expired",
    "expired",
    ["Unable to connect to the server: x509: certificate has expired or is not yet valid"],
  ],
  [
    "member.cannot-start",
    "token",
    [
      k3s(
        'time="2026-03-01T10:00:00Z" level=fatal msg="bootstrap data already found and encrypted with different token"',
      ),
    ],
  ],
  [
    "data.revision-fell",
    "lost committed writes",
    [zap("the cluster has lost writes that this member's damaged log had committed", {}, "error")],
  ],
  ["data.damaged", "a file is damaged", [zap("found damaged data")]],
  [
    "data.repaired",
    "has repaired",
    [zap("found damaged data"), zap("rebuilt this member's data from the leader")],
  ],
  ["data.repaired", "has repaired", [zap("found damaged data"), zap("repaired a damaged file")]],
  [
    "data.values-lost",
    "no sound copy",
    [
      zap("found damaged data"),
      zap("damaged values have no sound copy", { keys: ['"/registry/pods/a"'] }, "error"),
      zap("failed to send a snapshot", { error: "etcdserver: corrupt cluster" }),
    ],
  ],
  [
    "log.repeated-error",
    "failed to frobnicate: out of widgets",
    times(2, zap("failed to frobnicate", { error: "out of widgets" })),
  ],
];

for (const [at, [id, text, lines]] of PASTED.entries())
  test(`pasted log ${at} shows ${id} first`, async () => {
    const path = join(temporaryDirectory(), "log");
    writeFileSync(path, lines.join("\n"));
    const observation = await readSaved([path]);
    const { problems, verdict, status } = diagnose(observation, allFindings());
    assert.equal(problems[0]?.finding.id, id, verdict);
    assert.ok(verdict.includes(text), verdict);
    assert.match(status, /warning|critical/);
    assert.doesNotMatch(JSON.stringify(observation), /leases\/a|pods\/a|big\/a/);
  });

test("signatures refer to findings and signatures that exist", () => {
  for (const { report } of Object.values(SIGNATURES)) {
    if (report !== undefined) findingOf(report.finding);
    for (const id of report?.unless ?? []) assert.ok(id in SIGNATURES, id);
  }
});

function logged(secondsAgo: number, lines: readonly string[]) {
  const now = Date.parse(TAKEN_AT);
  const time = new Date(now - secondsAgo * 1000).toISOString();
  return logView(
    lines.map((line) => `${time} stderr F ${line}`),
    now,
    true,
  );
}

function found(id: string, observation: Observation): string[] {
  return checkWithLogs(findingOf(id), observation).occurrences.map(
    ({ severity, isPast }) => `${severity}${isPast ? ", past" : ""}`,
  );
}

test("an old log line is marked as past, and only has the severity info while the cluster works", () => {
  const stalled = (secondsAgo: number) => withNode(healthy(), { log: logged(secondsAgo, times(3, FSYNC)) });
  assert.deepEqual(found("disk.fsync-stall", stalled(5)), ["critical"]);
  assert.deepEqual(found("disk.fsync-stall", stalled(180)), ["info, past"]);
  const lost = withDown(withDown(stalled(180), "b"), "c");
  assert.deepEqual(found("disk.fsync-stall", lost), ["warning, past"]);
  assert.equal(diagnose(lost, allFindings()).problems[0]?.finding.id, "quorum.lost");
});

test("an unknown error on a cluster that works has the severity info", () => {
  const log = logged(5, times(20, zap("failed to frobnicate", {}, "error")));
  assert.deepEqual(found("log.repeated-error", withNode(healthy(), { log })), ["info"]);
});

test("the line about a slow request is no unknown error, even if it does not say why the request was slow", () => {
  const slow = zap("request stats", { "time spent": "2s", "response type": "/etcdserverpb.KV/Range" });
  const log = logged(5, times(20, slow));
  assert.deepEqual(found("log.repeated-error", withNode(healthy(), { log })), []);
});

test("the local API server's log counts only while its requests fail", () => {
  const well = withKubernetes(withNode(healthy(), { apiServerLog: logged(5, [TIMEOUT]) }));
  assert.deepEqual(found("api.errors", well), []);
  const failing = withKubernetes(well, {
    replicas: [{ reached: false, failedAt: "tcp", error: "timeout", http: {} }],
  });
  assert.deepEqual(found("api.errors", failing), ["warning"]);
});

test("rejections under overload explain slow writes, and other limits do not", () => {
  const reported = (fields: object): string[] => {
    const write = zap("request stats", { "time spent": "2s", "response type": "/etcdserverpb.KV/Put" });
    return reportsOf(logged(5, [zap("limit exceeded", fields), ...times(20, write)])!).map(({ id }) => id);
  };
  assert.deepEqual(reported({ limit: "waiting-requests", client: "a@b", flow: "write /c" }), ["shedding"]);
  assert.deepEqual(reported({ limit: "pings" }), ["slow-writes"]);
});
