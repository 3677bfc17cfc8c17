// A member's process is suspended: its port accepts connections, but it never responds.
import type { Lesson } from "../lesson.ts";

export const memberFrozen: Lesson = {
  name: "member-frozen",
  title: "One member hangs",
  see: "Some clients time out, although every port accepts connections.",
  diagnose: [
    "cairn doctor",
    "On m1: etcdctl endpoint health --cluster   # one endpoint: context deadline exceeded, not connection refused",
  ],
  fix: [
    "Look for what blocks the process: a paused virtual machine, a debugger, or an unresponsive disk.",
    "On m2: cairn member stop --apply, then cairn member start --apply",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway: "An open port does not prove that a member works. Check its health with a read.",
  node: "m2",
  expected: ["member.down"],
  inject: async (lab) => void (await lab.ask({ op: "freeze", name: "m2", stopMillis: 1, runMillis: 0 })),
  solve: async (lab) => void (await lab.member("restart", "m2")),
};
