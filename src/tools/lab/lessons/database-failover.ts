// Three replicas on PostgreSQL, whose primary has crashed permanently.
import { controlDatabase, JOURNAL_URL } from "../engine/database.ts";
import type { Lesson } from "../lesson.ts";
import { findPostgres, POSTGRES_MISSING } from "../postgres.ts";

export const databaseFailover: Lesson = {
  name: "database-failover",
  title: "The PostgreSQL primary of three replicas has crashed",
  see: "All three replicas are running, but writes time out and no replica is ready. Serializable reads and watches still work.",
  diagnose: [
    "cairn doctor",
    "etcdctl endpoint status -w table   # errors that begin with journal:",
    "cairn lab database status",
  ],
  fix: [
    "Promote the standby: cairn lab database promote",
    "Writes still block, and the doctor explains why. Give the new primary a standby: cairn lab database attach",
  ],
  verify: "etcdctl endpoint health --cluster   # without a restart of any replica",
  takeaway:
    "List all servers in --journal-url, and do not restart the replicas. Promote a synchronous standby: if a standby lags behind, only a running replica can restore the missing writes. With a second standby, writes need not wait for a new one.",
  expected: ["journal.unreachable"],
  flags: { "journal-url": JOURNAL_URL },
  needsIsolation: true,
  impossible: (etcd) => {
    if (etcd !== "") return "etcd does not run on PostgreSQL";
    return findPostgres() === undefined ? POSTGRES_MISSING : undefined;
  },
  inject: async ({ directory }) => void (await controlDatabase(directory, "crash")),
  byHand: {
    cause: "database",
    what: "the standby was promoted, and a new one was attached",
    do: async ({ directory }) => {
      if (/^primary.*is down/.test(await controlDatabase(directory, "status")))
        await controlDatabase(directory, "promote");
      await controlDatabase(directory, "attach");
    },
    isDone: async ({ directory }) => !(await controlDatabase(directory, "status")).includes("is down"),
  },
};
