// The database has free space again, but the alarm has not been disarmed.

import type { Lesson } from "../lesson.ts";
import { nospace } from "./nospace.ts";

export const alarmStale: Lesson = {
  name: "alarm-stale",
  title: "Writes are rejected although there is space",
  see: "`etcdserver: mvcc: database space exceeded`, and yet the database is small.",
  diagnose: [
    "cairn doctor",
    "etcdctl alarm list   # NOSPACE",
    "etcdctl endpoint status --cluster -w table   # small",
  ],
  fix: ["etcdctl alarm disarm"],
  verify: "etcdctl put x y   # works",
  takeaway:
    "etcd keeps the alarm until an operator disarms it. Make `alarm disarm` the last step of every clean-up.",
  expected: ["db.alarm-stale"],
  flags: nospace.flags!,
  impossible: (etcd) =>
    etcd === "" ? "Cairn clears the alarm automatically; try it with --etcd" : undefined,
  inject: async (lab) => {
    await nospace.inject(lab);
    await lab.compactAndDefragment();
  },
  healed: nospace.healed!,
  solve: (lab) => lab.with(async ({ maintenance }) => void (await maintenance.alarmDisarm())),
};
