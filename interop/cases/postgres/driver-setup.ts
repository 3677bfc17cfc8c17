// Helpers for testing the PostgreSQL driver without a replica: synthetic rows, failure reasons, and PgBouncer.
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { openPostgresJournal, type PostgresJournalOptions } from "../../../src/node/postgres/open.ts";
import { type Journal, JournalError, type JournalRow } from "../../../src/ports/journal.ts";
import type { Postgres } from "../../../src/tools/lab/postgres.ts";
import { findProgram } from "../../../test/framework/needs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { until } from "../../../test/framework/until.ts";

export type Open = (url: string, options?: Partial<PostgresJournalOptions>) => Promise<Journal>;

export const IDENTITY = { clusterId: 0xffff_ffff_ffff_fffen, generation: 1_800_000_000_000 } as const;

/** Closes every journal that `body` has opened. */
export async function withJournals(body: (open: Open) => Promise<void>): Promise<void> {
  const opened: Journal[] = [];
  try {
    await body(async (url, options) => {
      const journal = await openPostgresJournal({
        url,
        durability: "single-copy",
        environment: {},
        ...options,
      });
      opened.push(journal);
      return journal;
    });
  } finally {
    await Promise.all(opened.map((journal) => journal.close()));
  }
}

export function row(seq: number, bytes = 300): JournalRow {
  const hash = new Uint8Array(createHash("sha256").update(`${seq}`).digest());
  return { seq, epoch: 1, hash, body: new Uint8Array(Buffer.alloc(bytes, hash)) };
}

export async function create(journal: Journal): Promise<boolean> {
  await journal.prepare();
  return journal.initialize({ identity: IDENTITY, row: row(0), snapshot: undefined }, undefined);
}

/** The result as text, or "reason: message". */
export function outcome(call: Promise<unknown>): Promise<string> {
  return call.then(String, (error: unknown) =>
    error instanceof JournalError ? `${error.reason}: ${error.message}` : Promise.reject(error),
  );
}

export function append(journal: Journal, seq: number, bytes?: number): Promise<string> {
  return outcome(journal.append(row(seq, bytes), row(seq - 1).hash));
}

export async function changeSetting(postgres: Postgres, name: string, value: string): Promise<void> {
  await postgres.sql(`alter system set ${name} = '${value}'`, "select pg_reload_conf()");
  await postgres.waitFor(`select current_setting('${name}') = '${value}'`);
}

/** Waits until exactly `count` backends of the driver meet the condition. */
export function backends(postgres: Postgres, count: number, condition = "true"): Promise<void> {
  return postgres.waitFor(
    `select count(*) = ${count} from pg_stat_activity where application_name = 'cairn' and ${condition}`,
  );
}

/**
 * Runs PgBouncer in transaction mode. It resets the session after each transaction, so any reliance on session state
 * fails.
 */
export async function withPgBouncer(postgres: Postgres, body: (url: string) => Promise<void>): Promise<void> {
  const port = await freePort();
  const settings = `[databases]
postgres = host=127.0.0.1 port=${postgres.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = users
pool_mode = transaction
server_round_robin = 1
server_reset_query_always = 1
`;
  writeFileSync(join(postgres.dir, "pool.ini"), settings);
  writeFileSync(join(postgres.dir, "users"), '"postgres" "pooled"\n');
  const { uid, gid } = statSync(postgres.dir);
  const child = spawn(findProgram("pgbouncer")!, ["pool.ini"], { cwd: postgres.dir, uid, gid });
  killOnExit(child);
  const ended = once(child, "exit");
  let log = "";
  child.stderr.on("data", (chunk) => {
    log += chunk;
  });
  try {
    await until(() => log.includes("process up"), { what: "PgBouncer", logs: () => log });
    await body(`postgres://postgres:pooled@127.0.0.1:${port}/postgres`);
  } finally {
    child.kill("SIGKILL");
    await ended;
  }
}
