// disk.fsync-slow: fsyncs of a member's log take long, and every write waits for one.

import { evidence, secondsText } from "../../evidence.ts";
import { nameOf } from "../../facts/cluster-facts.ts";
import { gauge } from "../../facts/metrics-view.ts";
import { type Slow, slowSeverity, slowTimes } from "../../facts/slow-times.ts";
import type { Finding } from "../../finding.ts";
import { eachMember } from "../../judge.ts";
import type { MemberView, Observation } from "../../observation.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
export const FSYNC_LIMITS = { info: 10, warning: 50, critical: 100 };

const LONGER_TIMEOUTS = {
  text: "until then, longer timeouts keep the leader: --heartbeat-interval=500 --election-timeout=5000, or more, the same on all members.",
};

export const diskFsyncSlow: Finding = {
  id: "disk.fsync-slow",
  title: "The disk is slow",
  symptom: "On etcd, writes are slow, kubectl hangs now and then, and the leader changes without a reason.",
  cause: "The disk under etcd is slow, throttled, or shared with something busy.",
  effect:
    "On etcd, writes wait for this disk, and from about a second on, leaders are voted out. Cairn hides one slow disk, until another member fails.",
  layer: "resource",
  explains: ["fsync"],
  check: (observation) =>
    eachMember(observation, (member) => {
      const slow = slowTimes(member.metrics, FSYNC);
      if (slow === undefined) return `no ${FSYNC} of ${nameOf(member)}`;
      const severity = slowSeverity(slow, FSYNC_LIMITS);
      if (severity === undefined) return undefined;
      const name = nameOf(member);
      return {
        severity,
        subject: name,
        summary: `the disk of ${name} takes ${durationText(slow)} for an fsync`,
        evidence: [
          evidence(`WAL fsync (${slow.what}, estimated)`, secondsText(slow.seconds), "< 10 ms", slow.span),
        ],
        against: against(observation, member, slow.seconds),
        fix: [
          {
            text: "see what else uses the disk with iostat (package sysstat), and stop or move it.",
            command: "iostat -x 1 5",
            on: name,
          },
          {
            text: "give etcd a disk of its own: a local SSD, or a cloud volume with more IOPS.",
          },
          // A slow disk never costs Cairn its leader.
          ...(gauge(member.metrics, "cairn_member_sick") === undefined ? [LONGER_TIMEOUTS] : []),
        ],
        verify: "cairn doctor",
      };
    }),
};

/** Buckets double in size, so a percentile can be twice the real time. The mean is exact, but hides rare slow fsyncs. */
function durationText({ mean, seconds }: Slow): string {
  return mean !== undefined && mean >= seconds / 2 ? secondsText(mean) : `up to ${secondsText(seconds)}`;
}

/** If all members are slow at the same time, the cause is not one member's disk. */
function against({ members }: Observation, member: MemberView, seconds: number): string[] {
  const others = members.filter((one) => one !== member && one.reachable);
  // On a busy machine every fsync takes a little longer, which says nothing against a disk that is far slower.
  const alike = Math.max(0.01, seconds / 3);
  const slowOthers = others.filter((one) => (slowTimes(one.metrics, FSYNC)?.seconds ?? 0) > alike);
  return others.length > 0 && slowOthers.length === others.length
    ? ["all members are slow at once: look at what their disks share, or at the CPU"]
    : [];
}
