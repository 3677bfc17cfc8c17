// A backup was restored without raising the revision. Revisions repeat, and clients do not notice.

import { paths } from "../../lab-state/layout.ts";
import { backUp, restore } from "../engine/backup.ts";
import { fill } from "../engine/fill.ts";
import { acknowledge, acknowledged, missingWrites } from "../engine/ledger.ts";
import type { Lesson } from "../lesson.ts";

export const wrongRestore: Lesson = {
  name: "wrong-restore",
  title: "A backup was restored with its old revision",
  see: "After a restore controllers do nothing: they wait for a revision that the cluster will not reach for hours.",
  diagnose: [
    "cairn doctor",
    "etcdctl endpoint status -w json   # the revision is lower than what clients have seen",
  ],
  fix: [
    "Give the current data a higher revision. On m2 and m3: cairn member stop --accept-outage --apply",
    "On m1: cairn restore --from-member --apply",
    "On m2, then on m3: cairn member join --apply",
  ],
  verify: "etcdctl endpoint status --cluster -w json   # the revision is far above the old one",
  takeaway:
    "A revision that goes backwards is worse than lost data, because every cache appears to be up to date.",
  expected: ["data.revision-fell"],
  inject: async (lab) => {
    await lab.with((client) => fill(client, { prefix: "/lab/before/", values: 500, valueBytes: 10 }));
    await backUp(lab);
    await lab.with((client) => fill(client, { prefix: "/lab/after/", values: 500, valueBytes: 10 }));
    await restore(lab, false);
    await lab.until(() => lab.isHealthy(), "three healthy members");
    // Write more keys, which a second restore of the old backup would lose. Then stop the client, to imitate stalled
    // Kubernetes controllers.
    await lab.moreWrites();
    await lab.ask({ op: "end", id: "client" });
    const { ledger, destroyed } = paths(lab.directory);
    const missing = await lab.with((client) => missingWrites(client, acknowledged(ledger), lab.state.seed));
    for (const number of missing) acknowledge(destroyed, number);
  },
  byHand: {
    cause: "backup",
    what: "a new snapshot was restored with a bumped revision",
    do: async (lab) => {
      await backUp(lab);
      await restore(lab, true);
    },
    isDone: (lab) => lab.with(async ({ kv }) => (await kv.get("/lab")).header!.revision > 1_000_000_000),
  },
};
