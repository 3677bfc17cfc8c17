// Kubernetes Events make up most of the data and writes, as when pods crash in a loop.
import { fill } from "../engine/fill.ts";
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const eventFlood: Lesson = {
  name: "event-flood",
  title: "Events flood the cluster",
  see: "Everything is slow while pods crash in a loop; the database grows by the hour.",
  diagnose: ["cairn doctor", "Most keys and most writes are below /registry/events/."],
  fix: [
    "Stop what crashes: kubectl get events -A --sort-by=.count",
    "For good: a shorter --event-ttl, or a second etcd for events (--etcd-servers-overrides).",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # events are less than half of the writes",
  takeaway: "Events are worth little and written most. Keep them apart from what the cluster needs to live.",
  expected: ["events.flood"],
  // The Events of the last hours fill half of the database.
  flags: { "quota-backend-bytes": "60000000" },
  inject: async (lab) => {
    const prefix = "/registry/events/default/crashing-pod.";
    await lab.with((client) => fill(client, { prefix: `${prefix}old.`, values: 2500, valueBytes: 13_000 }));
    await lab.work("events", {
      ...{ kind: "writes", clients: 20, valueBytes: 1000, keys: 1_000_000 },
      ...{ prefix, rate: 200 },
    });
  },
  byHand: stopClient("events", "the pods that crash in a loop are stopped"),
};
