// Temporary PostgreSQL servers for a case, and Cairn replicas on them. Neither a process nor a directory may
// outlive the run.
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { TABLES } from "../../../src/node/postgres/schema.ts";
import { Postgres, type PostgresOptions, PostgresPair } from "../../../src/tools/lab/postgres.ts";
import { unpackFixture } from "../format-fixtures.ts";
import { freePort } from "../ports.ts";
import { killOnExit } from "../process/children.ts";
import type { ServerCommand } from "../server.ts";

/** Runs `body` with one new server. */
export async function withPostgres<T>(
  body: (postgres: Postgres) => Promise<T>,
  options: PostgresOptions = {},
): Promise<T> {
  const postgres = new Postgres(await freePort(), { ...options, onSpawn: killOnExit });
  return removeAfter([postgres], () => postgres.create().then(() => body(postgres)));
}

/** Runs `body` with a new primary and its synchronous standby. */
export async function withPostgresPair<T>(
  body: (pair: PostgresPair) => Promise<T>,
  options: PostgresOptions = {},
): Promise<T> {
  const pair = new PostgresPair([await freePort(), await freePort()], { ...options, onSpawn: killOnExit });
  return removeAfter([pair.primary, pair.standby], () => pair.create().then(() => body(pair)));
}

/** The flags that select a journal, with the durability that the database provides. */
export function journalFlags(database: Postgres | PostgresPair, schema?: string): string[] {
  const durability = database instanceof PostgresPair ? "standby" : "single-copy";
  const flags = ["--journal-url", database.url, "--journal-durability", durability];
  return schema === undefined ? flags : [...flags, "--journal-schema", schema];
}

/** The command of a replica, for `withServer` and `withCluster`. */
export function onJournal(
  command: ServerCommand,
  database: Postgres | PostgresPair,
  schema?: string,
): ServerCommand {
  return { label: command.label, argv: [...command.argv, ...journalFlags(database, schema)] };
}

async function removeAfter<T>(servers: readonly Postgres[], body: () => Promise<T>): Promise<T> {
  const onInterrupt = (): void => {
    for (const { dir } of servers) rmSync(dir, { recursive: true, force: true, maxRetries: 3 });
  };
  process.on("exit", onInterrupt);
  try {
    return await body();
  } catch (error) {
    const logs = servers.map((one) => `log of PostgreSQL on port ${one.port}:\n${one.log().slice(-800)}`);
    throw new Error([errorText(error), ...logs].join("\n"), { cause: error });
  } finally {
    await Promise.all(servers.map((one) => one.remove()));
    process.off("exit", onInterrupt);
  }
}

/** Unpacks a release's journal fixture into `dir`, and loads its tables into the schema "cairn". */
export async function loadJournalFixture(postgres: Postgres, release: string, dir: string): Promise<void> {
  unpackFixture(release, "journal", dir);
  const file = (name: string): string => readFileSync(join(dir, name), "utf8");
  await postgres.sql(file("schema.sql"), "DELETE FROM cairn.meta");
  for (const table of TABLES)
    await postgres.sql(
      `INSERT INTO cairn.${table} SELECT * FROM jsonb_populate_recordset(NULL::cairn.${table}, '${file(`${table}.json`)}')`,
    );
}
