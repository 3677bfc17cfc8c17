// Checks that a PostgreSQL server can hold the journal: it must be a primary, be durable enough, and have the journal's
// tables. Every read and write goes through this file. A commit that returned a warning must never be reported as
// successful.
import { otherFormatText } from "../../base/format-version.ts";
import { JOURNAL_FORMAT, JournalError, type JournalFailure } from "../../ports/journal.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Columns, Connection, QueryResult, Statement, Value } from "./connection.ts";
import {
  COMMIT_TIMED_OUT,
  type Durability,
  NO_FSYNC,
  NO_KEY,
  NO_STANDBY,
  UNLOGGED,
  unseenStandbys,
} from "./durability.ts";
import { DEFAULT_SCHEMA, installSql, type Procedure, quoteSchema, ROUTINES, TABLES } from "./schema.ts";
import { DEADLINE_MILLIS } from "./session.ts";
import { SEES_POSITIONS, SLOTS_SUFFICE } from "./standby-proof.ts";

/** The first PostgreSQL version with vacuum_truncate. */
const VERSION_MIN = 12;
/** For `initialize`, which may visit every row of the log, including dead ones. */
const WHOLE_LOG_MILLIS = 300_000;
/** transaction_read_only is also on while the server is in recovery. */
const SHOW_READ_ONLY: Statement = { text: "SHOW transaction_read_only" };
const SHOW_STANDBYS: Statement = { text: "SHOW synchronous_standby_names" };
const CHECK_SLOTS: Statement = { text: `SELECT ${SLOTS_SUFFICE}, quote_ident(current_user)` };
/** The statistics of a table that consists of dead rows can make any other plan look cheaper than an index scan. */
const PREFER_INDEXES: Statement = {
  text: `SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
    set_config('jit', 'off', true), set_config('max_parallel_workers_per_gather', '0', true)`,
};
const READ_ONLY = "the server is a standby or read-only (transaction_read_only is on)";
const SETTINGS = `SELECT current_setting('transaction_read_only'), current_setting('server_version_num'),
  current_setting('fsync'), current_setting('synchronous_standby_names'), current_setting('full_page_writes'),
  current_setting('autovacuum'), current_setting('search_path'), (SELECT nspname FROM pg_namespace WHERE nspname = current_user)`;
const OBJECTS = TABLES.length + ROUTINES.length;

/** Builds a statement from the quoted schema name. */
export type Query = (schema: string) => string;

export class Database {
  readonly #durability: Durability;
  readonly #logger: Logger;
  /** If no schema was configured, it is chosen once, on the first connection. */
  #schema: string | undefined;
  #lastServer = "";
  /** The connections whose role sees the standbys only through their slots. */
  readonly #withoutPositions = new WeakSet<Connection>();

  constructor(schema: string | undefined, durability: Durability, logger: Logger) {
    if (schema !== undefined) quoteSchema(schema);
    this.#schema = schema;
    this.#durability = durability;
    this.#logger = logger;
  }

  async admit(connection: Connection, millis: number): Promise<void> {
    const { rows } = await connection.exchange(SETTINGS, millis);
    const [readOnly, version, fsync, standbys, fullPages, autovacuum, searchPath, ownSchema] = rows[0]!;
    if (readOnly !== "off") refuse(connection, "unreachable", READ_ONLY);
    if (Number(version) < VERSION_MIN * 10_000)
      refuse(connection, "format", `PostgreSQL ${VERSION_MIN} or later is required`);
    if (this.#durability !== "storage" && fsync !== "on") refuse(connection, "durability", NO_FSYNC);
    if (this.#durability === "standby" && standbys === "") refuse(connection, "standby", NO_STANDBY);
    if (this.#durability === "standby") await this.#requireProof(connection);
    this.#schema ??= await chooseSchema(connection, defaultSchema(searchPath!, ownSchema ?? undefined));
    await this.#inspect(connection);
    const { server } = connection;
    if (server === this.#lastServer) return;
    this.#lastServer = server;
    this.#logger.info("connected to the journal's database", { server, schema: this.#schema });
    if (fullPages !== "on")
      this.#logger.warn("full_page_writes is off: turn it on unless the storage never tears a page", {
        server,
      });
    if (autovacuum !== "on")
      this.#logger.warn("autovacuum is off: turn it on, or the journal's tables keep growing", { server });
  }

  async install(connection: Connection): Promise<void> {
    if (await this.#inspect(connection)) return;
    // The lock serializes replicas that start together. The script is sent as one message, so that the server never
    // holds the lock while waiting for this process.
    const script = `BEGIN ISOLATION LEVEL READ COMMITTED;
      SET LOCAL synchronous_commit = on; SET LOCAL client_min_messages = warning; SET LOCAL lock_timeout = '4s';
      SELECT pg_advisory_xact_lock(hashtext('cairn'), hashtext('${this.#schema}'));
      DO $install$ BEGIN IF (SELECT count(*) FROM (${this.#objects()}) objects) < ${OBJECTS} THEN
        ${installSql(quoteSchema(this.#schema!))}
      END IF; END $install$; COMMIT`;
    const result = await connection.exchange(script, DEADLINE_MILLIS).catch((error: JournalError) => {
      if (error.reason !== "denied") throw error;
      const step =
        'set --journal-schema to a schema that this role owns, or have an owner run the output of "cairn journal schema"';
      throw new JournalError(
        "denied",
        `${error.message}; cannot create the tables in the schema "${this.#schema}": ${step}`,
      );
    });
    requireClean(connection, result);
  }

  read(connection: Connection, query: Query): Promise<Columns[]> {
    return select(connection, { text: query(`"${this.#schema}"`) });
  }

  /** Returns true if the procedure committed, or false if it changed nothing. */
  async write(connection: Connection, name: Procedure, values: readonly Value[]): Promise<boolean> {
    let text = `CALL "${this.#schema}".${name}(NULL, '${this.#durability}'`;
    for (let n = 1; n <= values.length; n++) text += `, $${n}`;
    const call = { text: `${text})`, values };
    // Recheck the standby setting after the commit, because clearing synchronous_standby_names releases waiting commits
    // without a warning. A backend sees the change at its next statement.
    const statements = this.#durability === "standby" ? [call, SHOW_STANDBYS] : [call];
    // A standby without a slot can connect at any time.
    if (this.#withoutPositions.has(connection)) statements.push(CHECK_SLOTS);
    const result = await connection
      .exchange(statements, name === "initialize" ? WHOLE_LOG_MILLIS : DEADLINE_MILLIS)
      .catch((error: JournalError) => {
        if (error.reason === "timeout") error.message += `; ${COMMIT_TIMED_OUT}`;
        throw error;
      });
    requireClean(connection, result);
    if (result.rows[1]?.[0] === "") refuse(connection, "standby", NO_STANDBY);
    if (result.rows[2]?.[0] === "f") refuse(connection, "standby", unseenStandbys(result.rows[2][1]!));
    return result.rows[0]![0] === "t";
  }

  async #requireProof(connection: Connection): Promise<void> {
    const text = `SELECT ${SEES_POSITIONS}, ${SLOTS_SUFFICE}, quote_ident(current_user)`;
    const [seesPositions, slotsSuffice, role] = (await select(connection, { text }))[0]!;
    if (seesPositions === "t") return;
    if (slotsSuffice !== "t") refuse(connection, "durability", unseenStandbys(role!));
    this.#withoutPositions.add(connection);
  }

  /**
   * Returns true if the schema is complete. Rejects tables that Cairn did not create, that have another format, that
   * are not durable, or that lack their key.
   */
  async #inspect(connection: Connection): Promise<boolean> {
    const objects = await select(connection, { text: this.#objects() });
    if (objects.length === 0) return false;
    const hasMeta = objects.some(([name]) => name === "meta");
    const [meta] = hasMeta
      ? await select(connection, {
          text: `SELECT to_jsonb(m) ->> 'format' FROM "${this.#schema}".meta m LIMIT 1`,
        })
      : [];
    if (!meta?.[0])
      refuse(
        connection,
        "format",
        `the schema "${this.#schema}" contains "${objects[0]![0]}" but no journal row in "meta": choose another schema with --journal-schema`,
      );
    requireFormat(meta[0]);
    for (const [name, persistence, hasKey] of objects) {
      if (persistence !== "p") refuse(connection, "durability", `"${this.#schema}".${name} ${UNLOGGED}`);
      if (hasKey !== "t") refuse(connection, "durability", `"${this.#schema}".${name} ${NO_KEY}`);
    }
    return objects.length >= OBJECTS;
  }

  #objects(): string {
    const namespace = `to_regnamespace('${quoteSchema(this.#schema!)}')`;
    return `SELECT relname, relpersistence,
        EXISTS (SELECT FROM pg_index WHERE indrelid = pg_class.oid AND indisprimary AND indisvalid AND indimmediate)
      FROM pg_class WHERE relnamespace = ${namespace} AND relname = ANY ('{${TABLES}}')
      UNION SELECT proname, 'p', true FROM pg_proc WHERE pronamespace = ${namespace} AND proname = ANY ('{${ROUTINES}}')`;
  }
}

/** Each read checks for a standby, because a pooler can route an open connection to one at any time. */
async function select(connection: Connection, statement: Statement): Promise<Columns[]> {
  const { rows } = await connection.exchange([SHOW_READ_ONLY, PREFER_INDEXES, statement], DEADLINE_MILLIS);
  if (rows[0]![0] !== "off") refuse(connection, "unreachable", READ_ONLY);
  return rows.slice(2);
}

export function requireFormat(format: string): void {
  if (Number(format) !== JOURNAL_FORMAT)
    throw new JournalError("format", otherFormatText("the journal", Number(format), JOURNAL_FORMAT));
}

/**
 * The default schema changes if a schema with the role's name is created or the role's search_path changes. A replica
 * with an empty data directory would then create a second cluster at the same URL.
 */
async function chooseSchema(connection: Connection, schema: string): Promise<string> {
  const text = `SELECT nspname FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = 'raise_alarm' AND (nspname = $1
      OR nspname IN ('${DEFAULT_SCHEMA}', current_user) AND pg_get_userbyid(proowner) = current_user)`;
  const { rows } = await connection.exchange([{ text, values: [schema] }], DEADLINE_MILLIS);
  if (rows.length === 0 || rows.some(([name]) => name === schema)) return schema;
  const found = `this role has a journal in the schema "${rows[0]![0]}", but its default is now "${schema}"`;
  refuse(connection, "format", `${found}: select the intended schema with --journal-schema`);
}

/** A schema in search_path is used even if it does not exist. Otherwise two clusters could share the default schema. */
export function defaultSchema(searchPath: string, ownSchema: string | undefined): string {
  for (const [word, quoted] of searchPath.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g)) {
    const entry = quoted ?? word.toLowerCase();
    if (entry === "public") break;
    const name = entry === "$user" ? ownSchema : entry;
    if (name && !name.startsWith("pg_")) return name;
  }
  return DEFAULT_SCHEMA;
}

function requireClean(connection: Connection, { warning }: QueryResult): void {
  if (warning !== undefined) refuse(connection, "unconfirmed", warning);
}

function refuse({ server }: Connection, reason: JournalFailure, problem: string): never {
  throw new JournalError(reason, `${server}: ${problem}`);
}
