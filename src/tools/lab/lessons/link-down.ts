// Two followers cannot reach each other, but both reach the leader.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const linkDown: Lesson = {
  name: "link-down",
  title: "Two members cannot talk to each other",
  see: "Nothing, until the leader changes: then elections take longer, or the cluster stalls.",
  diagnose: [
    "cairn doctor",
    "The members' logs name the peer that they cannot reach: cairn lab member logs m2",
  ],
  fix: [
    "Open port 2380 between these two members, in both directions.",
    "In the lab: cairn lab repair network",
  ],
  verify: "cairn doctor   # no broken link",
  takeaway:
    "A link between two followers is needed as soon as one of them becomes leader. Monitor every link.",
  expected: ["net.link-down"],
  inject: async (lab) => {
    const leader = await lab.leader();
    const [one, other] = MEMBER_NAMES.filter((name) => name !== leader) as [string, string];
    await lab.links([
      { from: one, to: other, effect: { kind: "reject" } },
      { from: other, to: one, effect: { kind: "reject" } },
    ]);
  },
  byHand: repairNetwork(),
};
