// A firewall rejects connections from one follower to the other members. Connections to it still work.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const oneWay: Lesson = {
  name: "one-way",
  title: "A member cannot reach the others, but they reach it",
  see: "One member is behind, or without a leader, although a test from the other side connects.",
  diagnose: ["cairn doctor", "Test port 2380 in both directions, from each member's host: nc -vz HOST 2380"],
  fix: [
    "Find the rule that treats the two directions differently: a firewall, a security group, or a return route.",
    "In the lab: cairn lab repair network",
  ],
  verify: "cairn doctor   # no broken link",
  takeaway: "Members open connections in both directions, so test from both sides.",
  expected: ["net.asymmetric"],
  inject: async (lab) => {
    const follower = await lab.follower();
    const others = MEMBER_NAMES.filter((name) => name !== follower);
    await lab.links(others.map((to) => ({ from: follower, to, effect: { kind: "reject" } }) as const));
  },
  byHand: repairNetwork("the firewall rule was corrected"),
};
