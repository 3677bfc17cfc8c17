// Every fsync on one member's disk takes 150 ms longer than normal.
import { whyNoSlowDisk, writeToSlowDisk } from "../engine/disk-faults.ts";
import { replaceDisk } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const diskSlow: Lesson = {
  name: "disk-slow",
  title: "A member's disk is slow",
  see: "On etcd, writes through this member are slow, and if it is the leader, all writes are. On Cairn, writes stay fast, and the member logs that it is degraded.",
  diagnose: [
    "cairn doctor",
    "Compare etcd_disk_wal_fsync_duration_seconds between the members: one of them is high.",
    "On Cairn, cairn member list shows it as degraded. If you stop a healthy member, every write waits for the slow disk.",
  ],
  fix: [
    "Move the member to a dedicated local SSD, or give the volume more IOPS.",
    "As a quick fix on etcd: etcdctl move-leader to a member with a fast disk. Cairn's leader does not wait for its own disk, and keeps its leadership.",
    "In the lab: cairn lab repair disk",
  ],
  verify: "cairn doctor   # p99 fsync latency below 10 ms",
  takeaway:
    "A write is acknowledged only after a majority has fsynced it, so a cluster of three can hide only one slow disk. Choose disks for latency, not throughput.",
  expected: ["disk.fsync-slow"],
  impossible: whyNoSlowDisk,
  inject: (lab) => writeToSlowDisk(lab, "m1", { millis: 150, every: 1 }),
  byHand: replaceDisk("m1"),
};
