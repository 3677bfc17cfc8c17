// One member's clock is ten minutes ahead, according to its messages.
import { repairNetwork } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const clockSkew: Lesson = {
  name: "clock-skew",
  title: "One member's clock is wrong",
  see: "Nothing at first. Then certificates that are `not yet valid`, leases that end at odd times after a change of leader, logs that do not fit together.",
  diagnose: [
    "cairn doctor",
    "The members' logs say `prober found high clock drift`: cairn lab member logs a",
  ],
  fix: [
    "Start time synchronisation on that machine: systemctl restart chronyd && chronyc makestep",
    "In the lab: cairn lab repair clock. (No program may change the machine's clock without root: the lab's network changes what the member says about it.)",
  ],
  verify: "chronyc tracking   # System time within milliseconds",
  takeaway: "etcd agrees without clocks; certificates, tokens and people do not.",
  expected: ["net.clock"],
  inject: (lab) => lab.links([{ from: "b", to: "*", effect: { kind: "clock", seconds: 600 } }]),
  byHand: repairNetwork("the clock is set", "clock"),
};
