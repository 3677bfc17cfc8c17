// Findings about compaction and defragmentation. Cairn has no database file, so those about the file skip its members.
import { portOf } from "../../addresses.ts";
import { restartStep, showMetric } from "../../advice/member-commands.ts";
import { bytesText, evidence, percentText, secondsText } from "../../evidence.ts";
import { etcdctl, nameOf } from "../../facts/cluster-facts.ts";
import { gauge, lasting, quantile } from "../../facts/metrics-view.ts";
import {
  COMPACT_AT_ONCE_MAX,
  COMPACTION_HELD,
  compactSteps,
  defragSteps,
  fullest,
  historyOf,
} from "../../facts/space-facts.ts";
import type { Finding } from "../../finding.ts";
import { isCairn, judged } from "../../judge.ts";
import type { MemberView, Observation, StatusView } from "../../observation.ts";
import { type Measured, memberThreshold, threshold, valued } from "../../thresholds.ts";

const COMPACTION_TIME = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
const DEFRAGMENTING = "etcd_disk_defrag_inflight";
const OPEN_READS = "etcd_mvcc_db_open_read_transactions";
/** Smaller files are not worth a defragmentation. */
const FILE_BYTES_MIN = 100_000_000;
const NO_FILES = "the sizes of the members' databases";
const HASHES = "endpoint hashkv --cluster -w json";
const STATUS = "endpoint status --cluster -w table";

export const upkeepFindings: readonly Finding[] = [
  threshold({
    id: "db.compaction-missing",
    title: "The database is not compacted",
    symptom: "The database grows though the number of objects stays the same.",
    cause:
      "The API server's compaction is off (--etcd-compaction-interval=0) or it does not run; without Kubernetes, --auto-compaction-retention is not set.",
    effect: "Every change ever made is kept, until the quota is reached and writes are refused.",
    layer: "connection",
    explains: ["space"],
    what: "time since the last compaction",
    measure: (observation) => {
      const kept = historyOf(observation)?.kept;
      const value = secondsSinceCompaction(observation);
      if (kept === undefined || value === undefined) return ["when the database was last compacted"];
      // Fewer old revisions are harmless, whatever their age.
      if (kept < 10_000) return [];
      const isFilling = (fullest(observation)?.share ?? 0) > 0.5;
      return [{ value, kept, ...(isFilling && { limits: { warning: 900, critical: 3600 } }) }];
    },
    limits: { warning: 900 },
    unit: secondsText,
    summary: ({ kept }, shown) =>
      `${kept} old revisions are kept, and there has been no compaction for ${shown}`,
    fix: (_, observation) => [
      ...compactSteps(observation),
      {
        text: "compact regularly: run kube-apiserver with --etcd-compaction-interval=5m (its default) or, without Kubernetes, all members with --auto-compaction-mode=periodic --auto-compaction-retention=1h.",
      },
    ],
    verify: (_, observation) => etcdctl(observation, HASHES),
  }),
  memberThreshold({
    id: "db.compaction-slow",
    title: "Compactions are slow",
    symptom: "Requests are slow for a moment, every five minutes.",
    cause: "Very many revisions are written between two compactions, or the disk is slow.",
    effect: "Requests wait while the database is compacted.",
    layer: "resource",
    explains: ["apply"],
    what: "time of a compaction (p90)",
    measure: ({ metrics }) => {
      const total = quantile(metrics, COMPACTION_TIME, 0.9, {}, 1);
      if (total === undefined) return metrics && null;
      // A compaction runs in batches. A request waits for one batch at most.
      const pause =
        quantile(metrics, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", 0.9, {}, 1)
          ?.value ?? 0;
      const span = `${total.count} of them ${total.since === "readings" ? "just now" : "since the member started"}`;
      return {
        value: total.value / 1000,
        span,
        evidence: [evidence("time of one batch (p90)", secondsText(pause / 1000), "below 100 ms", span)],
        ...(pause > 100
          ? { limits: { warning: 0.8 } }
          : { against: ["it works in short batches, and requests pass between them"] }),
      };
    },
    limits: { info: 0.8 },
    unit: secondsText,
    summary: ({ subject }, shown) => `a compaction takes ${shown} on ${subject}`,
    fix: () => [
      {
        text: "find the client that writes so much (`cairn doctor --keys --all`, db.who), or use a faster disk.",
      },
    ],
    verify: ({ member }, observation) => showMetric(observation, member, COMPACTION_TIME),
  }),
  threshold({
    id: "db.retention-zero",
    title: "Too much history to compact at once",
    symptom: "Nothing yet; at the next compaction, memory use explodes on all members together.",
    cause: "Compaction was off for a long time.",
    effect: "When somebody turns it on, all members can run out of memory at the same time.",
    layer: "resource",
    explains: ["space"],
    what: "revisions since the last compaction",
    measure: (observation) => [valued(historyOf(observation)?.kept) ?? "the revision of the last compaction"],
    limits: { critical: COMPACT_AT_ONCE_MAX },
    summary: (_, shown) =>
      `${shown} old revisions are kept: do not turn compaction on, compact in steps first`,
    fix: (_, observation) => [
      ...compactSteps(observation),
      {
        text: "then turn compaction on: --auto-compaction-retention=1h, or the API server's --etcd-compaction-interval=5m.",
      },
    ],
    verify: (_, observation) => etcdctl(observation, HASHES),
  }),
  memberThreshold({
    id: "db.defrag-running",
    title: "A member is being defragmented",
    symptom: "One member does not respond for seconds or minutes.",
    cause: "An operator or a cron job runs `etcdctl defrag`.",
    effect: "Clients of this member wait until it ends.",
    layer: "origin",
    explains: ["waiting", "apply"],
    what: "running defragmentations",
    measure: (member) => (isCairn(member) ? null : valued(gauge(member.metrics, DEFRAGMENTING), "now")),
    limits: { info: 1 },
    summary: ({ subject }) => `${subject} is being defragmented and responds late`,
    fix: () => [{ text: "wait until it ends; do not restart the member." }],
    verify: ({ member }, observation) => showMetric(observation, member, DEFRAGMENTING),
  }),
  {
    id: "db.fragmented",
    title: "The database file is mostly empty",
    symptom: "A large file, slow starts and slow backups, though there is little data.",
    cause: "A compaction frees pages inside the file, but never makes the file smaller.",
    effect: "The empty part counts against the quota, and costs time at every start and backup.",
    layer: "resource",
    explains: ["space"],
    // One occurrence for all members, because they must be defragmented one after the other, the leader last.
    check: judged((observation) => {
      const files = filesOf(observation);
      if (files === undefined) return NO_FILES;
      const empty = files.filter(
        ({ dbSize, dbSizeInUse }) => dbSize > FILE_BYTES_MIN && dbSizeInUse < dbSize / 2,
      );
      const [worst] = empty.toSorted((a, b) => b.dbSize - a.dbSize);
      return (
        worst && {
          severity: "warning",
          ...(empty.length === 1 && { subject: worst.name }),
          summary: `only ${bytesText(worst.dbSizeInUse)} of the ${bytesText(worst.dbSize)} in the database of ${empty.map(({ name }) => name).join(", ")} hold data`,
          evidence: empty.map(({ name, dbSize, dbSizeInUse }) =>
            evidence(
              `in use on ${name}`,
              `${percentText(dbSizeInUse / dbSize)} of ${bytesText(dbSize)}`,
              "≥ 50 %",
            ),
          ),
          fix: defragSteps(observation, (one) => empty.some(({ member }) => member === one)),
          verify: etcdctl(observation, STATUS),
        }
      );
    }),
  },
  {
    id: "db.size-differs",
    title: "The members' database files differ in size",
    symptom: "Nothing.",
    cause: "Only some members were defragmented.",
    effect: "None by itself: the data is the same. The largest file reaches the quota first.",
    layer: "service",
    explains: ["space"],
    check: judged((observation) => {
      const files = filesOf(observation);
      if (files === undefined) return NO_FILES;
      const smallest = Math.min(...files.map(({ dbSize }) => dbSize));
      const large = files.filter(({ dbSize }) => dbSize > Math.max(FILE_BYTES_MIN, 2 * smallest));
      return (
        large[0] && {
          severity: "info",
          summary: `the database file of ${large.map(({ name }) => name).join(" and ")} is more than twice as large as the smallest`,
          evidence: files.map(({ name, dbSize }) => evidence(`file of ${name}`, bytesText(dbSize))),
          fix: defragSteps(observation, (one) => large.some(({ member }) => member === one)),
          verify: etcdctl(observation, STATUS),
        }
      );
    }),
  },
  memberThreshold({
    id: "db.long-read",
    title: "Read transactions stay open",
    symptom: "The database file grows though it is compacted.",
    cause: "A backup or another long read hangs, often because its client does not read the response.",
    effect: "Compactions free no space. Cairn aborts such a read before the quota is reached; etcd does not.",
    what: "open read transactions",
    measure: (member): Measured | string | undefined | null => {
      const { metrics } = member;
      if (!isCairn(member)) return metrics?.seconds === 0 ? null : valued(lasting(metrics, OPEN_READS));
      const value = gauge(metrics, COMPACTION_HELD);
      if (value === undefined) return `how long reads have held back compaction on ${nameOf(member)}`;
      const against = ["a large backup takes this long, and ends by itself"];
      return {
        value,
        what: "seconds of delayed compaction",
        span: "now",
        limits: { info: 1, warning: 60 },
        against,
      };
    },
    limits: { warning: 6 },
    summary: ({ subject, member, value }, shown) =>
      isCairn(member)
        ? `a snapshot or another long read has held back compaction on ${subject} for ${secondsText(value)}`
        : `${shown} reads of the database of ${subject} have not ended`,
    against: ["many short reads at once look the same: run the doctor again in five minutes"],
    fix: ({ subject, member }, observation) => [
      {
        text: "see which clients are connected, and stop the backup that hangs.",
        command: `ss -tnp state established '( sport = :${portOf(member.endpoint)} )'`,
        on: subject,
      },
      restartStep(observation, subject, "if there is none, restart the member."),
    ],
    verify: ({ member }, observation) =>
      showMetric(observation, member, isCairn(member) ? COMPACTION_HELD : OPEN_READS),
  }),
];

type File = StatusView & { readonly member: MemberView; readonly name: string };

/** The database files of the members of etcd. Undefined if it is not known whether there are any. */
function filesOf({ members }: Observation): File[] | undefined {
  const files = members.flatMap((member) =>
    member.status === undefined || isCairn(member)
      ? []
      : [{ ...member.status, member, name: nameOf(member) }],
  );
  return files.length === 0 && !members.some(isCairn) ? undefined : files;
}

/** A member that has not compacted since its start only knows its uptime. */
function secondsSinceCompaction({ members, takenAt }: Observation): number | undefined {
  const times = members.flatMap(({ metrics }) => {
    const last = gauge(metrics, "etcd_debugging_mvcc_db_compaction_last");
    return (last === 0 ? gauge(metrics, "process_start_time_seconds") : last) ?? [];
  });
  return times.length === 0 ? undefined : Date.parse(takenAt) / 1000 - Math.max(...times);
}
