// The leader gets only part of the CPU time, as with a CPU limit or on an overcommitted host.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import type { Lesson } from "../lesson.ts";

export const starvedLeader: Lesson = {
  name: "starved-leader",
  title: "A member gets too little CPU time",
  see: "This member's responses, fsyncs and heartbeats are sometimes late. Disk and network are healthy. On Cairn, it hands over its leadership, because every request would wait for its CPU.",
  diagnose: [
    "cairn doctor",
    "The log says `leader failed to send out heartbeat on time`, and wrongly suspects the disk. Under a real CPU limit, cpu.stat of its cgroup counts nr_throttled.",
    'On Cairn, cairn_member_degraded{resource="cpu"} is 1 on that member.',
  ],
  fix: [
    "Remove the CPU limit, or move other workloads off that host.",
    "The lab imitates the limit by pausing the process, so here it is enough to restart that member, on its node: cairn member restart --apply",
  ],
  verify: "cairn doctor   # no late heartbeats",
  takeaway:
    "A CPU limit does not slow etcd down evenly: it pauses the process for a tenth of a second at a time.",
  expected: ["cpu.starved", "load.heartbeat-late", "leader.flapping"],
  inject: async (lab) => {
    const leader = await lab.leader();
    await lab.ask({ op: "freeze", name: leader, stopMillis: 700, runMillis: 150 });
  },
  byHand: {
    cause: "client",
    what: "other workloads were moved off the host",
    do: async (lab) => {
      for (const name of MEMBER_NAMES) await lab.ask({ op: "freeze", name, stopMillis: 0, runMillis: 0 });
    },
    isDone: async (lab) => !(await lab.members()).some(({ isStarved }) => isStarved),
  },
};
