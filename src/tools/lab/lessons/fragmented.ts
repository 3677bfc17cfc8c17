// Most of the database file consists of free pages, after many writes, deletes and compactions.
import { fill } from "../engine/fill.ts";
import type { Lesson } from "../lesson.ts";

const CHURN = { prefix: "/lab/churn/", values: 120, valueBytes: 1_000_000 };

export const fragmented: Lesson = {
  name: "fragmented",
  title: "Most of the database file is empty",
  see: "The file takes many gigabytes but holds little data. Restarts and snapshots are slow, and the database is close to its quota.",
  diagnose: ["cairn doctor", "etcdctl endpoint status --cluster -w table   # compare DB SIZE with IN USE"],
  fix: ["Defragment one member at a time, the leader last: etcdctl defrag --endpoints=…"],
  verify: "etcdctl endpoint status --cluster -w table   # IN USE near DB SIZE",
  takeaway:
    "Compaction frees pages but does not shrink the file. A member serves no requests during defragmentation, so never defragment all members together.",
  expected: ["db.fragmented"],
  impossible: (etcd) =>
    etcd === "" ? "Cairn's files need no defragmentation; try it with --etcd" : undefined,
  inject: (lab) =>
    lab.with(async (client) => {
      await fill(client, CHURN);
      const { header } = await client.kv.delete(CHURN.prefix, { prefix: true, timeoutMillis: 20_000 });
      await client.kv.compact(header!.revision, { physical: true, timeoutMillis: 30_000 });
    }),
  healed: {
    holds: (lab) => lab.with(async ({ maintenance }) => (await maintenance.status()).dbSize < 50_000_000),
    otherwise: "the database is still larger than 50 MB",
  },
  solve: (lab) => lab.compactAndDefragment(),
};
