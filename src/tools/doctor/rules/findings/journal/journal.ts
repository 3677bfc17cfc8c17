// Findings about replicas on PostgreSQL: a database that fails or is slow, and replicas that are absent or behind.

import { countOf } from "../../../../../base/count-of.ts";
import { sh } from "../../../../../base/shell.ts";
import { RECOVER_STEPS } from "../../../advice/journal-steps.ts";
import { logStep, showMetric, startStep, stopAndStartSteps } from "../../../advice/member-commands.ts";
import { cluster, etcdctl, isPortClosed, nameOf } from "../../../facts/cluster-facts.ts";
import {
  durabilityOf,
  expectsStandby,
  isDatabaseWell,
  type Trouble,
  troubleOf,
  troublesOf,
} from "../../../facts/journal-facts.ts";
import { judged, verdictOf, withMetrics } from "../../../facts/judge.ts";
import { countedEver, gauge, gaugeBefore, lasting, quantile } from "../../../facts/metrics-view.ts";
import { nodesOf } from "../../../facts/node-facts.ts";
import { answers } from "../../../facts/path-facts.ts";
import { bytesText, evidence, secondsText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step, Verdict } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { memberThreshold, threshold } from "../../thresholds.ts";

const NO_REPLICA = "no replica responds";
const APPENDS = "cairn_journal_append_duration_seconds";
const LAG = "cairn_journal_lag_rows";
const REACHABLE = "cairn_journal_leader_reachable";
const RESTORED_ROWS = "cairn_journal_restored_rows_total";
const RESTORED_ENTRIES = "cairn_journal_restored_entries_total";
const TABLE_BYTES = "cairn_journal_table_bytes";

const REFUSALS = [
  [
    "denied",
    "PostgreSQL refuses the login or a privilege",
    "correct what the message names: the password or its file, pg_hba.conf, require_auth, the certificates, or the role's rights on its schema.",
  ],
  [
    "durability",
    "PostgreSQL is less durable than --journal-durability demands",
    "correct the setting or the table that the message names. Lower --journal-durability only if you accept the risk.",
  ],
  [
    "format",
    "the schema does not hold a journal of this version",
    "check --journal-schema, and run the version of Cairn that wrote these tables.",
  ],
] as const;

const SLOW_STEPS = manual(
  "see what commits wait for: `SELECT wait_event, count(*) FROM pg_stat_activity GROUP BY 1`. WALSync is the disk, SyncRep the standby.",
  "give PostgreSQL's WAL a faster disk, move other load away, or bring replicas and standby nearer to the primary.",
);

const slowCommits = memberThreshold({
  id: "journal.slow",
  title: "The database is slow",
  symptom: "Writes and linearizable reads are slow on every replica; serializable reads are fast.",
  cause: "PostgreSQL's disk is slow or busy, or the database or its standby is far away.",
  what: "median time of an append",
  measure: ({ metrics }) => {
    if (metrics === undefined) return undefined;
    // An idle leader appends about five rows between the readings, which is too few for any quantile but the median.
    const median = quantile(metrics, APPENDS, 0.5, {}, 3);
    return median !== undefined && (median.since === "readings" || metrics.isSaved)
      ? { value: median.value, measuredSeconds: median.value }
      : null;
  },
  limits: { warning: 0.1, critical: 0.5 },
  unit: secondsText,
  summary: (_, shown) => `a commit in PostgreSQL takes ${shown}`,
  fix: () => SLOW_STEPS,
  verify: ({ member }, observation) => showMetric(observation, member, APPENDS),
});

export const journalFindings: readonly Finding[] = [
  {
    id: "journal.absent",
    title: "A replica does not respond",
    symptom: "Connections to one replica are refused or hang.",
    cause: "Its process has exited, its machine is off, or it was taken out of service.",
    check: judged(absentReplicas),
  },
  {
    id: "journal.cut-off",
    title: "A replica reaches the database, but not the leader",
    symptom: "One replica refuses writes and linearizable reads; its watches are late.",
    cause:
      "A firewall, a peer certificate, or an --initial-advertise-peer-urls that other machines cannot reach.",
    check: withMetrics((observation, member) => {
      const name = nameOf(member);
      if (gauge(member.metrics, REACHABLE) !== 0 || troubleOf(member) !== undefined) return undefined;
      const { voters, leader } = cluster(observation);
      const urls = voters
        .filter(({ id }) => id === member.id || id === leader?.id)
        .flatMap(({ peerUrls }) => peerUrls);
      const isOnLoopback = urls.length > 1 && urls.every((url) => url.startsWith("http://localhost:"));
      return {
        severity: "critical",
        subject: name,
        summary: `${name} reaches PostgreSQL, but not the leader`,
        evidence: [evidence(REACHABLE, "0", "1")],
        fix: manual(
          isOnLoopback
            ? "both advertise localhost, so in different pods only one can serve. That is normal during a rolling update; otherwise give each its pod's address."
            : `let ${name} and the leader reach each other's peer URL (${urls.join(", ")}).`,
          "if a URL is wrong, restart its replica with the right --initial-advertise-peer-urls.",
        ),
        verify: showMetric(observation, member, REACHABLE),
      };
    }),
  },
  {
    id: "journal.full",
    title: "The database's disk is full",
    symptom: "Writes time out; PostgreSQL logs `No space left on device`.",
    cause: "Tables have filled the volume, or WAL that a replication slot or a failing archive holds back.",
    check: (observation) => {
      const fix = manual(
        "enlarge the database's volume; the replicas then resume by themselves.",
        "look for retained WAL in `pg_replication_slots` and `pg_stat_archiver`. Never delete the journal's rows, or files in pg_wal.",
      );
      return databaseVerdict(
        observation,
        troublesOf(observation, "full"),
        "PostgreSQL has no space left",
        fix,
      );
    },
  },
  memberThreshold({
    id: "journal.lagging",
    title: "A replica is behind the journal",
    symptom: "Watches and serializable reads of one replica are late; its other requests are slow.",
    cause: "It has just started, or lacks CPU time, disk speed or bandwidth.",
    what: "rows not applied",
    measure: ({ metrics }) => {
      const value = lasting(metrics, LAG);
      if (metrics === undefined) return undefined;
      if (value === undefined) return gauge(metrics, LAG) === undefined ? null : undefined;
      const [before = 0, now = 0] = [gaugeBefore(metrics, LAG), gauge(metrics, LAG)];
      return { value, now, detail: `${before}, then ${now}` };
    },
    // A busy leader appends this many rows in about a second.
    limits: { warning: 1000 },
    summary: ({ subject, now }) => `${subject} is ${countOf(now, "row")} behind the journal`,
    fix: ({ subject }, observation) => [
      { text: `send clients to other replicas, and check the CPU and the disk of ${subject}.` },
      logStep(observation, subject),
    ],
    verify: ({ member }, observation) => showMetric(observation, member, LAG),
  }),
  {
    id: "journal.lost-rows",
    title: "The database has lost acknowledged writes",
    symptom:
      "Replicas show the alarm CORRUPT with a line that begins with `journal:`, and exit at their start.",
    cause:
      "The database was restored or failed over while no running replica had the missing rows, two primaries ran, or rows were changed.",
    check: (observation) => {
      const summary =
        "the cluster has stopped, because acknowledged rows in PostgreSQL are missing or changed";
      return databaseVerdict(observation, troublesOf(observation, "stopped"), summary, RECOVER_STEPS);
    },
  },
  {
    id: "journal.no-standby",
    title: "The database waits for its standby",
    symptom:
      "Writes time out and new replicas wait, although PostgreSQL accepts connections; its sessions may wait for `SyncRep`.",
    cause:
      "The synchronous standby is down or cut off, a promoted server has none yet, or synchronous_standby_names is empty.",
    check: (observation) => {
      if (isDatabaseWell(observation)) return verdictOf([]);
      const troubles = troublesOf(
        observation,
        "unconfirmed",
        "standby",
        ...(expectsStandby(observation) ? ["timeout"] : []),
      );
      const summary = "PostgreSQL confirms no commit; its synchronous standby is probably missing";
      const fix = manual(
        "run `SELECT application_name, sync_state FROM pg_stat_replication` on the primary, and start or attach the standby that is missing.",
        "if synchronous_standby_names is empty, name a standby there; a failover manager does that once a standby has caught up. If the database is not meant to have one, set --journal-durability to storage or single-copy.",
        "if none is missing, the server hangs: `SELECT wait_event, query FROM pg_stat_activity` shows what it waits for.",
        "do not empty synchronous_standby_names: the replicas would still acknowledge nothing.",
      );
      return databaseVerdict(observation, troubles, summary, fix);
    },
  },
  threshold({
    id: "journal.not-trimmed",
    title: "The log in the database keeps growing",
    symptom: "The table `log` grows without end; new replicas take long to start.",
    cause:
      "Snapshots or deletions fail, or an old transaction or replication slot keeps vacuum from reusing the space.",
    what: "size of the table log",
    measure: ({ members }) => {
      const member = members.find(({ metrics }) => gauge(metrics, TABLE_BYTES) !== undefined);
      if (member === undefined) return ["no table sizes from the leader"];
      const value = gauge(member.metrics, TABLE_BYTES, { table: "log" });
      const data = gauge(member.metrics, "etcd_mvcc_db_total_size_in_bytes") ?? member.status?.dbSize;
      if (value === undefined || data === undefined) return ["no sizes of the log and the data"];
      // The log holds up to twice the data, and what was deleted since the last vacuum.
      if (value < 6 * data) return [];
      const failures = countedEver(member.metrics, "cairn_journal_snapshot_failures_total");
      const failed = evidence(
        "failed calls for snapshots and trimming",
        String(failures),
        "0",
        "since the start",
      );
      return [{ value, member, failures, evidence: [failed] }];
    },
    limits: { warning: 2 * 1024 ** 3 },
    unit: bytesText,
    summary: (_, shown) => `the log takes ${shown} in PostgreSQL`,
    fix: ({ member, failures }, observation) => [
      ...(failures > 0 ? [logStep(observation, nameOf(member), "read why snapshots or trimming fail.")] : []),
      {
        text: "check that autovacuum runs, and end what holds it back: the oldest `backend_xmin` in pg_stat_activity, or `xmin` in pg_replication_slots. Never delete rows by hand.",
      },
    ],
    verify: ({ member }, observation) => showMetric(observation, member, TABLE_BYTES),
  }),
  {
    id: "journal.refused",
    title: "The login or the durability of the database is refused",
    symptom:
      "A replica exits at its start, or is not ready, with a message about a password, a privilege or `--journal-durability`.",
    cause:
      "A password, certificate or privilege has changed, the database promises less than --journal-durability, or its tables lack their keys or are another version's.",
    check: (observation) => ({
      occurrences: REFUSALS.flatMap(([reason, summary, text]) => {
        const fix = manual(text, "start the replicas that have exited; running ones retry by themselves.");
        return databaseVerdict(observation, troublesOf(observation, reason), summary, fix).occurrences;
      }),
    }),
  },
  {
    id: "journal.repaired",
    title: "A replica has repaired the database",
    symptom:
      "After a failover, a replica logs `the database had lost acknowledged rows; appended them again`.",
    cause: "A standby that lagged behind the primary was promoted.",
    isAdvisory: true,
    check: withMetrics((observation, member) => {
      const name = nameOf(member);
      const rows = countedEver(member.metrics, RESTORED_ROWS);
      const entries = countedEver(member.metrics, RESTORED_ENTRIES);
      if (rows === 0) return undefined;
      return {
        severity: entries > 0 ? "warning" : "info",
        subject: name,
        summary: `PostgreSQL lost ${entries > 0 ? "acknowledged writes" : "rows without writes"}, and ${name} appended them again`,
        evidence: [
          evidence(RESTORED_ROWS, String(rows), "0", "since the start"),
          evidence(RESTORED_ENTRIES, String(entries), "0", "since the start"),
        ],
        fix: manual(
          durabilityOf(member) === "standby"
            ? "let only a synchronous standby be promoted: the promoted server lacked commits that another standby had confirmed."
            : "check how far the standby lags: `SELECT application_name, flush_lag FROM pg_stat_replication`.",
          "keep at least two replicas running, on other machines than the primary.",
        ),
        verify: showMetric(observation, member, RESTORED_ROWS),
      };
    }),
  },
  {
    id: "journal.single-copy",
    title: "The database may be the only copy",
    symptom:
      "Nothing, until the database's disk is lost, or a lagging standby is promoted while no replica runs.",
    cause: "The replicas run with --journal-durability single-copy.",
    isAdvisory: true,
    check: withMetrics((observation, member) => {
      if (durabilityOf(member) !== "single-copy") return undefined;
      return {
        severity: "warning",
        summary: "writes are acknowledged when one PostgreSQL server has them",
        evidence: [evidence("--journal-durability", "single-copy", "standby or storage")],
        fix: manual(
          "give PostgreSQL a synchronous standby, then restart each replica with --journal-durability standby.",
        ),
        verify: showMetric(observation, member, "cairn_journal_info"),
      };
    }),
  },
  {
    ...slowCommits,
    check: (observation) => {
      // With a standby, journal.no-standby names the likelier cause.
      const hanging =
        expectsStandby(observation) || isDatabaseWell(observation) ? [] : troublesOf(observation, "timeout");
      if (hanging.length > 0)
        return databaseVerdict(observation, hanging, "PostgreSQL does not respond in time", SLOW_STEPS);
      // The database is slow for all replicas, not only for the one that measures it.
      const verdict = slowCommits.check(observation);
      return { ...verdict, occurrences: verdict.occurrences.map(({ subject: _, ...rest }) => rest) };
    },
  },
  {
    id: "journal.unreachable",
    title: "The database cannot be reached",
    symptom: "Writes time out; `/readyz` fails with `journal:` and a connection error.",
    cause: "PostgreSQL is down or failing over, only a standby responds, or the network path is broken.",
    check: (observation) => {
      if (isDatabaseWell(observation)) return unreachableForSome(observation);
      const fix = manual(
        "start the primary or, once it is certain to stay down, promote its synchronous standby.",
        "from a replica's machine, try each host of --journal-url with `pg_isready -h HOST`; one must be the primary.",
        "leave the replicas running and their directories alone: they reconnect by themselves.",
      );
      const summary = "no writable PostgreSQL server can be reached";
      return databaseVerdict(observation, troublesOf(observation, "unreachable"), summary, fix);
    },
  },
];

/** Commands for the database are in the texts, because an observation does not have its credentials. */
function manual(...texts: string[]): Step[] {
  return texts.map((text) => ({ text }));
}

/** One occurrence for all replicas, because they share the database. */
function databaseVerdict(
  observation: Observation,
  troubles: readonly Trouble[],
  summary: string,
  fix: readonly Step[],
): Verdict {
  if (troubles.length === 0)
    return verdictOf(observation.members.some((one) => one.status ?? one.metrics) ? [] : [NO_REPLICA]);
  return verdictOf([
    {
      severity: "critical",
      summary,
      basis: troubles.every(({ isGuess }) => isGuess) ? "guess" : undefined,
      evidence: troubles.map(({ name, text }) => evidence(`${name} says`, text)),
      fix,
      verify: etcdctl(observation, sh`endpoint health --cluster`),
    },
  ]);
}

function unreachableForSome(observation: Observation): Verdict {
  // A replica also stops reading the journal when its own disk is full or stalled, which is not the database's fault.
  const members = observation.members.filter(
    ({ metrics }) => !gauge(metrics, "cairn_device_full") && !gauge(metrics, "cairn_disk_stalled_seconds"),
  );
  const troubles = troublesOf({ ...observation, members }, "unreachable", "timeout");
  const names = troubles.map(({ name }) => name).join(", ");
  const text = `check --journal-url and the network path on ${names}, and the database's limit of connections. Do not fail over.`;
  return databaseVerdict(observation, troubles, `PostgreSQL works for the leader, but not for ${names}`, [
    { text },
  ]);
}

/** Replicas that are listed, or are set up on this machine, and do not respond. */
function absentReplicas(observation: Observation): Occurrence[] {
  const isServed = observation.members.some(({ reachable }) => reachable);
  const listed = cluster(observation).voters.filter(
    ({ id }) => !observation.members.some((view) => view.id === id && view.reachable),
  );
  const local = nodesOf(observation).filter(
    ({ isRunning, isLogOnly }) => !isLogOnly && (!isServed || isRunning === false),
  );
  const names = new Set([
    ...listed.map(({ name, id }) => name || id),
    ...local.map(({ memberName }) => memberName),
  ]);
  return [...names]
    .filter((name) => !answers(observation, name))
    .map((name) => {
      const view = observation.members.find((one) => one.name === name);
      const error = view?.error ?? "no response";
      const hasExited =
        isPortClosed(view) || local.some((node) => node.memberName === name && !node.isRunning);
      return {
        severity: isServed ? "warning" : "critical",
        subject: name,
        summary: `${name} does not respond${isServed ? "" : ", and no other replica does"}`,
        evidence: [evidence(name, error)],
        fix: [
          ...(hasExited
            ? [startStep(observation, name, `start ${name}: it gets what it lacks from PostgreSQL.`)]
            : stopAndStartSteps(observation, name, `stop ${name}, unless it is still loading the journal.`)),
          logStep(observation, name, "if it does not serve then, read why."),
        ],
        verify: etcdctl(observation, sh`endpoint status --cluster -w table`),
      };
    });
}
