// Every fsync on one member's disk takes 150 ms longer than normal.
import { whyNoSlowDisk, writeToSlowDisk } from "../engine/disk-faults.ts";
import { replaceDisk } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const diskSlow: Lesson = {
  name: "disk-slow",
  title: "A member's disk is slow",
  see: "On etcd, writes through this member are slow, and all writes if it leads. On Cairn, writes stay fast, even if it leads, and the member logs that it is degraded.",
  diagnose: [
    "cairn doctor",
    "Compare etcd_disk_wal_fsync_duration_seconds between the members: one of them is high.",
    "On Cairn, cairn member list shows it as degraded. Stop a healthy member, and see every write wait for the slow disk.",
  ],
  fix: [
    "Move the member to a dedicated local SSD, or give the volume more IOPS.",
    "As a quick fix on etcd: etcdctl move-leader to a member with a fast disk. Cairn's leader does not wait for its own disk, and keeps its leadership.",
    "In the lab: cairn lab repair disk",
  ],
  verify: "cairn doctor   # p99 fsync latency below 10 ms",
  takeaway:
    "A write is acknowledged only after a majority has fsynced it, so one slow disk uses up the margin of three members. Choose disks for latency, not throughput.",
  expected: ["disk.fsync-slow"],
  impossible: whyNoSlowDisk,
  inject: (lab) => writeToSlowDisk(lab, "a", { millis: 150, every: 1 }),
  byHand: replaceDisk("a"),
};
