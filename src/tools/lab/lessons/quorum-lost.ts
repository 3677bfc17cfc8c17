// Two of three members have exited.
import type { Lesson } from "../lesson.ts";

export const quorumLost: Lesson = {
  name: "quorum-lost",
  title: "Two of the three members are down",
  see: "Writes and reads hang or fail with `etcdserver: no leader`; kubectl says that the etcd cluster is unavailable.",
  diagnose: ["cairn doctor", "On m1: etcdctl endpoint status   # this member responds, but has no leader"],
  fix: ["Start the members whose data is intact. On m2, then on m3: cairn member start --apply"],
  verify: "etcdctl put x y   # succeeds immediately",
  takeaway:
    "Restart the existing members first. Restore a backup or force a new cluster only when a majority of the data directories is gone: both can lose acknowledged writes.",
  node: "m2",
  expected: ["quorum.lost"],
  inject: async (lab) => {
    await lab.member("kill", "m2");
    await lab.member("kill", "m3");
  },
  solve: async (lab) => {
    await Promise.all([lab.member("start", "m2"), lab.member("start", "m3")]);
  },
};
