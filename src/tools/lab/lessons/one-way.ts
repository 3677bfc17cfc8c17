// A firewall drops connections from one follower to the other members. Connections to it still work.
import { blockPeers, openFirewall, othersThan } from "../engine/firewall.ts";
import type { Lesson } from "../lesson.ts";

export const oneWay: Lesson = {
  name: "one-way",
  title: "A member cannot reach the others, but they reach it",
  see: "One member is behind, or without a leader, although a test from the other side connects.",
  diagnose: [
    "cairn doctor",
    "Test port 2380 in both directions, from each member's node: timeout 3 bash -c ': < /dev/tcp/HOST/2380' && echo open",
    "On m2: nft -a list ruleset",
  ],
  fix: [
    "Find the rule that treats the two directions differently: a firewall, a security group, or a return route.",
    "In the lab: cairn lab repair network",
  ],
  verify: "cairn doctor   # no broken link",
  takeaway: "Members open connections in both directions, so test from both sides.",
  expected: ["net.asymmetric"],
  usesFirewall: true,
  inject: async (lab) => {
    await lab.makeLeader("m1");
    await blockPeers(lab, "m2", { to: othersThan("m2"), from: [] });
  },
  byHand: openFirewall,
};
