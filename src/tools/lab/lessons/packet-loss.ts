// The link of one member's node drops a fifth of all packets.
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const packetLoss: Lesson = {
  name: "packet-loss",
  title: "One member's link loses packets",
  see: "Some requests are fast, and others take 0.2 s, 1 s or longer. Disks and CPUs are idle.",
  diagnose: [
    "cairn doctor",
    "ss -ti '( sport = :2380 or dport = :2380 )'   # retrans grows on the connections of one node",
  ],
  fix: [
    "Find where the packets are dropped: ip -s link on the node, then its cable, switch port or overlay network. Restarting the member does not help.",
    "In the lab: cairn lab repair network",
  ],
  verify: "cairn doctor   # no retransmissions",
  takeaway:
    "TCP turns packet loss into delay. If latencies come in steps of 200 ms and 1 s, count the retransmissions.",
  expected: ["net.loss"],
  filtersPackets: true,
  inject: async (lab) => lab.links([], [{ node: await lab.follower(), lossPercent: 20 }]),
  byHand: repairNetwork("the faulty cable was replaced"),
};
