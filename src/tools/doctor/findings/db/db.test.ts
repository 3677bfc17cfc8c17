// Goal: each finding about the database's size and history reports its fault with the right severity, reports
// nothing for healthy members of either server, and names missing data.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Finding } from "../../finding.ts";
import type { KeysView, Observation } from "../../observation.ts";
import { findingOf } from "../../testing/finding-cases.ts";
import {
  healthy,
  TAKEN_AT,
  withKubernetes,
  withMember,
  withMetrics,
  withStatus,
  withTimes,
} from "../../testing/observe.ts";

const GIB = 1024 ** 3;
const NOW = Date.parse(TAKEN_AT) / 1000;
const SIZE = "etcd_mvcc_db_total_size_in_bytes";
const TOTAL = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
const PAUSE = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds";

const KEYS: KeysView = {
  sinceRevision: 499_000,
  prefixes: [
    { prefix: "/registry/events/", keys: 300, writes: 900 },
    { prefix: "/registry/pods/", keys: 100, writes: 100 },
  ],
  busiest: [{ key: "/registry/events/default/x", writes: 50 }],
};

const etcd = healthy();
const growing = withMetrics(withStatus(etcd, "all", { dbSize: 5 * GIB }), "all", {
  [SIZE]: [5 * GIB - 5e6, 5 * GIB],
});
const history = (hours: number, grown: number): Observation => ({
  ...etcd,
  history: {
    url: "",
    series: {
      [`${SIZE}{instance="a"}`]: [
        [NOW - hours * 3600, 0],
        [NOW, grown],
      ],
    },
  },
});
const uncompacted = (minutes: number, kept: number, dbSize: number): Observation =>
  withMetrics(
    withStatus(
      withMember(etcd, "all", { hash: { revision: 500_000, hash: 1, compactRevision: 500_000 - kept } }),
      "all",
      { dbSize },
    ),
    "all",
    { etcd_debugging_mvcc_db_compaction_last: NOW - minutes * 60 },
  );
const small = (share: number): Observation =>
  withKubernetes(withStatus(etcd, "all", { dbSizeQuota: 2 * GIB, dbSize: share * 2 * GIB }));

const CASES: readonly (readonly [Finding, Observation, expected: string])[] = [
  [findingOf("db.full-soon"), growing, "- warning"],
  [findingOf("db.full-soon"), history(2, 6 * GIB), "- critical"],
  [findingOf("db.fragmented"), withStatus(etcd, "c", { dbSizeInUse: 1e7 }), "c warning"],
  [findingOf("db.defrag-running"), withMetrics(etcd, "c", { etcd_disk_defrag_inflight: 1 }), "c info"],
  [findingOf("db.compaction-missing"), uncompacted(20, 50_000, 1e8), "- warning"],
  [findingOf("db.compaction-missing"), uncompacted(90, 50_000, 5 * GIB), "- critical"],
  [findingOf("db.compaction-slow"), withTimes(etcd, "a", TOTAL, 3000), "a info"],
  [
    findingOf("db.compaction-slow"),
    withTimes(withTimes(etcd, "a", TOTAL, 3000), "a", PAUSE, 400),
    "a warning",
  ],
  [findingOf("db.who"), { ...etcd, keys: KEYS }, "- info"],
  [
    findingOf("db.hot-key"),
    { ...etcd, keys: { ...KEYS, busiest: [{ key: "/x", writes: 5000 }] } },
    "- warning",
  ],
  [
    findingOf("db.prefix-quota"),
    withMetrics(healthy("cairn"), "all", {
      'cairn_prefix_quota_bytes{prefix="/registry/events/"}': GIB,
      'cairn_prefix_quota_used_bytes{prefix="/registry/events/"}': GIB,
      'cairn_prefix_quota_bytes{prefix="/registry/"}': 4 * GIB,
      'cairn_prefix_quota_used_bytes{prefix="/registry/"}': 2 * GIB,
    }),
    "- critical",
  ],
  [findingOf("db.quota-default"), small(0.1), "- info"],
  [findingOf("db.quota-default"), small(0.6), "- warning"],
  [findingOf("config.differs"), withStatus(etcd, "c", { dbSizeQuota: 2 * GIB }), "- warning"],
  [findingOf("config.differs"), withStatus(etcd, "b", { dbSize: 5e8 }), "- info"],
  [
    findingOf("mem.quota"),
    withMetrics(healthy("cairn"), "b", { cairn_memory_limit_bytes: GIB, cairn_memory_quota_used_ratio: 0.3 }),
    "b warning",
  ],
  [findingOf("mem.quota"), withMetrics(healthy("cairn"), "b", { cairn_memory_limit_bytes: GIB }), "b info"],
  [
    findingOf("mem.out"),
    withMetrics(healthy("cairn"), "b", { cairn_memory_needed_bytes: GIB }),
    "b critical",
  ],
  [
    findingOf("req.too-large"),
    withMetrics(etcd, "a", {
      'grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Txn"}': [0, 3],
    }),
    "a warning",
  ],
];

for (const [finding, observation, expected] of CASES)
  test(`${finding.id}: ${expected}`, () => {
    const found = finding.check(observation).occurrences;
    assert.deepEqual(
      found.map(({ subject = "-", severity }) => `${subject} ${severity}`),
      [expected],
    );
  });

const FINDINGS = new Set(CASES.map(([finding]) => finding));

test("a finding without its data reports that it is missing, instead of passing", () => {
  const observation = withMember(etcd, "all", { metrics: undefined, status: undefined, hash: undefined });
  for (const finding of FINDINGS)
    assert.ok((finding.check(observation).missing ?? []).length > 0, finding.id);
});

test("Cairn has nothing to defragment", () => {
  const observation = withStatus(healthy("cairn"), "c", { dbSize: 1e9, dbSizeInUse: 1e7 });
  for (const finding of [findingOf("db.fragmented")])
    assert.deepEqual(finding.check(observation).occurrences, []);
});

test("what fills the database is named with advice for its kind", () => {
  const [found] = findingOf("db.who").check({ ...etcd, keys: KEYS }).occurrences;
  assert.equal(found!.summary, "90 % of the writes since the last compaction went to /registry/events/");
  assert.deepEqual(findingOf("db.hot-key").check({ ...etcd, keys: KEYS }).occurrences, []);
  assert.match(found!.fix[0]!.text, /--event-ttl/);
});
