// Two followers cannot reach each other, but both reach the leader.
import { blockPeers, openFirewall } from "../engine/firewall.ts";
import type { Lesson } from "../lesson.ts";

export const linkDown: Lesson = {
  name: "link-down",
  title: "Two members cannot talk to each other",
  see: "Nothing, until the leader changes: then elections take longer, or the cluster stalls.",
  diagnose: [
    "cairn doctor",
    "The members' logs name the peer that they cannot reach: cairn lab member logs m2",
    "On m2: nft -a list ruleset",
  ],
  fix: [
    "Open port 2380 between these two members, in both directions.",
    "In the lab: cairn lab repair network",
  ],
  verify: "cairn doctor   # no broken link",
  takeaway:
    "A link between two followers is needed as soon as one of them becomes leader. Monitor every link.",
  expected: ["net.link-down"],
  usesFirewall: true,
  inject: async (lab) => {
    await lab.makeLeader("m1");
    await blockPeers(lab, "m2", { to: ["m3"], from: ["m3"] });
  },
  byHand: openFirewall,
};
