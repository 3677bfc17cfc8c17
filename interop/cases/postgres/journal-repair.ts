// Replicas on a real PostgreSQL need no operator after a lagging standby is promoted, or while a copy of the database
// has replicas of its own.
import type { Postgres } from "../../../src/tools/lab/postgres.ts";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { onJournal, withPostgres, withPostgresPair } from "../../../test/framework/peers/postgres.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { etcdctl } from "./moves.ts";

const LOST_WRITES = 5;

function dropStandby(server: Postgres): Promise<string> {
  return server.sql("ALTER SYSTEM SET synchronous_standby_names = ''", "SELECT pg_reload_conf()");
}

function keysOf(replica: Server): Promise<string> {
  return etcdctl(replica, "get", "", "--prefix");
}

function laggingPromotion({ subject }: Settings): Promise<void> {
  return withPostgresPair(async ({ primary, standby, url }) => {
    await Promise.all([primary, standby].map(dropStandby));
    const flags = [`--journal-url=${url}`, "--journal-durability=single-copy"];
    const command = { ...subject, argv: [...subject.argv, ...flags] };
    await withServer(command, { name: "one" }, (one) =>
      withServer(command, { name: "two" }, async (two) => {
        const registered = await primary.sql("SELECT pg_current_wal_lsn()");
        await standby.waitFor(`SELECT pg_last_wal_replay_lsn() >= '${registered}'`);
        await standby.crash();
        for (let n = 0; n < LOST_WRITES; n++) await etcdctl(one, "put", `key${n}`, "acknowledged");
        const keys = await keysOf(two);
        await Promise.all([primary.crash(), one.kill()]);
        await standby.start();
        await standby.promote();
        await until(async () => (await two.httpStatus("/readyz")) === 200, "readiness", 60_000, 100);
        await withServer(command, { name: "three" }, async (three) =>
          equal(await keysOf(three), keys, "the keys of a replica that has only read the database"),
        );
        const restored = (await two.metrics())["cairn_journal_restored_entries_total"]!;
        check(restored >= LOST_WRITES, `${restored} entries were appended again`);
        equal(await standby.sql("SELECT count(*) FROM cairn.alarms"), "0", "alarms");
      }),
    );
  });
}

async function restoreDrill({ subject }: Settings, original: Postgres, copy: Postgres): Promise<void> {
  const command = onJournal(subject, original);
  await withServer(command, { name: "one" }, (one) =>
    withServer(command, { name: "two" }, async (two) => {
      await etcdctl(one, "put", "k", "copied");
      await copy.follow(original);
      await copy.promote();
      await etcdctl(two, "put", "k", "original");
      const members = await etcdctl(one, "member", "list");
      await withServer(onJournal(subject, copy), { name: "two" }, async (drill) => {
        equal(await keysOf(drill), "k\ncopied\n", "the keys of the copy");
        await etcdctl(drill, "put", "drill", "");
        await until(() => one.log().includes("uses another database"), "the original's warning", 60_000, 100);
        for (const replica of [one, two]) {
          await etcdctl(replica, "put", "k", "original");
          equal(await keysOf(replica), "k\noriginal\n", "the keys of the original");
        }
        equal(await etcdctl(one, "member", "list"), members, "the members of the original");
        equal(await etcdctl(drill, "get", "k"), "k\ncopied\n", "the key in the copy");
      });
    }),
  );
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/node/postgres/"],
};
export const cases: readonly Case[] = [
  {
    name: "journal: a follower appends the writes again that a promoted standby lacks",
    run: laggingPromotion,
  },
  {
    name: "journal: a replica on a copy of the database serves the copy, and leaves the original alone",
    longOnly: true,
    run: (settings) =>
      withPostgres((original) => withPostgres((copy) => restoreDrill(settings, original, copy))),
  },
];
