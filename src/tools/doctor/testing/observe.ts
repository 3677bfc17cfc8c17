// Builds observations for tests: a healthy cluster of three members, and functions that change it. Each returns
// a new observation:
//
//   const seen = withTimes(healthy(), "b", "etcd_disk_wal_fsync_duration_seconds", 0.3);
//   quorumLost.check(withDown(withDown(healthy(), "a"), "b"));
//
// The members are a, b (the leader) and c. Their metrics were recorded from real members under light load
// (testdata/: series, then the first and second reading of a, b and c).

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { projectFile } from "../../../node/testing/project-files.ts";
import type { Listed } from "../../host/cluster/peer.ts";
import { entryOf, type MemberMetric } from "../facts/metric-catalog.ts";
import {
  type KubernetesView,
  type MemberView,
  type MetricsView,
  type NodeView,
  OBSERVATION_FORMAT,
  type Observation,
  type StatusView,
} from "../model/observation.ts";
import { known } from "../observe/collect/known.ts";
import { healthyKubernetes, healthyNode } from "./observe-around.ts";

export type Kind = "etcd" | "cairn";
/** A member's name, or every member. */
export type Which = "a" | "b" | "c" | "all";

export const TAKEN_AT = "2026-12-20T12:00:00.000Z";
export const IDS = { a: "aaaaaaaaaaaaaaa1", b: "bbbbbbbbbbbbbbb2", c: "ccccccccccccccc3" } as const;

/** A mutable copy of the two readings. */
type Readings = Record<"first" | "last", Record<string, number>>;

const NAMES = ["a", "b", "c"] as const;
const READINGS_APART = 5;
const DAYS = 86_400;
const MEGABYTE = 1_000_000;
const DATABASE_BYTES = 120 * MEGABYTE;
const REVISION = 500_000;

const LIST = NAMES.map((name, at) => ({
  id: IDS[name],
  name,
  peerUrls: [`https://10.0.0.${at + 1}:2380`],
  clientUrls: [`https://10.0.0.${at + 1}:2379`],
  isLearner: false,
}));

const made = new Map<Kind, Observation>();

/** Three members that have run for five days. */
export function healthy(kind: Kind = "etcd"): Observation {
  const observation = made.get(kind) ?? build(kind);
  made.set(kind, observation);
  return observation;
}

function build(kind: Kind): Observation {
  const observation: Observation = {
    format: OBSERVATION_FORMAT,
    takenAt: TAKEN_AT,
    target: {
      kind: "etcd",
      foundBy: "--endpoints",
      endpoints: LIST.flatMap(({ clientUrls }) => clientUrls),
      etcdctlFlags: ["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"],
      supervisor: {
        kind: "systemd",
        logs: "journalctl -u etcd -n 50 --no-pager",
      },
    },
    members: LIST.map((_, at) => healthyMember(kind, at)),
    gaps: [],
  };
  const ripe = withMetrics(observation, "all", {
    process_start_time_seconds: Date.parse(TAKEN_AT) / 1000 - 5 * DAYS,
    etcd_mvcc_db_total_size_in_bytes: DATABASE_BYTES,
    etcd_mvcc_db_total_size_in_use_in_bytes: 0.9 * DATABASE_BYTES,
    process_max_fds: 65_536,
    // Cairn has no debugging metrics.
    ...(kind === "cairn"
      ? {
          cairn_device_full: 0,
          cairn_disk_stalled_seconds: 0,
          'cairn_member_condition{name="degraded"}': 0,
          cairn_member_degraded: 0,
          cairn_memory_limit_bytes: 2 ** 34,
          cairn_memory_needed_bytes: 0,
          cairn_memory_quota_used_ratio: 0.001,
          cairn_compaction_held_seconds: 0,
        }
      : {
          etcd_debugging_mvcc_compact_revision: REVISION - 1000,
          etcd_debugging_mvcc_db_compaction_last: Date.parse(TAKEN_AT) / 1000 - 120,
        }),
  });
  // The recorded round trips include the connection setup, and the recorded commits were made on a busy
  // CPU.
  const near = withTimes(ripe, "all", "etcd_network_peer_round_trip_time_seconds", 0.001);
  return withTimes(near, "all", "etcd_disk_backend_commit_duration_seconds", 0.002);
}

function healthyMember(kind: Kind, at: number): MemberView {
  const { id, name, clientUrls } = LIST[at]!;
  const reply = (body: string) => ({ code: 200, body, millis: 2 });
  return {
    endpoint: clientUrls[0]!,
    name,
    id,
    reachable: true,
    status: healthyStatus(),
    memberList: LIST,
    alarms: [],
    hash: { revision: REVISION, hash: 123_456_789, compactRevision: REVISION - 1000 },
    http: {
      "/health": reply('{"health":"true","reason":""}'),
      "/livez": reply("ok\n"),
      "/readyz?verbose": reply(
        "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n",
      ),
    },
    metrics: recorded(kind, at),
    certificate: {
      subject: `CN=${name}`,
      issuer: "CN=etcd-ca",
      notBefore: "2026-10-01T00:00:00.000Z",
      notAfter: "2027-10-01T00:00:00.000Z",
      names: [name, "localhost", `10.0.0.${at + 1}`, "127.0.0.1"],
      from: clientUrls[0]!,
    },
    readMillis: 3,
  };
}

function healthyStatus(): StatusView {
  return {
    version: "3.7.5",
    clusterId: "cdf818194e3a8c32",
    dbSize: DATABASE_BYTES,
    dbSizeInUse: 0.9 * DATABASE_BYTES,
    dbSizeQuota: 8 * 1024 ** 3,
    leader: IDS.b,
    raftTerm: 4,
    raftIndex: 600_000,
    raftAppliedIndex: 600_000,
    revision: REVISION,
    isLearner: false,
    errors: [],
    millis: 2,
  };
}

function recorded(kind: Kind, at: number): MetricsView {
  const first: Record<string, number> = {};
  const last: Record<string, number> = {};
  const path = projectFile(`src/tools/doctor/testing/testdata/${kind}.txt`);
  for (const line of readFileSync(path, "utf8").trimEnd().split("\n")) {
    const words = line.split(" ");
    const [before, after] = words.slice(words.length - 6 + 2 * at);
    const series = words.slice(0, words.length - 6).join(" ");
    if (entryOf(series) === undefined) continue;
    if (before !== "-") first[series] = Number(before);
    if (after !== "-") last[series] = Number(after);
  }
  return { first, last, seconds: READINGS_APART };
}

/**
 * Replaces fields of members. `undefined` removes a field: `withMember(seen, "a", { metrics: undefined })`
 * has no metrics.
 */
export function withMember(
  observation: Observation,
  which: Which,
  changes: { readonly [Field in keyof MemberView]?: MemberView[Field] | undefined },
): Observation {
  return eachMember(observation, which, (member) => replaced(member, changes));
}

export function withStatus(
  observation: Observation,
  which: Which,
  changes: Partial<StatusView>,
): Observation {
  return eachMember(observation, which, (member) =>
    member.status === undefined ? member : { ...member, status: { ...member.status, ...changes } },
  );
}

/** Makes the member unreachable. Data about it from other members remain. */
export function withDown(observation: Observation, which: Which): Observation {
  return eachMember(observation, which, ({ endpoint, name, id }) => ({
    endpoint,
    name,
    id,
    reachable: false,
    error: `connect ECONNREFUSED ${endpoint.replace(/^https?:\/\//, "")}`,
  }));
}

/**
 * Sets series by their full name: a gauge to one value, a counter to `[first, last]`, which lie `seconds`
 * apart. `undefined` removes every series of that name.
 */
export function withMetrics(
  observation: Observation,
  which: Which,
  values: Readonly<Record<string, number | readonly [first: number, last: number] | undefined>>,
): Observation {
  return eachMember(observation, which, (member) => {
    if (member.metrics === undefined) return member;
    // Takes a tenth of the time of a spread with a thousand series.
    const { first, last } = structuredClone(member.metrics) as Readings;
    for (const [series, value] of Object.entries(values)) {
      assert.ok(entryOf(series), `no collector gathers ${series}`);
      if (value === undefined) {
        for (const readings of [first, last])
          for (const key of Object.keys(readings))
            if (key === series || key.startsWith(`${series}{`)) delete readings[key];
      } else [first[series], last[series]] = typeof value === "number" ? [value, value] : value;
    }
    return { ...member, metrics: { ...member.metrics, first, last } };
  });
}

/**
 * Sets the duration of all events that the histogram `name` counted between the readings to `seconds`,
 * rounded up to a bucket. `count` is the number of events for each set of labels.
 */
export function withTimes(
  observation: Observation,
  which: Which,
  name: MemberMetric,
  seconds: number,
  count = 100,
): Observation {
  return eachMember(observation, which, (member) => {
    if (member.metrics === undefined) return member;
    const { first, last } = structuredClone(member.metrics) as Readings;
    const buckets = Object.keys(last).filter((series) => series.startsWith(`${name}_bucket{`));
    for (const series of buckets) {
      const text = /le="([^"]+)"/.exec(series)![1]!;
      first[series] = 0;
      last[series] = text === "+Inf" || Number(text) >= seconds ? count : 0;
    }
    for (const series of Object.keys(last)) {
      const isCount = series === `${name}_count` || series.startsWith(`${name}_count{`);
      const isSum = series === `${name}_sum` || series.startsWith(`${name}_sum{`);
      if (isCount || isSum) [first[series], last[series]] = [0, isCount ? count : count * seconds];
    }
    return { ...member, metrics: { ...member.metrics, first, last } };
  });
}

/** Changes the entry of one member in the member lists of all. */
export function withListed(observation: Observation, name: Which, changes: Partial<Listed>): Observation {
  const list = observation.members[0]!.memberList!;
  const memberList = list.map((one) => (one.name === name ? { ...one, ...changes } : one));
  return withMember(observation, "all", { memberList });
}

export function withUptime(observation: Observation, which: Which, seconds: number): Observation {
  const startedAt = Date.parse(observation.takenAt) / 1000 - seconds;
  return withMetrics(observation, which, { process_start_time_seconds: startedAt });
}

/** Runs the doctor on the machine of member a, which is healthy apart from `changes`. */
export function withNode(
  observation: Observation,
  changes: { readonly [Field in keyof NodeView]?: NodeView[Field] | undefined } = {},
): Observation {
  return { ...observation, node: replaced(observation.node ?? healthyNode(), changes) };
}

/** Adds texts to the log of the member on this machine, by their ids in model/signatures.ts. */
export function withLog(
  observation: Observation,
  counts: Readonly<Record<string, number>>,
  samples: Readonly<Record<string, string>> = {},
): Observation {
  const log = (observation.node ?? healthyNode()).log!;
  return withNode(observation, { log: { ...log, counts, samples } });
}

export function withKubernetes(
  observation: Observation,
  changes: { readonly [Field in keyof KubernetesView]?: KubernetesView[Field] | undefined } = {},
): Observation {
  return { ...observation, kubernetes: replaced(observation.kubernetes ?? healthyKubernetes(), changes) };
}

/** One API server, whose counters have grown from zero to these values between the readings. */
export function withApiMetrics(observation: Observation, last: MetricsView["last"]): Observation {
  const metrics = { first: {}, last, seconds: READINGS_APART };
  return withKubernetes(observation, { replicas: [{ reached: true, http: {}, metrics }] });
}

function eachMember(
  observation: Observation,
  which: Which,
  change: (member: MemberView) => MemberView,
): Observation {
  const members = observation.members.map((member) =>
    which === "all" || member.name === which ? change(member) : member,
  );
  return { ...observation, members };
}

function replaced<T extends object>(
  whole: T,
  changes: { readonly [Field in keyof T]?: T[Field] | undefined },
): T {
  return known<T>({ ...whole, ...changes });
}
