// One member's network interface has a different MTU: small packets pass, large ones are lost.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const wrongMtu: Lesson = {
  name: "wrong-mtu",
  title: "One member loses large packets",
  see: "Heartbeats arrive, ping works, and yet the member falls behind or repeatedly loses its peer connections.",
  diagnose: [
    "cairn doctor",
    "ping -M do -s 1472 HOST from and to the member's host   # small ones pass, large ones do not",
  ],
  fix: [
    "Give all interfaces on the path the same MTU (ip link show).",
    "In the lab: cairn lab repair network",
  ],
  verify: "etcdctl endpoint status --cluster -w table   # equal raft indexes under load",
  takeaway: "If small requests work and large ones hang, check the MTU first.",
  expected: ["net.mtu"],
  filtersPackets: true,
  inject: async (lab) => {
    const follower = await lab.follower();
    await lab.links([], [{ node: follower, mtu: 1400 }]);
    await lab.work("large writes", {
      kind: "writes",
      clients: 2,
      valueBytes: 8000,
      keys: 50,
      prefix: "/lab/large/",
      rate: 20,
      via: MEMBER_NAMES.filter((name) => name !== follower),
    });
  },
  byHand: repairNetwork("the MTU was corrected"),
};
