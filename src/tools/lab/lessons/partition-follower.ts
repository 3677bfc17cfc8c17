// A network partition separates a follower from the other members. Packets are dropped without an error.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { isolate } from "../engine/link-rules.ts";
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const partitionFollower: Lesson = {
  name: "partition-follower",
  title: "A follower is cut off from the other members",
  see: "Most clients notice nothing. Those that are connected to this member get no answer to reads and writes.",
  diagnose: [
    "cairn doctor",
    "etcdctl endpoint status --cluster -w table   # one member reports `etcdserver: no leader`",
  ],
  fix: [
    "The member runs; the network between it and the others does not. Look at firewalls, routes and port 2380.",
    "In the lab: cairn lab repair network",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway:
    "A restart of the member does not help. As long as it is cut off, the cluster bears no further loss.",
  expected: ["net.partition"],
  inject: async (lab) => {
    const follower = await lab.follower();
    await lab.links(isolate(follower, MEMBER_NAMES, { kind: "reject" }));
  },
  byHand: repairNetwork(),
};
