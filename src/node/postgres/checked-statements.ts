// The checks around every statement to the journal's database. A read from a standby, or a commit that returned a
// warning, must never be reported as successful.
import { JournalError, type JournalFailure } from "../../ports/journal.ts";
import type { Columns, Connection, QueryResult, Statement } from "./connection.ts";
import { DEADLINE_MILLIS } from "./session.ts";

/** transaction_read_only is also on while the server is in recovery. */
const SHOW_READ_ONLY: Statement = { text: "SHOW transaction_read_only" };
/** The statistics of a table that consists of dead rows can make any other plan look cheaper than an index scan. */
const PREFER_INDEXES: Statement = {
  text: `SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
    set_config('jit', 'off', true), set_config('max_parallel_workers_per_gather', '0', true)`,
};
export const READ_ONLY = "the server is a standby or read-only (transaction_read_only is on)";

/** Each read checks for a standby, because a pooler can route an open connection to one at any time. */
export async function select(connection: Connection, statement: Statement): Promise<Columns[]> {
  const { rows } = await connection.exchange([SHOW_READ_ONLY, PREFER_INDEXES, statement], DEADLINE_MILLIS);
  if (rows[0]![0] !== "off") refuse(connection, "unreachable", READ_ONLY);
  return rows.slice(2);
}

export function requireClean(connection: Connection, { warning }: QueryResult): void {
  if (warning !== undefined) refuse(connection, "unconfirmed", warning);
}

export function refuse({ server }: Connection, reason: JournalFailure, problem: string): never {
  throw new JournalError(reason, `${server}: ${problem}`);
}
