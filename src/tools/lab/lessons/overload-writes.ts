// Clients send more writes than the disks can handle.
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const overloadWrites: Lesson = {
  name: "overload-writes",
  title: "Clients write more than the cluster can handle",
  see: "Writes take seconds or fail with `etcdserver: too many requests`; leaders may change.",
  diagnose: ["cairn doctor", "etcd_server_proposals_pending grows while fsync latency stays normal."],
  fix: [
    "Find the prefix that is growing and the client that writes to it. Reduce its write rate.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no pending proposals",
  takeaway:
    "Every write costs an fsync on each member, and a cluster of five is no faster than one of three.",
  expected: ["writes.flood", "load.apply-lag"],
  inject: (lab) =>
    lab.work("writes", { kind: "writes", clients: 500, valueBytes: 40_000, keys: 20, prefix: "/lab/loop/" }),
  byHand: stopClient("writes", "the client that writes too much was stopped"),
};
