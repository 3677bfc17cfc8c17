// A member lost its data directory and was started with unchanged flags.
import type { Lesson } from "../lesson.ts";

export const memberWiped: Lesson = {
  name: "member-wiped",
  title: "A member has lost its data directory",
  see: "One member exits right after every start: `tocommit(N) is out of range`, or `has already been bootstrapped`.",
  diagnose: [
    "cairn doctor",
    "cairn lab member logs m2",
    "On m2: ls /var/lib/etcd/default   # missing, empty or new",
  ],
  fix: [
    "The cluster remembers which entries this member acknowledged, but the member has lost them. It must rejoin as a new member:",
    "On m2: cairn member join --apply",
  ],
  verify: "etcdctl endpoint status --cluster -w table   # three members with equal raft indexes",
  takeaway: "Never start a member on an empty or an old copy of its directory. Let it join again.",
  node: "m2",
  expected: ["member.wiped"],
  inject: async (lab) => {
    // Choose the leader before the wipe. Only a leader that received m2's acknowledgements can detect that m2 lost data.
    await lab.makeLeader("m1");
    await lab.wipe("m2");
    // The member is expected to exit: that is the fault.
    await lab.member("start", "m2").catch(() => undefined);
  },
  solve: (lab) => lab.replaceMember("m2"),
};
