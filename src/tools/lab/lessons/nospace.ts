// The database has reached its quota, so the cluster rejects writes.
import { errors } from "../../../base/errors.ts";
import { fill } from "../engine/fill.ts";
import type { Lesson } from "../lesson.ts";

export const nospace: Lesson = {
  name: "nospace",
  title: "The database has reached its quota",
  see: "`etcdserver: mvcc: database space exceeded`. Reads and deletes work. On etcd every create and update fails; Cairn rejects the prefix that has filled it, and the others go on while its reserve lasts.",
  diagnose: [
    "cairn doctor   # on Cairn, names the prefix that has grown",
    "etcdctl alarm list",
    "etcdctl put /lab/history/new x   # is rejected",
    "etcdctl put /other/new x   # on Cairn, another prefix goes on",
    "etcdctl endpoint status --cluster -w table   # DB SIZE, QUOTA",
  ],
  fix: [
    "Compact the history: etcdctl compact REVISION (endpoint status -w json shows the newest)",
    "On etcd, release the space, one member at a time: etcdctl defrag --endpoints=…",
    "On etcd, allow writes again: etcdctl alarm disarm",
    "In production, also stop the client that fills the prefix, or the alarm will return. Here it has given up.",
  ],
  verify: "etcdctl alarm list   # prints nothing; etcdctl put /lab/history/new x works",
  takeaway:
    "etcd keeps the alarm until it is disarmed, while Cairn clears it when there is space again. Monitor the sizes by prefix, and limit a known culprit with --prefix-quota-bytes.",
  expected: ["db.nospace"],
  flags: { "quota-backend-bytes": "16777216" },
  inject: async (lab) => {
    // Small values leave the loop its share of the reserve, and the other prefixes theirs.
    const history = { prefix: "/lab/history/", keys: 4, values: 1000, valueBytes: 50_000 };
    const refusal = await lab
      .with((client) => fill(client, history))
      .then(() => "no write was rejected", String);
    if (!refusal.includes(errors.noSpace.message)) throw new Error(`the quota was not reached: ${refusal}`);
    // The ordinary client creates keys below another prefix.
    if (lab.state.etcd === "") await lab.moreWrites();
  },
  isHealed: (lab) => lab.with(async ({ maintenance }) => (await maintenance.alarmList()).alarms.length === 0),
  solve: async (lab) => {
    await lab.compactAndDefragment();
    await lab.with(async ({ maintenance }) => void (await maintenance.alarmDisarm()));
  },
};
