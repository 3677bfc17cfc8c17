// Two members have lost their disks permanently. One member and a backup remain.
import { backUp, operate } from "../engine/backup.ts";
import type { Lesson } from "../lesson.ts";

export const restoreFromSurvivor: Lesson = {
  name: "restore-from-survivor",
  title: "Two of three disks are lost, and the survivor is newer than the backup",
  see: "The cluster is unavailable, and two members cannot be started: their data directories are empty.",
  diagnose: ["cairn doctor", "On each node: ls /var/lib/etcd/default   # missing on two of them"],
  fix: [
    "Do not restore the backup: member m1 has newer data. On m2 and m3: cairn member stop --accept-outage --apply",
    "On m1: cairn restore --from-member --apply",
    "On m2, then on m3: cairn member join --apply",
  ],
  verify: "etcdctl endpoint status --cluster -w table   # three members",
  takeaway: "A backup is the last resort: a single intact member also has the writes made since the backup.",
  expected: ["quorum.lost", "member.wiped"],
  inject: async (lab) => {
    await backUp(lab);
    await lab.moreWrites();
    // As the leader, member m1 has every acknowledged write; a follower may be missing the last write.
    await lab.makeLeader("m1");
    for (const name of ["m2", "m3"]) await lab.wipe(name);
  },
  solve: async (lab) => {
    await operate(lab, "m1", ["cairn", "restore", "--from-member", "--apply"]);
    for (const name of ["m2", "m3"]) await operate(lab, name, ["cairn", "member", "join", "--apply"]);
  },
};
