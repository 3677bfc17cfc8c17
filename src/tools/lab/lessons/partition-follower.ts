// A network partition separates a follower from the other members. Packets are dropped without an error.
import { cutOff, openFirewall } from "../engine/firewall.ts";
import type { Lesson } from "../lesson.ts";

export const partitionFollower: Lesson = {
  name: "partition-follower",
  title: "A follower is cut off from the other members",
  see: "Most clients notice nothing. Those that are connected to this member get no response to reads and writes.",
  diagnose: [
    "cairn doctor",
    "etcdctl endpoint status --cluster -w table   # one member reports `etcdserver: no leader`",
    "On m3: nft -a list ruleset",
  ],
  fix: [
    "The member is running, but the network between it and the others is down. Check firewalls, routes and port 2380.",
    "In the lab: cairn lab repair network",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway:
    "Restarting the member does not help. While it is cut off, the cluster tolerates no further failure.",
  expected: ["net.partition"],
  usesFirewall: true,
  inject: async (lab) => {
    await lab.makeLeader("m1");
    await cutOff(lab, "m3");
  },
  byHand: openFirewall,
};
