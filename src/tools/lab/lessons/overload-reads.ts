// A client lists all keys without pagination, repeatedly.
import { fill } from "../engine/fill.ts";
import { stopClient } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const overloadReads: Lesson = {
  name: "overload-reads",
  title: "A client repeatedly reads all keys",
  see: "All requests are slow, and the members' memory and CPU usage spike; disks and network are idle.",
  diagnose: [
    "cairn doctor",
    "The log says `apply request took too long` with a response size of many megabytes.",
  ],
  fix: [
    "Find the client: in Kubernetes by user agent in the API server's audit log, otherwise by its connections.",
    "Make the client paginate (limit), or use a watch instead of repeated lists.",
    "In the lab: cairn lab repair client",
  ],
  verify: "cairn doctor   # no large reads",
  takeaway: "Listing all keys once costs as much as ten thousand single reads.",
  expected: ["read.big", "load.apply-slow"],
  inject: async (lab) => {
    await lab.with((client) => fill(client, { prefix: "/lab/objects/", values: 3000, valueBytes: 10_000 }));
    await lab.work("reads", { kind: "big-reads", clients: 6, prefix: "/lab/objects/" });
  },
  byHand: stopClient("reads", "the client that lists everything was stopped"),
};
