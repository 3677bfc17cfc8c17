// Turns the members' status and metrics into the values of the overview. If a member's status requires authentication,
// the same values are taken from its metrics.

import { countsForQuorumWith } from "../../../member/health/conditions.ts";
import { durabilityOf, troubleOf } from "../../doctor/facts/journal-facts.ts";
import { cairnReleaseOf, isCairn } from "../../doctor/facts/judge.ts";
import { writeRate } from "../../doctor/facts/load-facts.ts";
import type { Metric } from "../../doctor/facts/metric-catalog.ts";
import { gauge, quantile, rate } from "../../doctor/facts/metrics-view.ts";
import { slowTimes } from "../../doctor/facts/slow-times.ts";
import type { MemberView } from "../../doctor/model/observation.ts";
import { conditionsIn, describeCondition, describeTolerance } from "../../host/cluster/health.ts";
import { appliedOf, countingMembers, roleOf } from "../../host/cluster/readings.ts";
import {
  type Figure,
  type JournalMetrics,
  LOAD_ROWS,
  type MemberRow,
  type Point,
  type Sample,
} from "../page/api.ts";

type Figures = readonly (Figure | undefined)[];

function combined(figures: Figures, combine: (a: number, b: number) => number): Figure {
  const known = figures.filter((figure) => typeof figure === "number");
  return known.length === 0 ? null : known.reduce(combine);
}
const highest = (figures: Figures): Figure => combined(figures, (a, b) => Math.max(a, b));
const sum = (figures: Figures): Figure => combined(figures, (a, b) => a + b);

export function sampleOf(clusterId: string, views: readonly MemberView[]): Sample {
  const all = (name: Metric): Figures => views.map(({ metrics }) => gauge(metrics, name));
  const leaders = views.filter((view) => roleOf(view) === "leader");
  const ofLeader = highest(leaders.map(appliedOf));
  const members = views.map((view) => rowOf(view, ofLeader));
  const nameOf = (id: string): string => members.find((member) => member.id === id)?.name ?? id;
  const alarms = views.flatMap(({ alarms = [] }) =>
    alarms.map(({ alarm, memberId }) => `${alarm} on ${nameOf(memberId)}`),
  );
  const journal = journalOf(views);
  return {
    clusterId,
    journal,
    tolerance: journal === null ? toleranceOf(views) : "",
    spanSeconds: Math.round(highest(views.map(({ metrics }) => metrics?.seconds)) ?? 0),
    members,
    methods: methodsOf(views),
    alarms: views.some(({ status }) => status !== undefined) ? [...new Set(alarms)] : null,
    totals: {
      keys: highest(all("etcd_debugging_mvcc_keys_total")),
      revision: highest([
        ...views.map(({ status }) => status?.revision),
        ...all("etcd_debugging_mvcc_current_revision"),
      ]),
      // The metric is -1 before the first compaction.
      compacted: highest(all("etcd_debugging_mvcc_compact_revision").map((one) => one && Math.max(0, one))),
      bytes: highest(members.map(({ bytes }) => bytes)),
      quota: highest(all("etcd_server_quota_backend_bytes")),
      watchers: sum(all("etcd_debugging_mvcc_watcher_total")),
    },
  };
}

function toleranceOf(views: readonly MemberView[]): string {
  const list = views.find(({ memberList }) => memberList)?.memberList ?? [];
  const voters = views.filter((view) => !list.some(({ id, isLearner }) => isLearner && id === view.id));
  const hidden = voters.filter(({ reachable, metrics }) => reachable && metrics === undefined);
  if (hidden.length > 0)
    return `Without the metrics of ${hidden.map(({ name, id }) => name || id).join(", ")}, it is unknown how many more members may fail.`;
  const counting = countingMembers(voters);
  const text = describeTolerance(counting.length, voters.length);
  return counting.every(isCairn)
    ? text
    : `${text} etcd does not report a stalled disk: cairn member list tests for one.`;
}

/** Requests per method are the only load information that etcd exposes. */
function methodsOf(views: readonly MemberView[]): Sample["methods"] {
  const rates = new Map<string, number>();
  for (const { metrics } of views) {
    if (!metrics?.seconds) continue;
    for (const [series, count] of Object.entries(metrics.last)) {
      const name = /^grpc_server_msg_received_total\{.*grpc_method="(\w+)"/.exec(series)?.[1];
      const grown = count - (metrics.first[series] ?? 0);
      // The dashboard's own load query does not count as load.
      if (name !== undefined && name !== "Busiest" && grown > 0)
        rates.set(name, (rates.get(name) ?? 0) + grown / metrics.seconds);
    }
  }
  const total = sum([...rates.values()])!;
  const rows = [...rates].map(([name, rate]) => ({ name, share: rate / total }));
  return rows.sort((a, b) => b.share - a.share).slice(0, LOAD_ROWS);
}

function journalOf(views: readonly MemberView[]): JournalMetrics | null {
  const durability = [...new Set(views.flatMap((view) => durabilityOf(view) ?? []))].join(", ");
  if (durability === "") return null;
  const reasons = views.flatMap((view) => troubleOf(view)?.reason ?? []);
  const figure = (name: Metric, labels = {}): Figure =>
    highest(views.map(({ metrics }) => gauge(metrics, name, labels)));
  return {
    state: reasons.includes("stopped") ? "stopped" : reasons.length > 0 ? "unavailable" : "available",
    durability,
    sequence: figure("cairn_journal_sequence"),
    logBytes: figure("cairn_journal_table_bytes", { table: "log" }),
    snapshotBytes: figure("cairn_journal_table_bytes", { table: "snapshots" }),
  };
}

/** etcd_mvcc_range_total would also count the comparisons of transactions, which every member evaluates. */
function readsOf({ metrics }: MemberView): Figures {
  return ["Range", "RangeStream"].map((method) =>
    rate(metrics, "grpc_server_msg_received_total", { grpc_method: method }),
  );
}

/** Every member applies every write, but a read is served by only one member. */
export function pointOf(at: number, views: readonly MemberView[], { members, totals }: Sample): Point {
  // Values are rounded, because every overview response carries a whole hour of points.
  const short = (figure: Figure): Figure => figure && Number(figure.toPrecision(3));
  // From 10 on, a rate is a whole number, as in the verdict.
  const perSecond = (rate: Figure): Figure => (rate !== null && rate >= 10 ? Math.round(rate) : short(rate));
  return {
    at,
    writes: perSecond(writeRate(views) ?? null),
    reads: perSecond(sum(views.flatMap(readsOf))),
    request: short(highest(members.map(({ stages }) => stages.request))),
    flush: short(highest(members.map(({ stages }) => stages.flush))),
    bytes: totals.bytes,
  };
}

function rowOf(view: MemberView, ofLeader: Figure): MemberRow {
  const { id, name, endpoint, status, metrics, error = "" } = view;
  const applied = roleOf(view) === "leader" ? undefined : appliedOf(view);
  const slowest = (histogram: Metric): Figure => {
    // The verdict quotes the same value. It has none for fewer than ten operations.
    const judged = slowTimes(metrics, histogram);
    if (judged?.isNow) return judged.seconds * 1000;
    const found = quantile(metrics, histogram, 0.99, {}, 1);
    return found?.since === "readings" ? found.value * 1000 : null;
  };
  // Use the whole histogram: members probe each other only twice a minute, so the sampling span has too few probes.
  const trip = quantile(metrics, "etcd_network_peer_round_trip_time_seconds", 0.5, {}, Infinity);
  return {
    id,
    name: name || id,
    endpoint,
    role: roleOf(view),
    note: troubleOf(view)?.text ?? error,
    conditions: conditionsIn(metrics?.last).map((condition) => ({
      name: condition,
      text: describeCondition(condition, name || id),
      tone: countsForQuorumWith([condition]) ? "warning" : "critical",
    })),
    program: metrics === undefined ? null : isCairn(view) ? "Cairn" : "etcd",
    release: cairnReleaseOf(view) ?? "",
    version:
      status?.version ??
      Object.keys(metrics?.last ?? {})
        .find((series) => series.startsWith("etcd_server_version{"))
        ?.split('"')[1] ??
      "",
    lag: ofLeader === null || applied === undefined ? null : Math.max(0, ofLeader - applied),
    bytes: status?.dbSize ?? gauge(metrics, "etcd_mvcc_db_total_size_in_bytes") ?? null,
    stages: {
      request: slowest("etcd_server_request_duration_seconds"),
      flush: slowest(
        durabilityOf(view) === undefined
          ? "etcd_disk_wal_fsync_duration_seconds"
          : "cairn_journal_append_duration_seconds",
      ),
      peers: trip === undefined ? null : trip.value * 1000,
      apply: slowest("etcd_server_apply_duration_seconds"),
      read: slowest("etcd_server_range_duration_seconds"),
    },
  };
}
