// One member's clock is ten minutes ahead, according to its messages.
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const clockSkew: Lesson = {
  name: "clock-skew",
  title: "One member's clock is wrong",
  see: "Nothing at first. Then certificates that are `not yet valid`, leases that expire at odd times after a leader change, and log timestamps that do not match.",
  diagnose: [
    "cairn doctor",
    "The members' logs say `prober found high clock drift`: cairn lab member logs m1",
  ],
  fix: [
    "Start time synchronisation on that host: systemctl restart chronyd && chronyc makestep",
    "In the lab: cairn lab repair clock. (Changing the system clock requires root, so the lab's network rewrites the time that the member reports.)",
  ],
  verify: "chronyc tracking   # System time within milliseconds",
  takeaway: "Consensus does not depend on clocks, but certificates, tokens and log timestamps do.",
  expected: ["net.clock"],
  inject: (lab) => lab.links([{ from: "m2", to: "*", effect: { kind: "clock", seconds: 600 } }]),
  byHand: repairNetwork("the clock was set", "clock"),
};
