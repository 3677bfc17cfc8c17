// A member's process has exited. The cluster still works, but does not tolerate another failure.
import type { Lesson } from "../lesson.ts";

export const memberDown: Lesson = {
  name: "member-down",
  title: "One member is down",
  see: "Nothing, or some clients wait for a moment: two of three members are a quorum.",
  diagnose: ["cairn doctor", "On m1: etcdctl endpoint health --cluster   # one endpoint refuses connections"],
  fix: ["Read the member's log, then start it on m2: cairn member start --apply"],
  verify: "etcdctl endpoint status --cluster -w table   # three members, one leader, equal raft terms",
  takeaway: "A cluster of three tolerates the loss of only one member. Fix it before any other maintenance.",
  node: "m2",
  expected: ["member.down"],
  inject: async (lab) => void (await lab.member("kill", "m2")),
  solve: async (lab) => void (await lab.member("start", "m2")),
};
