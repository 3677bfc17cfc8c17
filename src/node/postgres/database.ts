// Admits a connection only if its server can hold the journal: it must be a primary, be durable enough, and have sound
// tables. Every read and write of the journal goes through this file, and repeats the checks that can change meanwhile.
import type { JournalError } from "../../ports/journal.ts";
import type { Logger } from "../../ports/logger.ts";
import { READ_ONLY, refuse, requireClean, select } from "./checked-statements.ts";
import type { Columns, Connection, Statement, Value } from "./connection.ts";
import { COMMIT_TIMED_OUT, type Durability, NO_FSYNC, NO_STANDBY, unseenStandbys } from "./durability.ts";
import { chooseSchema, defaultSchema, inspect, install } from "./installation.ts";
import { type Procedure, quoteSchema } from "./schema.ts";
import { DEADLINE_MILLIS } from "./session.ts";
import { SEES_POSITIONS, SLOTS_SUFFICE } from "./standby-proof.ts";

/** The first PostgreSQL version with vacuum_truncate. */
const VERSION_MIN = 12;
/** For `initialize`, which may visit every row of the log, including dead ones. */
const WHOLE_LOG_MILLIS = 300_000;
const SHOW_STANDBYS: Statement = { text: "SHOW synchronous_standby_names" };
const CHECK_SLOTS: Statement = { text: `SELECT ${SLOTS_SUFFICE}, quote_ident(current_user)` };
const SETTINGS = `SELECT current_setting('transaction_read_only'), current_setting('server_version_num'),
  current_setting('fsync'), current_setting('synchronous_standby_names'), current_setting('full_page_writes'),
  current_setting('autovacuum'), current_setting('search_path'), (SELECT nspname FROM pg_namespace WHERE nspname = current_user)`;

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
    await inspect(connection, this.#schema);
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

  install(connection: Connection): Promise<void> {
    return install(connection, this.#schema!);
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
}
