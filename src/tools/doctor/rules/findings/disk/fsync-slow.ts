// disk.fsync-slow: fsyncs of a member's log take long, which delays the writes that wait for that member.

import { sh } from "../../../../../base/shell.ts";
import { moveDataStep } from "../../../advice/member-commands.ts";
import { nameOf } from "../../../facts/cluster-facts.ts";
import { eachMember } from "../../../facts/judge.ts";
import { cpuWaitSeconds } from "../../../facts/member-time.ts";
import { gauge } from "../../../facts/metrics-view.ts";
import { nodeOf } from "../../../facts/node-facts.ts";
import { exceeds, highestOf } from "../../../facts/observed.ts";
import { type Slow, slowSeverity, slowTimes } from "../../../facts/slow-times.ts";
import { evidence, secondsText } from "../../../model/evidence.ts";
import type { Effect, Finding } from "../../../model/finding.ts";
import type { MemberView, Observation } from "../../../model/observation.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
export const FSYNC_LIMITS = { info: 10, warning: 50, critical: 100 };
const THROTTLED_SHARE = 0.25;

const LONGER_TIMEOUTS = {
  text: "until then, longer timeouts keep the leader: --heartbeat-interval=500 --election-timeout=5000, or more, the same on all members.",
};

export const diskFsyncSlow: Finding = {
  id: "disk.fsync-slow",
  title: "The disk is slow",
  symptom: "On etcd, writes are slow, kubectl hangs now and then, and the leader changes without a reason.",
  cause: "The disk under etcd is slow, throttled, or shared with something busy.",
  check: eachMember((observation, member) => {
    const slow = slowTimes(member.metrics, FSYNC);
    if (slow === undefined) return `no ${FSYNC} of ${nameOf(member)}`;
    const severity = slowSeverity(slow, FSYNC_LIMITS);
    if (severity === undefined) return undefined;
    const name = nameOf(member);
    const [what, time] = figureOf(slow);
    return {
      severity,
      subject: name,
      measuredSeconds: highestOf(slow.seconds, slow.mean),
      role: { shows: mayShow(observation, member, slow) },
      summary: `the disk of ${name} takes ${what === "mean" ? "" : "up to "}${time} for an fsync`,
      evidence: [evidence(`WAL fsync (${what})`, time, "< 10 ms", slow.span)],
      fix: [
        {
          text: "see what else uses the disk, with pidstat (package sysstat).",
          command: sh`pidstat -d 1 5`,
          look: { at: "top disk users" },
          on: name,
        },
        {
          text: "move other workloads off this disk, or give the member a dedicated one, such as a local SSD or a volume with more IOPS.",
          on: name,
        },
        moveDataStep(observation, name),
        // A slow disk never causes an election on Cairn.
        ...(gauge(member.metrics, "cairn_member_degraded") === undefined ? [LONGER_TIMEOUTS] : []),
      ],
      verify: sh`cairn doctor`,
    };
  }),
};

/**
 * What else a long fsync may show. A member times its disk itself, so that time includes its wait for a CPU. All members
 * store the same writes, so no load explains one disk that is much slower than another.
 */
function mayShow(
  observation: Observation,
  member: MemberView,
  { fastest, median }: Slow,
): Effect | undefined {
  const cpu = cpuWaitSeconds(observation, member);
  const isCpu = median <= 3 * cpu;
  const isRare = fastest * 1000 <= FSYNC_LIMITS.info;
  const faster = observation.members.filter(
    ({ metrics }) =>
      median * 1000 > 2 * FSYNC_LIMITS.info && 3 * (slowTimes(metrics, FSYNC)?.median ?? Infinity) < median,
  );
  if (faster.length === 0) return isRare || isCpu ? "slow" : "saturated disks";
  const isStarvedAlone =
    exceeds(nodeOf(observation, nameOf(member))?.cgroup?.cpuThrottled, THROTTLED_SHARE) ||
    (isCpu && faster.every((one) => 3 * cpuWaitSeconds(observation, one) < cpu));
  return !isStarvedAlone ? undefined : isRare ? "slow" : "slow disk";
}

/** Buckets double in size, so a percentile can be twice the real time. The mean is exact, but hides rare slow fsyncs. */
function figureOf({ mean = 0, seconds, what }: Slow): [string, string] {
  return mean >= seconds / 2 ? ["mean", secondsText(mean)] : [`${what}, estimated`, secondsText(seconds)];
}
