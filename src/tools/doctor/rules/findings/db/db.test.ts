// Goal: each finding about the database's size and history reports its fault with the right severity, reports
// nothing for healthy members of either server, and names missing data.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeysView, Observation } from "../../../model/observation.ts";
import { findingOf, occurrencesOf } from "../../../testing/finding-cases.ts";
import {
  healthy,
  TAKEN_AT,
  withKubernetes,
  withMember,
  withMetrics,
  withStatus,
  withTimes,
} from "../../../testing/observe.ts";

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

const CASES: readonly (readonly [id: string, Observation, expected: string])[] = [
  ["db.full-soon", growing, "- warning"],
  ["db.full-soon", history(2, 6 * GIB), "- critical"],
  ["db.fragmented", withStatus(etcd, "c", { dbSizeInUse: 1e7 }), "c warning"],
  ["db.defrag-running", withMetrics(etcd, "c", { etcd_disk_defrag_inflight: 1 }), "c info"],
  ["db.compaction-missing", uncompacted(20, 50_000, 1e8), "- warning"],
  ["db.compaction-missing", uncompacted(90, 50_000, 5 * GIB), "- critical"],
  ["db.compaction-slow", withTimes(etcd, "a", TOTAL, 3000), "a info"],
  ["db.compaction-slow", withTimes(withTimes(etcd, "a", TOTAL, 3000), "a", PAUSE, 400), "a warning"],
  ["db.who", { ...etcd, keys: KEYS }, "- info"],
  ["db.hot-key", { ...etcd, keys: { ...KEYS, busiest: [{ key: "/x", writes: 5000 }] } }, "- warning"],
  [
    "db.prefix-quota",
    withMetrics(healthy("cairn"), "all", {
      'cairn_prefix_quota_bytes{prefix="/registry/events/"}': GIB,
      'cairn_prefix_quota_used_bytes{prefix="/registry/events/"}': GIB,
      'cairn_prefix_quota_bytes{prefix="/registry/"}': 4 * GIB,
      'cairn_prefix_quota_used_bytes{prefix="/registry/"}': 2 * GIB,
    }),
    "- critical",
  ],
  ["db.quota-default", small(0.1), "- info"],
  ["db.quota-default", small(0.6), "- warning"],
  ["config.differs", withStatus(etcd, "c", { dbSizeQuota: 2 * GIB }), "- warning"],
  ["config.differs", withStatus(etcd, "b", { dbSize: 5e8 }), "- info"],
  [
    "mem.quota",
    withMetrics(healthy("cairn"), "b", { cairn_memory_limit_bytes: GIB, cairn_memory_quota_used_ratio: 0.3 }),
    "b warning",
  ],
  ["mem.quota", withMetrics(healthy("cairn"), "b", { cairn_memory_limit_bytes: GIB }), "b info"],
  ["mem.out", withMetrics(healthy("cairn"), "b", { cairn_memory_needed_bytes: GIB }), "b critical"],
  [
    "req.too-large",
    withMetrics(etcd, "a", {
      'grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Txn"}': [0, 3],
    }),
    "a warning",
  ],
];

for (const [id, observation, expected] of CASES)
  test(`${id}: ${expected}`, () => {
    const found = occurrencesOf(id, observation).map(
      ({ subject = "-", severity }) => `${subject} ${severity}`,
    );
    assert.deepEqual(found, [expected]);
  });

const FINDINGS = new Set(CASES.map(([id]) => findingOf(id)));

test("a finding without its data reports that it is missing, instead of passing", () => {
  const observation = withMember(etcd, "all", { metrics: undefined, status: undefined, hash: undefined });
  for (const finding of FINDINGS)
    assert.ok((finding.check(observation).missing ?? []).length > 0, finding.id);
});

test("Cairn has nothing to defragment", () => {
  const observation = withStatus(healthy("cairn"), "c", { dbSize: 1e9, dbSizeInUse: 1e7 });
  assert.deepEqual(occurrencesOf("db.fragmented", observation), []);
});

test("what fills the database is named with advice for its kind", () => {
  const [found] = occurrencesOf("db.who", { ...etcd, keys: KEYS });
  assert.equal(found!.summary, "90 % of the writes since the last compaction went to /registry/events/");
  assert.deepEqual(occurrencesOf("db.hot-key", { ...etcd, keys: KEYS }), []);
  assert.match(found!.fix[0]!.text, /--event-ttl/);
});
