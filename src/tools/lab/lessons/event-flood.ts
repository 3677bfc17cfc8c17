// Kubernetes Events make up most of the data and writes, as when pods crash in a loop.
import { fill } from "../engine/fill.ts";
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const eventFlood: Lesson = {
  name: "event-flood",
  title: "Events flood the cluster",
  see: "Everything is slow while pods crash in a loop; Events take half of the database.",
  diagnose: ["cairn doctor", "Most keys and most writes are below /registry/events/."],
  fix: [
    "Find and stop the crashing pods: kubectl get events -A --sort-by=.count",
    "Permanent fix: a shorter --event-ttl, or a second etcd for events (--etcd-servers-overrides).",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # events are less than half of the writes",
  takeaway:
    "Events are the least valuable and most frequently written objects. Store them separately from the cluster's state.",
  expected: ["events.flood"],
  // The Events of the last hours fill half of the database.
  flags: { "quota-backend-bytes": "60000000" },
  inject: async (lab) => {
    const prefix = "/registry/events/default/crashing-pod.";
    await lab.with((client) => fill(client, { prefix: `${prefix}old.`, values: 2500, valueBytes: 13_000 }));
    await lab.work("events", {
      kind: "writes",
      clients: 20,
      valueBytes: 1000,
      keys: 200,
      prefix,
      rate: 200,
    });
  },
  byHand: stopClient("events", "the crash-looping pods were stopped"),
};
