// The database has reached its quota, so the cluster rejects writes.
import { fill } from "../engine/fill.ts";
import type { Lesson } from "../lesson.ts";

export const nospace: Lesson = {
  name: "nospace",
  title: "The database has reached its quota",
  see: "`etcdserver: mvcc: database space exceeded`. Reads and deletes work. On etcd every create and update fails; Cairn still accepts those of other prefixes from a reserve.",
  diagnose: [
    "cairn doctor   # names the prefix that fills the database",
    "etcdctl alarm list",
    "etcdctl endpoint status --cluster -w table   # DB SIZE, QUOTA",
  ],
  fix: [
    "Compact the history: etcdctl compact REVISION (endpoint status -w json shows the newest)",
    "On etcd, release the space, one member at a time: etcdctl defrag --endpoints=…",
    "On etcd, allow writes again: etcdctl alarm disarm",
    "Then stop the client that fills the prefix, or the alarm will return.",
  ],
  verify: "etcdctl alarm list   # prints nothing; etcdctl put x y works",
  takeaway:
    "etcd keeps the alarm until it is disarmed, while Cairn clears it when there is space again. Monitor the sizes by prefix, and limit a known culprit with --prefix-quota-bytes.",
  expected: ["db.nospace"],
  flags: { "quota-backend-bytes": "16777216" },
  inject: async (lab) => {
    const history = { prefix: "/lab/history/", keys: 4, values: 200, valueBytes: 500_000 };
    await lab.with((client) => fill(client, history)).catch(() => undefined); // The last writes are rejected, which is the intended fault.
  },
  isHealed: (lab) => lab.with(async ({ maintenance }) => (await maintenance.alarmList()).alarms.length === 0),
  solve: async (lab) => {
    await lab.compactAndDefragment();
    await lab.with(async ({ maintenance }) => void (await maintenance.alarmDisarm()));
  },
};
