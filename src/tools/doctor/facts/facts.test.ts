// Goal: the figures and decisions that many findings share are exact. Method: small readings and observations, with
// results that are computed by hand.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sh } from "../../../base/shell.ts";
import type { MemberView, MetricsView, Observation } from "../model/observation.ts";
import { ApiMetrics } from "./api-metrics.ts";
import { growthBy, highestBy } from "./api-view.ts";
import { globalRegion } from "./aws-services.ts";
import { isValidFor } from "./certificate-facts.ts";
import { cluster, etcdctl } from "./cluster-facts.ts";
import { prefixLength } from "./key-prefix.ts";
import { loadViewOf, writeRate } from "./load-facts.ts";
import { gauge, increase, lasting, meanOf, parseMetrics, quantile, rate } from "./metrics-view.ts";
import { isKilledByProbe, isNewlyRestored } from "./node-facts.ts";
import { slowSeverity, slowTimes } from "./slow-times.ts";
import { compactSteps, spaceOf } from "./space-facts.ts";

const [PUTS, FSYNC] = ["etcd_mvcc_put_total", "etcd_disk_wal_fsync_duration_seconds"] as const;
const read = (first: MetricsView["first"], last: MetricsView["last"], seconds = 5) => ({
  first,
  last,
  seconds,
});
const member = (fields: object) => ({ id: "a", name: "a", reachable: true, ...fields }) as MemberView;
const seen = (members: MemberView[], target = {}) =>
  ({ members, target: { endpoints: ["e"], etcdctlFlags: [], ...target } }) as unknown as Observation;
const buckets = (...counts: number[]) =>
  Object.fromEntries(["0.01", "1", "+Inf"].map((le, at) => [`${FSYNC}_bucket{le="${le}"}`, counts[at]!]));

test("counters survive a reset, and what was not read is never 0", () => {
  const figures = (metrics: MetricsView) => [gauge, increase, rate, lasting].map((of) => of(metrics, PUTS));
  assert.deepEqual(
    figures(read({ [PUTS]: 10 }, parseMetrics(`# x\n${PUTS}{a="b"} 25 99\n${PUTS} 5`))),
    [30, 20, 4, 10],
  );
  assert.deepEqual(figures(read({ [PUTS]: 10 }, { [PUTS]: 5 })), [5, 5, 1, 5]);
  assert.deepEqual(figures(read({ [PUTS]: 10 }, { [PUTS]: 10 })), [10, 0, 0, 10]);
  assert.deepEqual(figures(read({}, { [PUTS]: 5 }, 0)), [5, undefined, undefined, undefined]);
  assert.deepEqual(figures(read({ [PUTS]: 5 }, {})), Array(4).fill(undefined));
  assert.equal(
    meanOf(read({ [`${FSYNC}_sum`]: 1 }, { [`${FSYNC}_sum`]: 7, [`${FSYNC}_count`]: 3 }), FSYNC),
    2,
  );
});

test("a quantile is of the time between the readings only if that has enough values", () => {
  const median = (...last: number[]) => quantile(read(buckets(40, 40, 40), buckets(...last)), FSYNC, 0.5);
  assert.deepEqual(median(40, 60, 60), { value: 0.505, count: 20, since: "readings" });
  assert.deepEqual(
    [median(40, 59, 59)?.since, median(0, 99, 99)?.since, median(40, 40, 60)?.value],
    ["start", "start", 1],
  );
  const slow = (...last: number[]) => slowTimes(read({}, buckets(...last)), FSYNC)!;
  assert.deepEqual(
    [slow(0, 0, 9).isNow, slow(0, 0, 10).isNow, slow(0, 0, 99).what, slow(0, 0, 100).what],
    [false, true, "p90", "p99"],
  );
  const rare = (seconds: number) =>
    slowSeverity({ ...slow(10, 10, 100), seconds }, { info: 10, warning: 50, critical: 100 });
  assert.deepEqual([0.499, 0.5, 0.999, 1].map(rare), ["info", "warning", "warning", "critical"]);
});

test("the API server's series are added up, without dry runs, watches and conflicts", () => {
  const page = new ApiMetrics();
  const count = "apiserver_request_duration_seconds_count";
  for (const labels of ['scope="a"', 'scope="b"', 'dry_run="All"', 'subresource="log"'])
    for (const verb of ["GET", "WATCH"])
      page.addLine(`${count}{group="batch",resource="jobs",${labels},verb="${verb}"} 2`);
  for (const reason of ["Conflict", "Other"]) page.addLine(`etcd_request_errors_total{reason="${reason}"} 3`);
  assert.deepEqual(page.series, {
    [`${count}{verb="GET",resource="jobs.batch"}`]: 4,
    etcd_request_errors_total: 3,
  });
  const codes = (a: number, b: number) => ({
    'apiserver_request_total{code="a"}': a,
    'apiserver_request_total{code="b"}': b,
  });
  const replicas = [read(codes(5, 9), codes(6, 8)), read(codes(2, 0), codes(2, 1))];
  assert.equal([...growthBy(replicas, "apiserver_request_total", "code")].join(" "), "b,9 a,1");
  assert.equal([...highestBy(replicas, "apiserver_request_total", "code")].join(" "), "b,8 a,6");
});

test("the member list is that of most members, or else the longest", () => {
  const listed = (...lists: string[]) =>
    cluster(seen(lists.map((ids) => member({ memberList: [...ids].map((id) => ({ id })) }))))
      .listed.map(({ id }) => id)
      .join("");
  assert.deepEqual(
    [listed("abc", "ab", "ab"), listed("ab", "abc"), listed("abc", "ab"), listed("", "", "a")],
    ["ab", "abc", "abc", "a"],
  );
});

test("a printed etcdctl never has a flag together with its variable", () => {
  const target = {
    etcdctlFlags: ["--cacert=ca", "--cert=c"],
    variables: { ETCDCTL_CACERT: "ca", ETCDCTL_ENDPOINTS: "x" },
  };
  assert.equal(etcdctl(seen([], target), sh`get`), "ETCDCTL_ENDPOINTS=e etcdctl --cert=c get");
});

test("space is that of the tighter quota, and a long history is compacted in steps", () => {
  const space = (memory: number) =>
    spaceOf(
      member({
        status: { dbSize: 25, dbSizeInUse: 5, dbSizeQuota: 0 },
        metrics: read({}, { etcd_server_quota_backend_bytes: 100, cairn_memory_quota_used_ratio: memory }),
      }),
    );
  assert.deepEqual(space(0.25), { used: 25, inUse: 5, quota: 100, share: 0.25 });
  assert.deepEqual(space(0.5), { used: 25, inUse: 25, quota: 50, share: 0.5, isMemoryBound: true });
  const compact = (revision: number) =>
    compactSteps(seen([member({ status: { revision }, hash: { compactRevision: 0 } })]))[0]?.command?.split(
      " ",
    )[0];
  assert.deepEqual([1, 2, 10_000_000, 10_000_001].map(compact), [undefined, "etcdctl", "etcdctl", "for"]);
});

test("the write rate is the leader's, and a reader is named only with a large majority", () => {
  const applying = (count: number, isLeader: number) =>
    member({
      metrics: read({}, { etcd_server_proposals_applied_total: count, etcd_server_is_leader: isLeader }),
    });
  assert.deepEqual(
    [1, 0].map((isLeader) => writeRate([applying(5, isLeader), applying(50, 0)])),
    [1, 10],
  );
  const rows = (lists: number) =>
    [
      { name: "r", writes: 0, bytes: 0, lists },
      { name: "w", writes: 1, bytes: 1, lists: 1 },
    ] as never;
  const writer = { name: "w", share: 1 };
  assert.deepEqual(loadViewOf(rows(3), rows(4)), {
    written: writer,
    listed: { name: "r", share: 0.75 },
    writers: writer,
    readers: undefined,
  });
  assert.deepEqual(loadViewOf([], rows(9)).readers, { name: "r", share: 0.9 });
});

test("a restore and a kill by a probe are assumed only with all of their signs", () => {
  const rows = [
    [2, 10, 9],
    [3, 10, 9],
    [2, 9, 9],
    [2, 1e9, 9],
    [2, 1e6, 1e5],
  ];
  assert.deepEqual(
    rows.map(([raftTerm, revision, raftIndex]) =>
      isNewlyRestored(member({ status: { raftTerm, revision, raftIndex } })),
    ),
    [true, false, false, false, false],
  );
  const killed = (restarts: number, kind: string, reason: string) =>
    isKilledByProbe({
      container: { restarts, misdirected: [{ kind }] },
      log: { endings: [{ reason }] },
    } as never);
  assert.deepEqual(
    [
      killed(1, "startup", "killed"),
      killed(0, "startup", "killed"),
      killed(1, "readiness", "killed"),
      killed(1, "startup", "damaged"),
    ],
    [true, false, false, false],
  );
});

test("names of certificates, prefixes of keys and regions of AWS are matched exactly", () => {
  const hosts = ["A.example", "etcd", "::1", "a.b.example", "example", "etcd2"];
  assert.deepEqual(
    hosts.filter((host) => isValidFor({ names: ["*.Example", "ETCD", "0:0:0:0:0:0:0:1"] } as never, host)),
    hosts.slice(0, 3),
  );
  assert.deepEqual(
    ["key0", "key9x", "a:b", "7"].map((key) => prefixLength(Buffer.from(key))),
    [3, 3, 3, 1],
  );
  assert.deepEqual(["cn-north-1", "us-gov-east-1", "us-west-2"].map(globalRegion), [
    "cn-northwest-1",
    "us-gov-west-1",
    "us-east-1",
  ]);
});
