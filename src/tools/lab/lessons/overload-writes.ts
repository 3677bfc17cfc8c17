// Hundreds of clients write large values at the same time.
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const overloadWrites: Lesson = {
  name: "overload-writes",
  title: "Clients flood the cluster with writes",
  see: "Other writes wait behind bursts of large ones. On a slow disk they take seconds, or fail with `etcdserver: too many requests`.",
  diagnose: ["cairn doctor", "etcd_disk_wal_write_bytes_total grows by megabytes per second."],
  fix: [
    "Find the prefix that is growing and the client that writes to it. Reduce its write rate.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no flood of writes",
  takeaway:
    "Every write costs an fsync on each member, and a cluster of five is no faster than one of three.",
  expected: ["writes.flood", "load.apply-lag"],
  isHeavy: true,
  // Both servers keep the log since the last snapshot, which would take 400 MB with the default.
  flags: { "snapshot-count": "1000", "snapshot-catchup-entries": "1000", "max-wals": "2" },
  inject: (lab) =>
    lab.work("writes", {
      kind: "writes",
      clients: 500,
      valueBytes: 40_000,
      keys: 20,
      prefix: "/lab/loop/",
      rate: 300,
    }),
  byHand: stopClient("writes", "the client that writes too much was stopped"),
};
