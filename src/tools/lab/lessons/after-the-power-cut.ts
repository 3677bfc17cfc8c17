// All three members lose power, on disks that had ignored their last flushes. Every log ends before writes that were
// acknowledged, so no member can repair another, and an operator must accept the loss.
import { readText } from "../../../node/read-text.ts";
import { MEMBER_NAMES, memberPaths, paths } from "../../lab-state/layout.ts";
import { operate } from "../engine/backup.ts";
import { truncateAtValue } from "../engine/data-faults.ts";
import { acknowledge, acknowledged, ledgerKey } from "../engine/ledger.ts";
import type { Lesson } from "../lesson.ts";

/** How many of the last acknowledged writes each member's disk has lost. */
const LOST_WRITES = { m1: 7, m2: 3, m3: 5 };

export const afterThePowerCut: Lesson = {
  name: "after-the-power-cut",
  title: "After a power cut, every member's log is too short",
  see: "The power is back and all three members are running, but they cannot elect a leader. There is no backup.",
  diagnose: [
    "cairn doctor",
    "journalctl -u etcd | grep best-member   # the members have compared their logs",
    "On each node: cairn inspect /var/lib/etcd/default   # m2 has the longest log",
  ],
  fix: [
    "Delete nothing. On m1 and m3: cairn member stop --apply",
    "On m2, see what would be lost: cairn restore --from-member",
    "On m2: cairn restore --from-member --accept-loss --apply",
    "On m1 and m3, see what they would lose: cairn member join",
    "On m1, then on m3: cairn member join --accept-loss --apply",
  ],
  verify: "etcdctl endpoint status --cluster -w table   # three members, at a much higher revision",
  takeaway:
    "A disk that ignores flushes loses its last writes, but the older ones are intact. Only an operator may accept the loss of acknowledged writes, so the members wait.",
  expected: ["member.cannot-start"],
  impossible: (etcd) => (etcd === "" ? undefined : "the lesson shortens the files of Cairn's log"),
  inject: async (lab) => {
    const { ledger, destroyed } = paths(lab.directory);
    await lab.moreWrites();
    await lab.ask({ op: "end", id: "client" });
    // A linearizable read shows that the member has every write.
    await lab.until(() => lab.isHealthy(), "three healthy members");
    await Promise.all(MEMBER_NAMES.map((name) => lab.member("kill", name)));
    const writes = acknowledged(ledger);
    for (const [name, count] of Object.entries(LOST_WRITES))
      truncateAtValue(memberPaths(lab.directory, name).data, ledgerKey(writes.at(-count)!));
    // A restore on another member than m2 loses more, and fails the check.
    for (const number of writes.slice(-LOST_WRITES.m2)) acknowledge(destroyed, number);
    await Promise.all(MEMBER_NAMES.map((name) => lab.member("start", name)));
    const { log } = memberPaths(lab.directory, "m1");
    await lab.until(
      async () => readText(log).includes('"not-compared":[]'),
      "the members to compare their logs",
    );
  },
  solve: async (lab) => {
    for (const name of ["m1", "m3"]) await operate(lab, name, ["cairn", "member", "stop", "--apply"]);
    await operate(lab, "m2", ["cairn", "restore", "--from-member", "--accept-loss", "--apply"]);
    for (const name of ["m1", "m3"])
      await operate(lab, name, ["cairn", "member", "join", "--accept-loss", "--apply"]);
  },
};
