// Occasional fsyncs on one member hang for seconds, as during snapshots of virtual machines.
import { whyNoSlowDisk, writeToSlowDisk } from "../engine/disk-faults.ts";
import { replaceDisk } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const diskStalled: Lesson = {
  name: "disk-stalled",
  title: "A member's disk stalls for seconds",
  see: "On etcd, requests hang for a few seconds and then recover, often at the same minute of each hour. On Cairn, clients are still served, but the health checks of that member wait or fail.",
  diagnose: ["cairn doctor", "The log says `slow fdatasync` with the time it took: cairn lab member logs m1"],
  fix: [
    "Look at what else uses the disk at that time: snapshots of the virtual machine, backups, neighbours on the host.",
    "In the lab: cairn lab repair disk",
  ],
  verify: "no `slow fdatasync` in the log for an hour",
  takeaway: "Averages hide stalls. Check the maximum fsync latency and the log.",
  expected: ["disk.fsync-stall", "disk.fsync-slow"],
  impossible: whyNoSlowDisk,
  inject: (lab) => writeToSlowDisk(lab, "m1", { millis: 2500, every: 12 }),
  byHand: replaceDisk("m1"),
};
