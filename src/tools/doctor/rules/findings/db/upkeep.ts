// Findings about compaction and defragmentation. Cairn has no database file, so those about the file skip its members.

import { sh } from "../../../../../base/shell.ts";
import { stopClientSteps } from "../../../advice/client-steps.ts";
import { showMetric } from "../../../advice/member-commands.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { isCairn, judged } from "../../../facts/judge.ts";
import { gauge, quantile } from "../../../facts/metrics-view.ts";
import { exceeds, highestOf, isEtcd } from "../../../facts/observed.ts";
import { compactSteps, defragSteps, fullest, historyOf } from "../../../facts/space-facts.ts";
import { bytesText, evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { memberThreshold, threshold, valued } from "../../thresholds.ts";

const COMPACTION_TIME = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
const DEFRAGMENTING = "etcd_disk_defrag_inflight";
/** Smaller files are not worth a defragmentation. */
const FILE_BYTES_MIN = 100_000_000;
const NO_FILES = "the sizes of the members' databases";
const HASHES = sh`endpoint hashkv --cluster -w json`;
const STATUS = sh`endpoint status --cluster -w table`;

export const upkeepFindings: readonly Finding[] = [
  threshold({
    id: "db.compaction-missing",
    title: "The database is not compacted",
    symptom: "The database grows though the number of objects stays the same.",
    cause:
      "The API server's compaction is off (--etcd-compaction-interval=0) or it does not run; without Kubernetes, --auto-compaction-retention is not set.",
    what: "time since the last compaction",
    measure: (observation) => {
      const kept = historyOf(observation)?.kept;
      const value = secondsSinceCompaction(observation);
      if (kept === undefined || value === undefined) return ["when the database was last compacted"];
      // Fewer old revisions are harmless, whatever their age.
      if (kept < 10_000) return [];
      const isFilling = exceeds(fullest(observation)?.share, 0.5);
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
    what: "time of a compaction (p90)",
    measure: ({ metrics }) => {
      const total = quantile(metrics, COMPACTION_TIME, 0.9, {}, 1);
      if (total === undefined) return metrics && null;
      // A compaction runs in batches. A request waits for one batch at most.
      const pause = highestOf(
        quantile(metrics, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", 0.9, {}, 1)?.value,
      );
      const span = `${total.count} of them ${total.since === "readings" ? "just now" : "since the member started"}`;
      return {
        value: total.value / 1000,
        measuredSeconds: total.value / 1000,
        span,
        evidence: [evidence("time of one batch (p90)", secondsText(pause / 1000), "below 100 ms", span)],
        ...(pause > 100 ? { limits: { warning: 0.8 } } : {}),
      };
    },
    limits: { info: 0.8 },
    unit: secondsText,
    summary: ({ subject }, shown) => `a compaction takes ${shown} on ${subject}`,
    fix: (_, observation) => [...stopClientSteps(observation), { text: "or use a faster disk." }],
    verify: ({ member }, observation) => showMetric(observation, member, COMPACTION_TIME),
  }),
  memberThreshold({
    id: "db.defrag-running",
    title: "A member is being defragmented",
    symptom: "One member does not respond for seconds or minutes.",
    cause: "An operator or a cron job runs `etcdctl defrag`.",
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
    // One occurrence for all members, because they must be defragmented one after the other, the leader last.
    check: judged((observation) => {
      const files = observation.members.flatMap((member) =>
        member.status && isEtcd(member) === true ? { ...member.status, member, name: nameOf(member) } : [],
      );
      if (files.length === 0 && !observation.members.some(isCairn)) return NO_FILES;
      const empty = files.filter(
        ({ dbSize, dbSizeInUse }) => dbSize > FILE_BYTES_MIN && dbSizeInUse < dbSize / 2,
      );
      const [worst] = empty.toSorted((a, b) => b.dbSize - a.dbSize);
      if (worst === undefined) return undefined;
      return {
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
      };
    }),
  },
];

/** If a member has not compacted since its start, its uptime is the only known bound. */
function secondsSinceCompaction({ members, takenAt }: Observation): number | undefined {
  const times = members.flatMap(({ metrics }) => {
    const last = gauge(metrics, "etcd_debugging_mvcc_db_compaction_last");
    return (last === 0 ? gauge(metrics, "process_start_time_seconds") : last) ?? [];
  });
  return times.length === 0 ? undefined : Date.parse(takenAt) / 1000 - Math.max(...times);
}
