// The database is close to its quota, but still accepts writes.
import { fill } from "../engine/fill.ts";
import type { Lesson } from "../lesson.ts";

const QUOTA = 60_000_000;
const NEAR_SHARE = 0.77;

export const quotaNear: Lesson = {
  name: "quota-near",
  title: "The database is close to its quota",
  see: "Nothing yet.",
  diagnose: ["cairn doctor", "etcdctl endpoint status --cluster -w table   # compare DB SIZE with QUOTA"],
  fix: [
    "Compact the history and release the space before writes are rejected: etcdctl compact, then etcdctl defrag for each member",
    "If there are too many live objects, delete some, or raise --quota-backend-bytes (8 GiB at most).",
  ],
  verify: "cairn doctor   # below 65 % of the quota",
  takeaway: "Compacting takes a minute now and prevents an outage later.",
  expected: ["db.quota", "db.full-soon"],
  flags: { "quota-backend-bytes": String(QUOTA) },
  inject: (lab) =>
    lab.with(async (client) => {
      const isNear = async (): Promise<boolean> =>
        (await client.maintenance.status()).dbSize > NEAR_SHARE * QUOTA;
      while (!(await isNear()))
        await fill(client, { prefix: "/lab/history/", keys: 4, values: 4, valueBytes: 500_000 });
    }),
  healed: {
    holds: (lab) => lab.with(async ({ maintenance }) => (await maintenance.status()).dbSize < 0.65 * QUOTA),
    otherwise: "the database still fills more than 65 % of its quota",
  },
  solve: (lab) => lab.compactAndDefragment(),
};
