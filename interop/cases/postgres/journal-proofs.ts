// Tests what the PostgreSQL driver observes instead of assuming it: that the standbys have each commit, and that no
// statement visits the rows that an old transaction keeps.
import assert from "node:assert/strict";
import pg from "pg";
import { type Journal, TRIMMED_HASHES_MAX } from "../../../src/ports/journal.ts";
import type { Postgres, PostgresPair } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { withPostgres, withPostgresPair } from "../../../test/framework/peers/postgres.ts";
import {
  append,
  changeSetting,
  create,
  IDENTITY,
  type Open,
  outcome,
  row,
  withJournals,
} from "./driver-setup.ts";

const NAMES = "synchronous_standby_names";
const UNPROVEN = /^(standby.*have not confirmed|timeout)/;
const DEAD_ROWS = 200_000;
/** A statement that visited the dead rows would read more than a thousand pages. */
const PAGES_MAX = 150;

function urlOf(postgres: Postgres, role: string): string {
  return postgres.url.replace("postgres@", `${role}@`);
}

async function whilePaused(postgres: Postgres, type: string, body: () => Promise<void>): Promise<void> {
  const pid = Number(await postgres.sql(`select pid from pg_stat_activity where backend_type = '${type}'`));
  check(pid > 0, `the ${type} runs`);
  process.kill(pid, "SIGSTOP");
  await body().finally(() => process.kill(pid, "SIGCONT"));
}

/** Runs `body` while sessions show `names`, but commits do not wait, because the checkpointer has not read them. */
async function withoutWaiting(
  { primary }: PostgresPair,
  names: string,
  body: () => Promise<void>,
): Promise<void> {
  await changeSetting(primary, NAMES, "");
  await primary.sql("checkpoint", "checkpoint");
  await whilePaused(primary, "checkpointer", async () => {
    await changeSetting(primary, NAMES, names);
    await body();
  });
}

/** Opens a journal for a role that sees the standbys' positions, and for one that sees only their slots. */
async function twoRoles({ primary, standby }: PostgresPair, open: Open): Promise<Journal[]> {
  await primary.sql(
    "create user seeing in role pg_read_all_stats; create schema authorization seeing",
    "create user plain; create schema authorization plain",
  );
  const journals = await Promise.all(
    ["seeing", "plain"].map((role) => open(urlOf(primary, role), { durability: "standby" })),
  );
  match(
    await outcome(create(journals[1]!)),
    /^durability.*GRANT pg_read_all_stats TO plain/,
    "without a slot",
  );
  await primary.sql("select pg_create_physical_replication_slot('standby')");
  await changeSetting(standby, "primary_slot_name", "standby");
  await primary.waitFor("select active and restart_lsn is not null from pg_replication_slots");
  await primary.waitFor("select count(*) = 1 from pg_stat_replication where sync_state = 'sync'");
  for (const journal of journals) check(await create(journal), "a write with a standby");
  return journals;
}

async function expectAppends(
  journals: readonly Journal[],
  seq: number,
  expected: RegExp,
  what: string,
): Promise<void> {
  for (const result of await Promise.all(journals.map((journal) => append(journal, seq))))
    match(result, expected, what);
}

async function absentStandby(pair: PostgresPair, open: Open): Promise<void> {
  const journals = await twoRoles(pair, open);
  await withoutWaiting(pair, 'ANY 1 (absent, "WalReceiver")', async () => {
    await expectAppends(journals, 1, /^committed/, "a quorum that has the commit");
    await pair.standby.crash();
    await pair.primary.waitFor("select count(*) = 0 from pg_stat_replication");
    await expectAppends(journals, 2, /^standby.*have not confirmed/, "no standby");
    for (const journal of journals)
      match(await outcome(journal.addMark(1n, "a")), /^standby/, "another write");
  });
}

async function wrongStandbys(pair: PostgresPair, open: Open): Promise<void> {
  const journals = await twoRoles(pair, open);
  for (const [at, names] of ["absent", "ANY 2 (walreceiver, absent)", "2 (walreceiver, absent)"].entries())
    await withoutWaiting(pair, names, () => expectAppends(journals, at + 1, UNPROVEN, names));
}

async function stalledStandby(pair: PostgresPair, open: Open): Promise<void> {
  const journals = await twoRoles(pair, open);
  await withoutWaiting(pair, "walreceiver", async () => {
    await expectAppends(journals, 1, /^committed/, "a standby that has the commit");
    await whilePaused(pair.standby, "walreceiver", () =>
      expectAppends(journals, 2, UNPROVEN, "a stalled standby"),
    );
    await expectAppends(journals, 3, /^committed/, "after it has resumed");
  });
}

/** Runs `body` while a replication client confirms every commit in advance, and stores nothing. */
async function withSender(
  primary: Postgres,
  kind: "logical" | "archiver",
  body: () => Promise<void>,
): Promise<void> {
  const [replication, name] = kind === "logical" ? ["database", "orders"] : ["true", "pg_receivewal"];
  const client = new pg.Client(`${primary.url}&replication=${replication}&application_name=${name}`);
  await client.on("error", () => undefined).connect();
  const sender = `from pg_stat_replication where application_name = '${name}'`;
  try {
    if (kind === "logical") await client.query("CREATE_REPLICATION_SLOT orders TEMPORARY LOGICAL pgoutput");
    const source =
      kind === "logical"
        ? "SLOT orders LOGICAL 0/0 (proto_version '1', publication_names 'orders')"
        : await primary.sql("select pg_current_wal_flush_lsn()");
    client.query({
      submit: (protocol: pg.Connection) => protocol.query(`START_REPLICATION ${source}`),
      handleCopyData() {},
      handleError() {},
    });
    await primary.waitFor(`select state = 'streaming' ${sender}`);
    // A standby status update in a CopyData message: the written, the flushed and the replayed position.
    const update = Buffer.alloc(39);
    update.write("d\0\0\0\x26r", "latin1");
    for (const at of kind === "logical" ? [6, 14, 22] : [6, 14]) update.writeBigUInt64BE(1n << 40n, at);
    client.connection.stream.write(update);
    await primary.waitFor(`select sync_state = 'sync' ${sender}`);
    await body();
  } finally {
    client.connection.stream.destroy();
  }
  await primary.waitFor(`select count(*) = 0 ${sender}`);
}

async function otherSenders(pair: PostgresPair, open: Open): Promise<void> {
  const { primary, standby } = pair;
  const journals = await twoRoles(pair, open);
  await primary.sql("create publication orders");
  await changeSetting(primary, NAMES, "orders, *");
  await withSender(primary, "logical", async () => {
    const [seeing, plain] = await Promise.all(journals.map((journal) => append(journal, 1)));
    equal(seeing, "committed", "a subscriber beside a standby that is seen to have the commit");
    match(plain!, /^standby.*pg_read_all_stats/, "a role that could take any archiver for a standby");
    await changeSetting(primary, NAMES, "orders, pg_receivewal, walreceiver");
    await standby.crash();
    await primary.waitFor("select count(*) = 1 from pg_stat_replication");
    await expectAppends(journals, 2, /^standby.*only physical/, "only a subscriber");
  });
  await withSender(primary, "archiver", () =>
    expectAppends(journals, 3, /^standby.*only physical/, "only an archiver"),
  );
}

async function finishSnapshot({ snapshots }: Journal, seq: number): Promise<void> {
  await snapshots.begin(seq);
  const snapshot = { id: seq, seq, hash: row(seq).hash, chunks: 0, bytes: 0, checksum: row(0).hash };
  check(await snapshots.finish(snapshot), "a snapshot");
}

async function oldTransaction(postgres: Postgres, open: Open): Promise<void> {
  const journal = await open(postgres.url);
  await create(journal);
  const forgotten = new pg.Client(postgres.url).on("error", () => undefined);
  await forgotten.connect();
  await forgotten.query("begin isolation level repeatable read; select 1");
  const last = DEAD_ROWS + 3;
  await postgres.sql(
    `insert into cairn.log select n, 1, sha256(n::text::bytea), '' from generate_series(1, ${last}) n`,
  );
  for (const seq of [DEAD_ROWS, DEAD_ROWS + 1]) await finishSnapshot(journal, seq);
  while (await journal.snapshots.trim());
  await journal.close();

  // Counts pages instead of time. A backend reports its counts when it exits.
  const pagesRead = async (): Promise<number> => {
    await postgres.waitFor(
      "select count(*) = 1 from pg_stat_activity where application_name in ('cairn', 'psql')",
    );
    const pages = "heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit";
    return Number(await postgres.sql(`select ${pages} from pg_statio_user_tables where relname = 'log'`));
  };
  const cheaply = async (what: string, body: (journal: Journal) => Promise<unknown>): Promise<void> => {
    const [before, fresh] = [await pagesRead(), await open(postgres.url)];
    await body(fresh).finally(() => fresh.close());
    const pages = (await pagesRead()) - before;
    check(pages < PAGES_MAX, `${what} read ${pages} pages of the log`);
  };
  const bounds = async (from: Journal): Promise<unknown[]> => {
    const page = (await from.read(0, 1))!;
    return [page.first, page.last, page.rows[0]?.seq];
  };
  await cheaply("a start", async (fresh) =>
    equal(await bounds(fresh), [DEAD_ROWS, last, DEAD_ROWS], "the log"),
  );
  await cheaply("the hashes of trimmed rows", async (fresh) => {
    for (const seq of [0, 4095, 4096, DEAD_ROWS - 1])
      assert.deepEqual((await fresh.read(seq, 1))!.trimmedHash, row(seq).hash.slice(0, 8));
  });
  await postgres.sql(
    "analyze cairn.log",
    `insert into cairn.trimmed values (-${TRIMMED_HASHES_MAX}, -${TRIMMED_HASHES_MAX}, '')`,
  );
  await cheaply("a read after ANALYZE", bounds);
  await cheaply("an append", async (fresh) => equal(await append(fresh, last + 1), "committed", "an append"));
  await cheaply("a snapshot and a trim", async (fresh) => {
    await finishSnapshot(fresh, DEAD_ROWS + 2);
    while (await fresh.snapshots.trim());
  });
  equal(await postgres.sql("select min(from_seq) from cairn.trimmed"), "0", "the oldest hash that is kept");
  await postgres.sql(`delete from cairn.log where seq = ${last}`);
  await cheaply("an alarm", async (fresh) => {
    const alarm = { replica: "a", index: 1, revision: 1, problem: "gone" };
    equal(await fresh.raiseAlarm(alarm, IDENTITY.generation, row(DEAD_ROWS)), false, "a trimmed row");
    check(
      await fresh.raiseAlarm(alarm, IDENTITY.generation, { ...row(1), seq: 2 }),
      "a row that was replaced and trimmed",
    );
    check(await fresh.raiseAlarm(alarm, IDENTITY.generation, row(last)), "a row that somebody has deleted");
  });
  const tool = await open(postgres.url);
  const content = { identity: { ...IDENTITY, generation: 5 }, row: row(0), snapshot: undefined };
  check(
    await tool.initialize(content, { generation: IDENTITY.generation, last: last + 1 }),
    "a new generation",
  );
  await tool.close();
  await cheaply("a read of a new generation", async (fresh) =>
    equal(await bounds(fresh), [0, 0, 0], "the log"),
  );
  equal(await postgres.sql("select count(*) from cairn.trimmed"), "0", "the hashes of the old generation");
  await forgotten.end();
}

function onPair(name: string, body: (pair: PostgresPair, open: Open) => Promise<void>): Case {
  return {
    name: `journal driver: while commits do not wait, ${name}`,
    run: () => withPostgresPair((pair) => withJournals((open) => body(pair, open))),
  };
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/node/postgres/"],
};
export const cases: readonly Case[] = [
  onPair("nothing is acknowledged without a standby", absentStandby),
  // These wait for the driver's deadline, which takes too long for --quick.
  {
    ...onPair("only the named standbys count, and all that the quorum needs", wrongStandbys),
    longOnly: true,
  },
  { ...onPair("a standby that is connected but stalled does not count", stalledStandby), longOnly: true },
  {
    name: "journal driver: a logical subscriber or a WAL archiver does not count as a standby",
    run: () =>
      withPostgresPair((pair) => withJournals((open) => otherSenders(pair, open)), {
        settings: { wal_level: "logical" },
      }),
  },
  {
    name: "journal driver: no statement visits the rows that an old transaction keeps",
    longOnly: true,
    run: () =>
      withPostgres((postgres) => withJournals((open) => oldTransaction(postgres, open)), {
        settings: { autovacuum: "off" },
      }),
  },
];
