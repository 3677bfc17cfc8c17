// Tests the PostgreSQL driver against real servers: the journal's contract, cases in which PostgreSQL reports success
// for a write that is not durable, and roles with few privileges.
import assert from "node:assert/strict";
import pg from "pg";
import { schemaSql, TABLES } from "../../../src/node/postgres/schema.ts";
import type { Journal, JournalSnapshot } from "../../../src/ports/journal.ts";
import { type Postgres, type PostgresPair, postgresUrl } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { POSTGRES, programs } from "../../../test/framework/needs.ts";
import { withPostgres, withPostgresPair } from "../../../test/framework/peers/postgres.ts";
import { freePort } from "../../../test/framework/ports.ts";
import {
  append,
  backends,
  changeSetting,
  create,
  IDENTITY,
  type Open,
  outcome,
  row,
  withJournals,
  withPgBouncer,
} from "./driver-setup.ts";

/** Defaults that the driver must not depend on. */
const settings = {
  default_transaction_isolation: "serializable",
  synchronous_commit: "off",
  client_min_messages: "error",
  bytea_output: "escape",
  autovacuum_naptime: "1s",
};
const WAITS_FOR_STANDBY = "wait_event = 'SyncRep'";
const WAITS_FOR_LOCK = "wait_event_type = 'Lock'";

async function upload({ snapshots }: Journal, id: number, seq: number): Promise<JournalSnapshot> {
  await snapshots.begin(id);
  for (const n of [0, 1]) await snapshots.writeChunk(id, n, row(n, 100_000).body);
  return { id, seq, hash: row(seq).hash, chunks: 2, bytes: 200_000, checksum: row(id).hash };
}

async function trimAll({ snapshots }: Journal): Promise<void> {
  while (await snapshots.trim());
}

async function logContract(rivals: readonly Journal[]): Promise<void> {
  const journal = rivals[0]!;
  equal(await journal.read(0, 9), undefined, "a read without tables");
  equal(
    (await Promise.all(rivals.map(create))).sort(),
    [false, false, false, true],
    "concurrent first starts",
  );
  for (let seq = 1; seq <= 20; seq++) {
    const results = await Promise.all(rivals.map((rival) => append(rival, seq)));
    equal(results.sort(), ["committed", "refused", "refused", "refused"], `competing appends for row ${seq}`);
  }
  equal(await append(journal, 22), "refused", "a gap");
  equal(await journal.append(row(21), row(7).hash), "refused", "a wrong predecessor");
  assert.deepEqual(await journal.read(3, 2), {
    identity: IDENTITY,
    first: 0,
    last: 20,
    rows: [row(3), row(4)],
    trimmedHash: undefined,
    alarms: [],
    marks: [],
  });
  for (const seq of [21, 22, 23]) await append(journal, seq, 4_200_000);
  equal(
    (await journal.read(21, 9))!.rows.map(({ seq }) => seq),
    [21, 22],
    "a page of large rows",
  );
  const alarm = { replica: "it's ä", index: 2 ** 40, revision: 2, problem: "gone" };
  const { generation } = IDENTITY;
  equal(
    await journal.raiseAlarm({ ...alarm, problem: "" }, generation),
    false,
    "joining an alarm that does not exist",
  );
  for (const missed of [row(3), { seq: 3, hash: row(3).hash.subarray(0, 8) }, { ...row(3), seq: -1 }])
    equal(await journal.raiseAlarm(alarm, generation, missed), false, "an alarm for a row that is not lost");
  for (const missed of [row(24), { ...row(3), seq: 4 }])
    check(await journal.raiseAlarm(alarm, generation, missed), "an alarm for a lost row");
  await journal.raiseAlarm({ ...alarm, revision: 3, problem: "" }, IDENTITY.generation);
  await journal.raiseAlarm({ ...alarm, replica: "of another generation" }, 1);
  equal((await journal.read(0, 0))!.alarms, [{ ...alarm, revision: 3 }], "alarms");
  equal(await append(journal, 24), "refused", "an append during an alarm");
  const large = 2n ** 64n - 1n;
  await journal.addMark(large, "other");
  for (const mark of [1n, 2n, 3n, 4n, 4n]) await journal.addMark(mark, "restarted");
  assert.deepEqual(new Set((await journal.read(0, 0))!.marks), new Set([large, 2n, 3n, 4n]));
}

async function snapshotContract(journal: Journal): Promise<void> {
  const { snapshots } = journal;
  const [discarded, oldest] = [await upload(journal, 1, 5), await upload(journal, 2 ** 53 - 1, 5)];
  for (const wrong of [discarded, { ...oldest, chunks: 3 }, { ...oldest, seq: 6 }])
    equal(await snapshots.finish(wrong), false, "an invalid snapshot");
  check(await snapshots.finish(oldest), "a complete snapshot");
  await trimAll(journal);
  equal((await journal.read(0, 0))!.first, 0, "the log while only one snapshot exists");
  for (const seq of [10, 15]) await snapshots.finish(await upload(journal, seq, seq));
  const snapshot = await upload(journal, 99, 0);
  await trimAll(journal);
  equal(
    [(await journal.read(0, 0))!.first, (await snapshots.list()).map(({ id }) => id)],
    [10, [15, 10]],
    "after a trim",
  );
  for (const { id } of [discarded, oldest])
    equal(await snapshots.readChunk(id, 0), undefined, "a trimmed chunk");
  assert.deepEqual(await snapshots.readChunk(99, 1), row(1, 100_000).body);
  const content = { identity: { ...IDENTITY, generation: 5 }, row: row(0), snapshot };
  const expected = { generation: IDENTITY.generation, last: 23 };
  for (const wrong of [undefined, { ...expected, last: 22 }, { ...expected, generation: 1 }])
    equal(await journal.initialize(content, wrong), false, "replacing another journal");
  equal(await journal.initialize({ ...content, snapshot: discarded }, expected), false, "a lost upload");
  check(await journal.initialize(content, expected), "a new generation");
  assert.deepEqual(await journal.read(0, 9), {
    identity: content.identity,
    first: 0,
    last: 0,
    rows: [row(0)],
    trimmedHash: undefined,
    alarms: [],
    marks: [],
  });
  assert.deepEqual(await snapshots.list(), [snapshot]);
}

async function contract(postgres: Postgres, open: Open): Promise<void> {
  const run = async (url: string, schema: string): Promise<Journal[]> => {
    const rivals = await Promise.all([1, 2, 3, 4].map(() => open(url, { schema })));
    await logContract(rivals);
    await snapshotContract(rivals[0]!);
    return rivals;
  };
  const [journal] = await run(postgres.url, "Direct-1");
  // The idle second connection closes automatically.
  await backends(postgres, 4);
  await postgres.sql(
    "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'cairn'",
  );
  await backends(postgres, 0);
  equal(await append(journal!, 1), "committed", "after an idle connection has died");
  await journal!.close();
  match(await append(journal!, 2), /^unreachable/, "after close");
  await withPgBouncer(postgres, async (url) => {
    await run(url, "pooled");
    match(await outcome(create(await open(url.replace("pooled", "wrong")))), /^denied/, "a wrong password");
  });
}

async function locks(postgres: Postgres, open: Open): Promise<void> {
  const journal = await open(postgres.url);
  await create(journal);
  for (const seq of [1, 2, 3]) await append(journal, seq);
  const other = new pg.Client(postgres.url).on("error", () => undefined);
  await other.connect();
  await other.query("begin; delete from cairn.log where seq < 3");
  const deposed = append(journal, 2);
  await backends(postgres, 1, WAITS_FOR_LOCK);
  await other.query("commit");
  equal(await deposed, "refused", "a sequence number that a trim has deleted");

  // Takes the locks that pg_dump holds.
  await other.query(
    "begin; lock cairn.meta, cairn.log, cairn.snapshots, cairn.chunks in access share mode; select 1",
  );
  await journal.prepare();
  for (let seq = 4; seq < 300; seq++) equal(await append(journal, seq, 20_000), "committed", "during a dump");
  for (const seq of [298, 299]) await journal.snapshots.finish(await upload(journal, seq, seq));
  await trimAll(journal);
  await other.end();
  const before = (await journal.snapshots.usage()).logBytes;
  const toast = "pg_stat_all_tables where relid = (select reltoastrelid from pg_class where relname = 'log')";
  await postgres.waitFor(`select n_tup_del > 0 and n_dead_tup = 0 and autovacuum_count > 0 from ${toast}`);
  for (let seq = 300; seq < 590; seq++) await append(journal, seq, 20_000);
  const after = (await journal.snapshots.usage()).logBytes;
  check(before > 5e6 && after < 1.2 * before, `trimmed space is used again: ${before}, then ${after} bytes`);
}

async function standby(pair: PostgresPair, open: Open): Promise<void> {
  const { primary } = pair;
  const options = { durability: "standby" } as const;
  const journal = await open(postgresUrl([{ port: await freePort() }, pair.standby, primary]), options);
  await create(journal);
  equal(await append(journal, 1), "committed", "past a dead host and a standby");
  match(await outcome((await open(pair.standby.url)).read(0, 1)), /^unreachable.*standby/, "a standby alone");
  await withPgBouncer(primary, async (url) => {
    const pooled = await open(url, { ...options, schema: "pooled" });
    await create(pooled);
    await pair.standby.crash();
    for (const result of await Promise.all([append(journal, 2), append(pooled, 1)]))
      match(result, /^timeout/, "without the standby");
    await backends(primary, 0, WAITS_FOR_STANDBY);
  });
  equal((await journal.read(0, 0))!.last, 2, "a row that no standby has can be read");
  equal(await append(journal, 2), "refused", "appending the row again does not confirm it");
  const interrupted = async (seq: number, interrupt: () => Promise<unknown>): Promise<string> => {
    const result = append(journal, seq);
    await backends(primary, 1, WAITS_FOR_STANDBY);
    await interrupt();
    return result;
  };
  const cancel = `select pg_cancel_backend(pid) from pg_stat_activity where ${WAITS_FOR_STANDBY}`;
  match(await interrupted(3, () => primary.sql(cancel)), /^standby.*not confirmed/, "a cancelled wait");
  const name = "synchronous_standby_names";
  match(
    await interrupted(4, () => changeSetting(primary, name, "")),
    /^standby.*synchronous_standby_names/,
    "a released wait",
  );
  await changeSetting(primary, name, "walreceiver");
  match(await interrupted(5, () => primary.crash()), /^unreachable/, "a crash");
  await pair.standby.start();
  await pair.promote();
  equal((await journal.read(0, 0))!.last, 1, "exactly the committed rows survive");
}

async function durability(postgres: Postgres, open: Open): Promise<void> {
  match(
    await outcome(create(await open(postgres.url, { durability: "standby" }))),
    /^standby.*synchronous_standby_names/,
    "no standby",
  );
  const journal = await open(postgres.url);
  await create(journal);
  await changeSetting(postgres, "fsync", "off");
  const onStorage = await open(postgres.url, { durability: "storage", schema: "service" });
  check(await create(onStorage), "a service that is durable without fsync");
  await changeSetting(postgres, "fsync", "on");
  const faults: [(isOn: boolean) => Promise<unknown>, RegExp][] = [
    [(isOn) => changeSetting(postgres, "fsync", isOn ? "off" : "on"), /^durability.*fsync/],
    [
      (isOn) => postgres.sql(`alter table cairn.log set ${isOn ? "unlogged" : "logged"}`),
      /^durability.*UNLOGGED/,
    ],
    [
      (isOn) =>
        postgres.sql(`alter table cairn.log ${isOn ? "drop constraint log_pkey" : "add primary key (seq)"}`),
      /^durability.*(ON CONFLICT|log has no valid primary key.*restore it again)/,
    ],
    [
      (isOn) => changeSetting(postgres, "default_transaction_read_only", isOn ? "on" : "off"),
      /^unreachable.*read-only/,
    ],
  ];
  for (const [at, [set, refusal]] of faults.entries()) {
    await set(true);
    match(await append(journal, at + 1), refusal, "on an open connection");
    match(await outcome(journal.read(0, 0)), refusal, "on a new connection");
    await set(false);
    equal(await append(journal, at + 1), "committed", "after the repair");
  }
  for (const table of TABLES) {
    const schema = `without_${table}_key`;
    await create(await open(postgres.url, { schema }));
    await postgres.sql(`alter table ${schema}.${table} drop constraint ${table}_pkey`);
    match(
      await outcome((await open(postgres.url, { schema })).read(0, 0)),
      /^durability.*primary key/,
      table,
    );
  }
  await postgres.sql("update cairn.meta set format = format + 1", "create table public.log (line text)");
  for (const call of [() => journal.read(0, 0), journal.prepare])
    match(await outcome(call()), /^format/, "a later format");
  match(
    await outcome(create(await open(postgres.url, { schema: "public" }))),
    /^format.*--journal-schema/,
    "a stranger's table",
  );
}

async function roles(postgres: Postgres, open: Open): Promise<void> {
  const as = (role: string): string => postgres.url.replace("postgres@", `${role}@`);
  await postgres.sql("create user tenant; create schema authorization tenant; create user the_role");
  check(await create(await open(as("tenant"))), "a role that owns one schema");
  equal(await postgres.sql("select count(*) from tenant.log"), "1", "its schema is the default");
  check(await create(await open(`${postgres.url}&options=-csearch_path%3DNamed`)), "a search_path");
  equal(await postgres.sql("select count(*) from named.log"), "1", "the schema that the path names");
  match(
    await outcome(create(await open(as("the_role"), { schema: "tenant" }))),
    /^denied/,
    "another's schema",
  );
  await postgres.sql("create user late; grant create on database postgres to late");
  check(await create(await open(as("late"))), "a role without a schema of its name");
  await postgres.sql("create schema authorization late");
  match(await outcome(create(await open(as("late")))), /^format.*"cairn".*now "late"/, "a changed default");
  check(await create(await open(as("late"), { schema: "late" })), "an explicitly requested second cluster");
  const rivals = await Promise.all([1, 2, 3, 4].map(() => open(as("the_role"), { schema: "given" })));
  match(await outcome(create(rivals[0]!)), /^denied.*cairn journal schema/, "a role that may create nothing");
  const script = schemaSql("given").replaceAll("--   GRANT", "GRANT");
  await postgres.sql(script, script);
  await logContract(rivals);
  await snapshotContract(rivals[0]!);
}

function onOneServer(name: string, body: (postgres: Postgres, open: Open) => Promise<void>): Case {
  return {
    name: `journal driver: ${name}`,
    run: () => withPostgres((postgres) => withJournals((open) => body(postgres, open)), { settings }),
  };
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/node/postgres/"],
};
export const cases: readonly Case[] = [
  { ...onOneServer("the contract holds, also behind PgBouncer", contract), needs: programs("pgbouncer") },
  onOneServer("a trim frees space but no sequence number, and a dump blocks nothing", locks),
  onOneServer(
    "a database with insufficient durability is rejected, and the error names the setting",
    durability,
  ),
  onOneServer("a role needs one schema, or only grants", roles),
  {
    name: "journal driver: no row counts as committed without the standby",
    needs: programs("pgbouncer"),
    run: () =>
      withPostgresPair((pair) => withJournals((open) => standby(pair, open)), {
        // A standby does not support the serializable isolation level.
        settings: { ...settings, default_transaction_isolation: "repeatable read" },
      }),
  },
];
