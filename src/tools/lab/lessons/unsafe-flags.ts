// A flag was left over from a test: the member does not fsync acknowledged writes.
import { correctFlags } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const unsafeFlags: Lesson = {
  name: "unsafe-flags",
  title: "A member runs with --unsafe-no-fsync",
  see: "Nothing; the member is even faster than the others. After a power failure it loses acknowledged writes.",
  diagnose: ["cairn doctor", "On m2: grep UNSAFE /etc/default/etcd"],
  fix: [
    "Remove the flag (in the lab: from /etc/default/etcd on m2), and restart the member: cairn member restart --apply",
    "Or, in the lab: cairn lab repair flags",
  ],
  verify: "cairn doctor   # no unsafe flag",
  takeaway:
    "--unsafe-no-fsync and --force-new-cluster are meant for a single test or recovery. Remove them afterwards.",
  node: "m2",
  expected: ["data.unsafe-flags"],
  inject: async (lab) => {
    lab.changeFlags("m2", { "unsafe-no-fsync": "true" });
    await lab.member("restart", "m2");
    await lab.until(() => lab.isHealthy(), "three healthy members");
  },
  byHand: correctFlags("m2", () => ({ "unsafe-no-fsync": undefined })),
};
