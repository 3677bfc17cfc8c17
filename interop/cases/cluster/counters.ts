// Runs the same faults on a cluster of etcd and on one of the server under test, and compares the increase of every counter
// that our alerts, the doctor or etcd's mixin read. An alert that was written for etcd must mean the same here.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { MEMBER_METRICS } from "../../../src/tools/doctor/facts/metric-catalog.ts";
import { type Case, check, equal, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const CHANGES = "etcd_server_leader_changes_seen_total";
const HEARTBEATS = "etcd_server_heartbeat_send_failures_total";
const PROPOSALS_FAILED = "etcd_server_proposals_failed_total";
const SLOW_APPLIES = "etcd_server_slow_apply_total";
const SLOW_READS = "etcd_server_slow_read_indexes_total";
const FAILED_READS = "etcd_server_read_indexes_failed_total";
const DISCONNECTED = "etcd_network_disconnected_peers_total";
const SEND_FAILURES = "etcd_network_peer_sent_failures_total";
const PROMOTIONS_FAILED = "etcd_server_learner_promote_failures";
const EXPIRED = "etcd_debugging_server_lease_expired_total";
const SNAPSHOTS_FAILED = "etcd_network_snapshot_send_failures";

/**
 * - equal: the increase is the same after every fault
 * - provoked: it depends on timing, so it must only rise after the faults that name it
 */
const RULES: Readonly<Record<string, "equal" | "provoked">> = {
  [CHANGES]: "equal",
  [PROPOSALS_FAILED]: "equal",
  [PROMOTIONS_FAILED]: "equal",
  [EXPIRED]: "equal",
  [SNAPSHOTS_FAILED]: "equal",
  etcd_debugging_lease_granted_total: "equal",
  etcd_mvcc_range_total: "equal",
  grpc_server_started_total: "equal",
  grpc_server_handled_total: "equal",
  grpc_server_msg_received_total: "equal",
  grpc_server_msg_sent_total: "equal",
  [HEARTBEATS]: "provoked",
  [SLOW_APPLIES]: "provoked",
  [SLOW_READS]: "provoked",
  [FAILED_READS]: "provoked",
  [DISCONNECTED]: "provoked",
  [SEND_FAILURES]: "provoked",
  etcd_network_peer_sent_bytes_total: "provoked",
  etcd_network_peer_received_bytes_total: "provoked",
  etcd_network_client_grpc_sent_bytes_total: "provoked",
  etcd_network_client_grpc_received_bytes_total: "provoked",
};

/** The counters in contrib/mixin of etcd 3.7. */
const MIXIN = [
  CHANGES,
  PROPOSALS_FAILED,
  SEND_FAILURES,
  "etcd_network_peer_sent_bytes_total",
  "etcd_network_peer_received_bytes_total",
  "etcd_network_client_grpc_sent_bytes_total",
  "etcd_network_client_grpc_received_bytes_total",
  "grpc_server_started_total",
  "grpc_server_handled_total",
];

/** The member `seen` is the leader when a fault begins, and its counters are compared. */
type Scene = {
  readonly cluster: Cluster;
  readonly seen: ClusterMember;
  readonly second: ClusterMember;
  readonly third: ClusterMember;
  /** Runs etcdctl against `seen`, and returns whether it has succeeded. */
  ctl(...args: string[]): Promise<boolean>;
  /** The increase since the fault began. */
  rise(name: string): Promise<number>;
};
type Fault = {
  readonly name: string;
  /** The counters that must rise, each by at least this much. */
  readonly raises: Readonly<Record<string, number>>;
  /** The largest increase of a counter that depends on timing. */
  readonly limits?: Readonly<Record<string, number>>;
  /** The counters that differ as docs/differences.md says. */
  readonly differs?: RegExp;
  run(scene: Scene): Promise<void>;
};

const hasLeader = async ({ server }: ClusterMember): Promise<boolean> =>
  (await server.metrics())["etcd_server_has_leader"] === 1;

/** `during` runs without a leader. The first write gives `seen` the only log that can win, so it leads again. */
async function outage({ seen, second, ctl }: Scene, during: () => Promise<void>): Promise<void> {
  second.server.signal("SIGSTOP");
  check(!(await ctl("--command-timeout=1s", "put", "key", "late")), "a write without a quorum fails");
  await until(async () => !(await hasLeader(seen)), "the loss of the leader");
  await during();
  second.server.signal("SIGCONT");
  await until(() => hasLeader(seen), "a leader");
  check(await ctl("--command-timeout=20s", "put", "key", "back"), "a write after the outage");
}

const FAULTS: readonly Fault[] = [
  {
    name: "requests, of which one fails, and a lease that expires",
    raises: {
      [EXPIRED]: 1,
      etcd_mvcc_range_total: 1,
      etcd_network_peer_sent_bytes_total: 10_000,
      etcd_network_peer_received_bytes_total: 1,
      etcd_network_client_grpc_sent_bytes_total: 5000,
      etcd_network_client_grpc_received_bytes_total: 5000,
    },
    async run({ ctl, rise }) {
      await ctl("lease", "grant", "2");
      await ctl("put", "key", "x".repeat(5000));
      await ctl("get", "key");
      await ctl("get", "key", "--rev=1000");
      await until(() => rise(EXPIRED).then(Boolean), "the expiry");
    },
  },
  {
    name: "a refused promotion",
    raises: { [PROMOTIONS_FAILED]: 1 },
    async run({ cluster, second, ctl }) {
      await ctl("member", "promote", await cluster.idOf(second.name));
    },
  },
  {
    name: "a pause of the leader",
    raises: { [HEARTBEATS]: 2 },
    async run({ seen }) {
      seen.server.signal("SIGSTOP");
      await delay(400);
      seen.server.signal("SIGCONT");
    },
  },
  {
    name: "a transfer of the leadership and back",
    raises: { [CHANGES]: 2 },
    async run({ cluster, seen, second }) {
      await cluster.moveLeaderTo(second);
      await cluster.moveLeaderTo(seen);
    },
  },
  {
    name: "a restart of each follower",
    raises: { [DISCONNECTED]: 2 },
    limits: { [DISCONNECTED]: 4 },
    async run({ second, third }) {
      for (const { server } of [second, third]) {
        await server.stop();
        await server.restart();
      }
    },
  },
  {
    name: "the death of a follower",
    raises: { [DISCONNECTED]: 1, [SEND_FAILURES]: 10 },
    run: ({ third }) => third.server.kill(),
  },
  {
    name: "an outage in which clients give up their writes",
    raises: { [CHANGES]: 1, [PROPOSALS_FAILED]: 2 },
    run: (scene) =>
      outage(scene, async () => void (await scene.ctl("--command-timeout=1s", "put", "key", "held"))),
  },
  {
    name: "an outage in which a read times out, and its repetition meets the returning leader",
    raises: { [CHANGES]: 1, [SLOW_READS]: 1, [FAILED_READS]: 1, [SLOW_APPLIES]: 1 },
    // etcd fails the read when the leader is back, so its client sends it once more.
    differs: /^grpc_/,
    async run(scene) {
      let read: Promise<boolean> | undefined;
      await outage(scene, async () => {
        read = scene.ctl("--command-timeout=30s", "get", "key");
        await until(async () => (await scene.rise("grpc_server_started_total")) >= 3, "the repeated read");
      });
      check((await read) === true, "the read succeeds in the end");
    },
  },
];

type Counts = Readonly<Record<string, number>>;

/** Sums the series of each counter. The case polls with calls of other services, so gRPC counts only KV and Lease. */
async function countsOf({ server }: ClusterMember): Promise<Counts> {
  const counts: Record<string, number> = Object.fromEntries(Object.keys(RULES).map((name) => [name, 0]));
  for (const [series, value] of Object.entries(await server.metrics())) {
    const name = series.split("{", 1)[0]!;
    if (!(name in RULES) || (name.startsWith("grpc_") && !/"etcdserverpb\.(KV|Lease)"/.test(series)))
      continue;
    // On both servers, the code of a call that runs out of time depends on whose timer fires first.
    const code = /grpc_code="(\w+)"/
      .exec(series)?.[1]
      ?.replace(/Canceled|DeadlineExceeded|Unavailable/, "late");
    const key = code === undefined ? name : `${name}{${code}}`;
    counts[key] = (counts[key] ?? 0) + value;
  }
  return counts;
}

/** Returns the increases after each fault. */
function increasesOn(command: ServerCommand): Promise<Counts[]> {
  return withCluster(times(3, command), async (cluster) => {
    const seen = await cluster.leader();
    const [second, third] = cluster.members.filter((member) => member !== seen) as [
      ClusterMember,
      ClusterMember,
    ];
    const ctl = async (...args: string[]): Promise<boolean> =>
      (await cluster.etcdctlAt(seen, args)).code === 0;
    const all: Counts[] = [];
    for (const { name, raises, limits = {}, run } of FAULTS) {
      const before = await countsOf(seen);
      const increases = async (): Promise<Counts> =>
        Object.fromEntries(
          Object.entries(await countsOf(seen)).map(([key, count]) => [key, count - (before[key] ?? 0)]),
        );
      await run({
        cluster,
        seen,
        second,
        third,
        ctl,
        rise: async (counter) => (await increases())[counter]!,
      });
      let last: Counts = {};
      const lacking = (): string[] =>
        Object.keys(raises).filter((counter) => !(last[counter]! >= raises[counter]!));
      const haveRisen = async (): Promise<boolean> => {
        last = await increases();
        return lacking().length === 0;
      };
      const logs = (): string =>
        lacking()
          .map((counter) => `${counter} rose by ${last[counter]}`)
          .join("\n");
      await until(haveRisen, { what: `the counters of ${command.label} after ${name}`, logs }, 10_000, 100);
      for (const [counter, limit] of Object.entries(limits))
        check(last[counter]! <= limit, `${name}: ${counter} rose by ${last[counter]} on ${command.label}`);
      all.push(last);
    }
    return all;
  });
}

/** A counter that one of the readers gains must get a rule here. etcd's page says which metrics are counters. */
async function checkRules(etcd: ServerCommand): Promise<void> {
  const deployed = ["prometheus/alerts.yaml", "grafana/cairn.json"].flatMap(
    (file) => readFileSync(join(projectRoot, "deploy", file), "utf8").match(/\b(etcd|grpc)_\w+/g) ?? [],
  );
  const read = new Set([...MIXIN, ...Object.keys(MEMBER_METRICS), ...deployed]);
  const page = await withCluster([etcd], ({ members }) => members[0]!.server.httpText("/metrics"));
  const isCounter = (name: string): boolean =>
    page.includes(`# TYPE ${name} `)
      ? page.includes(`# TYPE ${name} counter`)
      : /(?<!inflights)_total$|_failures$/.test(name);
  const counters = [...read].filter((name) => /^(etcd|grpc)_/.test(name) && isCounter(name));
  equal(counters.sort(), Object.keys(RULES).sort(), "the counters that are read, and those with a rule");
}

export const suite: Suite = {
  schedule: "weekly/cluster",
  covers: [
    "src/member/observe/",
    "src/server/metrics/",
    "src/server/peer/peer-metrics.ts",
    "src/tools/doctor/facts/metric-catalog.ts",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "counters: the same faults raise every counter that an alert or the doctor reads as on etcd",
    // A busy machine would add elections of its own.
    alone: true,
    longOnly: true,
    limitMs: 300_000,
    async run({ subject }) {
      const etcd = await realEtcd();
      await checkRules(etcd);
      const [wanted, got] = [await increasesOn(etcd), await increasesOn(subject)];
      const differences = FAULTS.flatMap(({ name, differs }, at) =>
        Object.keys({ ...wanted[at], ...got[at] })
          .filter((key) => RULES[key.split("{", 1)[0]!] === "equal" && differs?.test(key) !== true)
          .filter((key) => (wanted[at]![key] ?? 0) !== (got[at]![key] ?? 0))
          .map(
            (key) => `${name}: ${key} rose by ${got[at]![key] ?? 0}, and on etcd by ${wanted[at]![key] ?? 0}`,
          ),
      );
      equal(differences, [], "the counters that differ");
    },
  },
];
