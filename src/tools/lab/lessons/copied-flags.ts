// Member m2 was started with a copy of m1's command line, in which one flag was not adapted.
import { correctFlags } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const copiedFlags: Lesson = {
  name: "copied-flags",
  title: "A member advertises another member's address",
  see: "Nothing until a member fails. Then clients that discover endpoints from the member list are missing one address.",
  diagnose: ["cairn doctor", "etcdctl member list -w table   # two members with the same CLIENT ADDRS"],
  fix: [
    "Give the member its own --advertise-client-urls (in the lab: /etc/default/etcd on m2), and restart it: cairn member restart --apply",
    "Or, in the lab: cairn lab repair flags",
  ],
  verify: "etcdctl endpoint health --cluster   # three different endpoints",
  takeaway: "Clients learn addresses from the member list. Check it after every new member.",
  node: "m2",
  expected: ["member.advertise"],
  inject: async (lab) => {
    lab.changeFlags("m2", { "advertise-client-urls": lab.endpoint("m1") });
    await lab.member("restart", "m2");
    await lab.until(() => lab.isHealthy(), "three healthy members");
  },
  byHand: correctFlags("m2", (lab) => ({ "advertise-client-urls": lab.endpoint("m2") })),
};
