// A client has thousands of watchers but does not read their events.
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const overloadWatchers: Lesson = {
  name: "overload-watchers",
  title: "Watchers do not read their events",
  see: "Controllers act on old data; the memory of one member grows.",
  diagnose: ["cairn doctor", "etcd_debugging_mvcc_slow_watcher_total and …pending_events_total are high."],
  fix: [
    "Restart or repair the client that does not read. A client that is starved of CPU has the same symptoms.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no slow watchers",
  takeaway: "The member buffers unread events for each watcher, so one slow client affects all the others.",
  expected: ["watch.slow"],
  inject: async (lab) => {
    const prefix = "/lab/events/";
    // A compaction would cancel the watchers that lag behind.
    await lab.work("writes", {
      kind: "writes",
      clients: 4,
      valueBytes: 4096,
      keys: 50,
      prefix,
      rate: 40,
      total: 3000,
    });
    await lab.work("watchers", { kind: "stalled-watchers", watchers: 1000, prefix });
  },
  byHand: stopClient("watchers", "the client that does not read was stopped"),
};
