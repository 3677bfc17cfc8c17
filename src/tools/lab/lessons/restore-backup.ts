// Two members have lost their disks permanently. One member and a backup remain.
import { backUp, restore } from "../engine/backup.ts";
import type { Lesson } from "../lesson.ts";

export const restoreBackup: Lesson = {
  name: "restore-backup",
  title: "The majority's disks are gone; there is a backup",
  see: "The cluster stands still, and two members cannot be started: their data directories are empty.",
  diagnose: ["cairn doctor", "ls the data directories: two are gone"],
  fix: [
    "Stop all members. On each one: etcdutl snapshot restore backup.db --bump-revision=1000000000 --mark-compacted, with its own --name, --initial-cluster, --initial-advertise-peer-urls and --data-dir.",
    "Start them together, then restart the API servers.",
    "In the lab: cairn lab repair backup",
  ],
  verify:
    "etcdctl endpoint status --cluster -w table   # three members; the revision is far above the old one",
  takeaway:
    "Always restore with a bumped revision: clients that watch must see that time has jumped, or they miss every change.",
  expected: ["quorum.lost", "member.wiped"],
  restoresBackup: true,
  inject: async (lab) => {
    await backUp(lab);
    for (const name of ["b", "c"]) await lab.wipe(name);
  },
  byHand: {
    cause: "backup",
    what: "the backup is restored on all members, with a bumped revision",
    do: (lab) => restore(lab, true),
    isDone: (lab) => lab.with(async ({ kv }) => (await kv.get("/lab")).header!.revision > 1_000_000_000),
  },
};
