// Thousands of short leases with the same TTL expire together.
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const leaseStorm: Lesson = {
  name: "lease-storm",
  title: "Thousands of leases expire at the same time",
  see: "Bursts of writes at regular intervals, and keys that vanish later than they should.",
  diagnose: ["cairn doctor", "etcd_debugging_server_lease_expired_total grows by thousands a second."],
  fix: [
    "Give the leases different TTLs, and share one lease among keys that expire together.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no lease storm",
  takeaway:
    "An expiring lease costs a write for each of its keys. Renew leases instead of creating new ones.",
  expected: ["lease.storm"],
  isHeavy: true,
  inject: (lab) => lab.work("leases", { kind: "leases", perSecond: 1500, ttlSeconds: 2 }),
  byHand: stopClient("leases", "the client that creates the leases was stopped"),
};
