// `cairn journal` on a real PostgreSQL: round trips with a real etcd, and recovery after the database has lost or
// corrupted acknowledged rows.

import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { restoredIdentity } from "../../../src/tools/host/copies/origin.ts";
import type { Postgres } from "../../../src/tools/lab/postgres.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { fillMixed, hashKv, type KvHash } from "../../../test/framework/load/fill.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import {
  journalFlags,
  onJournal,
  withPostgres,
  withPostgresPair,
} from "../../../test/framework/peers/postgres.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { cairnJournal, etcdctl, withRestored } from "./moves.ts";

const ROOT = "--user=root:secret";
const RAISED = /The revision is raised/;
const NOT_RAISED = /^(?!.*is raised).*matches the source/s;

/** Returns all state that a migration must preserve. */
async function everything(server: Server): Promise<unknown> {
  const ask = (line: string) => etcdctl(server, ROOT, ...line.split(" "));
  const { header: _, ...hash } = JSON.parse(await ask("endpoint hashkv -w json"))[0].HashKV;
  const leases: string[] = [];
  for (const id of (await ask("lease list")).trim().split("\n").slice(1).sort())
    leases.push((await ask(`lease timetolive ${id} --keys`)).replace(/remaining\(\d+s\)/, ""));
  return [hash, leases, await ask("auth status"), await ask("user list"), await ask("role get reader")];
}

async function roundTrip({ subject }: Settings, postgres: Postgres): Promise<void> {
  const dir = makeRunDir("moves");
  const [first, second, saved] = [join(dir, "first.db"), join(dir, "second.db"), join(dir, "saved.db")];
  const flags = journalFlags(postgres, "moved");
  let expected: unknown;
  await withServer(await realEtcd(), { extra: ["--bcrypt-cost=4"] }, async (etcd) => {
    await fillMixed(etcd);
    for (const line of [
      "user add root:secret",
      "role add reader",
      "role grant-permission reader read t1",
      "auth enable",
    ])
      await etcdctl(etcd, ...line.split(" "));
    await etcdctl(etcd, ROOT, "snapshot", "save", first);
    expected = await everything(etcd);
  });
  await postgres.sql(await cairnJournal(["schema", "--journal-schema=moved"], 0, /CREATE TABLE/));
  await cairnJournal(["import", first, ...flags], 0, NOT_RAISED);
  await withServer(onJournal(subject, postgres, "moved"), {}, async (replica) => {
    equal(await everything(replica), expected, "the state after the import");
    const lease = (await etcdctl(replica, ROOT, "lease", "grant", "9999")).split(" ")[1];
    for (const line of [
      "put t1 --ignore-value",
      "del t2",
      "compaction 2500",
      "user add other:x",
      `put new 1 --lease=${lease}`,
    ])
      await etcdctl(replica, ROOT, ...line.split(" "));
    await cairnJournal(["export", second, ...flags], 0, /matches the journal's state/);
    expected = await everything(replica);
    equal(await withRestored(second, everything), expected, "etcd's state after the export");

    await replica.stop();
    const began = Date.now();
    await cairnJournal(["import", first, ...flags], 1, /has data.*--replace/);
    await cairnJournal(["import", first, "--replace", `--save-to=${saved}`, ...flags], 0, RAISED);
    equal(await withRestored(saved, everything), expected, "the content that was replaced");
    await replica.restart();
    equal(await etcdctl(replica, ROOT, "get", "t2"), "t2\nb\n", "a key of the imported file");
    // A raised revision follows the clock, so that it is above any that clients have seen.
    const { revision } = JSON.parse(await etcdctl(replica, ROOT, "put", "a", "b", "-w", "json")).header;
    const at = (time: number): number =>
      restoredIdentity({ clusterId: undefined, revision: 1 }, 0, time).revision;
    check(revision > at(began) && revision < at(Date.now()), `the next write has revision ${revision}`);
  });
}

/**
 * Two replicas acknowledge a write that the promoted standby does not have, and both restart, so that neither can append
 * it again. `recover` runs once they have raised the alarm.
 */
async function laggingStandby(
  { subject }: Settings,
  recover: (flags: readonly string[], one: Server, stale: string) => Promise<void>,
  verify: (replica: Server, hashBefore: KvHash) => Promise<void>,
): Promise<void> {
  await withPostgresPair(async ({ primary, standby, url }) => {
    const flags = [`--journal-url=${url}`, "--journal-durability=single-copy"];
    const command = { ...subject, argv: [...subject.argv, ...flags] };
    const dropStandby = (server: Postgres) =>
      server.sql("ALTER SYSTEM SET synchronous_standby_names = ''", "SELECT pg_reload_conf()");
    await withServer(command, { name: "one" }, async (one, dir) => {
      await etcdctl(one, "put", "k", "replicated");
      await one.stop();
      cpSync(one.options.dataDir, join(dir, "stale"), { recursive: true });
      await one.restart();
      await withServer(command, { name: "two" }, async (two) => {
        await Promise.all([primary, standby].map(dropStandby));
        await standby.crash();
        await etcdctl(one, "put", "k", "acknowledged");
        await etcdctl(two, "get", "k");
        const before = await hashKv(one);
        await Promise.all([one.stop(), two.stop()]);
        await primary.crash();
        await standby.start();
        await standby.promote();
        for (const replica of [one, two]) replica.spawn();
        await Promise.all([one.ended(60_000), two.ended(60_000)]);
        equal((await standby.sql("SELECT count(*) FROM cairn.alarms")).trim(), "2", "alarms");
        await cairnJournal(["status", ...flags], 1, /one has entry \d+, revision 3.*recover --data-dir/s);
        await cairnJournal(["export", "out.db", ...flags], 1, /has an alarm/);
        await recover(flags, one, join(dir, "stale"));
        await cairnJournal(["status", ...flags], 0, /alarms +none/);
        await Promise.all([one.restart(), two.restart()]);
        for (const replica of [one, two]) await verify(replica, before);
        await etcdctl(two, "put", "k", "after");
      });
    });
  });
}

async function damagedDatabase({ subject }: Settings, postgres: Postgres): Promise<void> {
  const flags = journalFlags(postgres);
  await withServer(onJournal(subject, postgres), {}, async (replica, dir) => {
    const recover = ["recover", `--data-dir=${replica.options.dataDir}`];
    for (const value of ["first", "second", "third"]) await etcdctl(replica, "put", "k", value);
    const before = await hashKv(replica);
    await cairnJournal([...recover, ...flags], 1, /is in use/);
    await replica.stop();
    await postgres.sql(
      "UPDATE cairn.log SET body = overlay(body PLACING 'S' FROM position('second' IN body)) WHERE position('second' IN body) > 0",
    );
    await cairnJournal(["export", "out.db", ...flags], 1, /does not match its hash/);
    await cairnJournal([...recover, `--save-to=${dir}/old.db`, ...flags], 0, NOT_RAISED);
    const rows = readFileSync(`${dir}/old.db.jsonl`, "utf8").trim().split("\n");
    check(
      rows.some((row) => atob(JSON.parse(row).body).includes("third")),
      "the rows after the corruption are not saved",
    );
    await cairnJournal([...recover, ...flags], 1, /later generation/);
    await replica.restart();
    equal(await hashKv(replica), before, "HashKV after the broken chain");

    await replica.stop();
    await cairnJournal(["import", `${dir}/old.db`, ...journalFlags(postgres, "other")], 0, /revision 2,/);
    await cairnJournal([...recover, ...journalFlags(postgres, "other")], 1, /belongs to cluster/);
    await postgres.sql("DROP SCHEMA cairn CASCADE");
    await cairnJournal(["recover", "--accept-loss", ...flags], 1, /no state to continue from/);
    await cairnJournal([...recover, ...flags], 0, RAISED);
    await replica.restart();
    equal(await etcdctl(replica, "get", "k"), "k\nthird\n", "the key after the emptied database");
  });
}

async function exportUnderLoad({ subject }: Settings, postgres: Postgres): Promise<void> {
  await withServer(onJournal(subject, postgres), {}, async (replica, dir) => {
    const put = [await peer("benchmark"), "put", ...replica.clientFlags, "--key-space-size=50"];
    await runCommand([...put, "--total=700", "--val-size=100000", "--clients=4"], { timeoutMs: 120_000 });
    const stop = new AbortController();
    const load = runCommand([...put, "--total=10000", "--rate=50"], {
      signal: stop.signal,
      timeoutMs: 200_000,
    });
    try {
      await postgres.waitFor("SELECT EXISTS (SELECT FROM cairn.snapshots WHERE state = 'finished')");
      const acknowledged = JSON.parse(await etcdctl(replica, "put", "k", "v", "-w", "json")).header.revision;
      await cairnJournal(
        ["export", `${dir}/out.db`, ...journalFlags(postgres)],
        0,
        /more writes during the export/,
      );
      const exported = await withRestored(`${dir}/out.db`, hashKv);
      check(exported.hash_revision >= acknowledged, "an acknowledged write is missing");
      equal(exported, await hashKv(replica, exported.hash_revision), "HashKV of the export");
    } finally {
      stop.abort();
      await load;
    }
  });
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/tools/journal/"],
};
export const cases: readonly Case[] = [
  {
    name: "journal moves: from a real etcd and back, with equal HashKV, leases and users",
    run: (settings) => withPostgres((postgres) => roundTrip(settings, postgres)),
  },
  {
    name: "journal moves: an export under load, from a replica's snapshot, has every acknowledged write",
    longOnly: true,
    limitMs: 300_000,
    run: (settings) => withPostgres((postgres) => exportUnderLoad(settings, postgres)),
  },
  {
    name: "journal moves: after a lagging standby is promoted, recover --data-dir keeps every write",
    longOnly: true,
    run: (settings) =>
      laggingStandby(
        settings,
        async (flags, one, stale) => {
          await cairnJournal(["recover", `--data-dir=${stale}`, ...flags], 1, /not the newest copy: replica/);
          await cairnJournal(["recover", `--data-dir=${one.options.dataDir}`, ...flags], 0, NOT_RAISED);
        },
        async (replica, before) => equal(await hashKv(replica), before, "HashKV after the recovery"),
      ),
  },
  {
    name: "journal moves: after a lagging standby is promoted, recover --accept-loss repeats no revision",
    longOnly: true,
    run: (settings) =>
      laggingStandby(
        settings,
        async (flags) => {
          await cairnJournal(["recover", ...flags], 1, /has revisions 3 to 3.* --accept-loss/);
          await cairnJournal(["recover", "--accept-loss", ...flags], 0, /3 to 3 are discarded/);
        },
        async (replica) => {
          equal(await etcdctl(replica, "get", "k"), "k\nreplicated\n", "the standby's value");
          match(
            await etcdctl(replica, "watch", "k", "--rev=4").catch(String),
            /has been compacted/,
            "a watch that resumes",
          );
        },
      ),
  },
  {
    name: "journal moves: a replica's directory repairs a broken chain and an emptied database",
    longOnly: true,
    run: (settings) => withPostgres((postgres) => damagedDatabase(settings, postgres)),
  },
];
