// Finds the schema of the journal, checks its tables, and creates them if there are none. It must never use or change
// tables that Cairn did not create.
import { otherFormatText } from "../../base/format-version.ts";
import { JOURNAL_FORMAT, JournalError } from "../../ports/journal.ts";
import { refuse, requireClean, select } from "./checked-statements.ts";
import type { Connection } from "./connection.ts";
import { NO_KEY, UNLOGGED } from "./durability.ts";
import { DEFAULT_SCHEMA, installSql, quoteSchema, ROUTINES, TABLES } from "./schema.ts";
import { DEADLINE_MILLIS } from "./session.ts";

const OBJECTS = TABLES.length + ROUTINES.length;

export async function install(connection: Connection, schema: string): Promise<void> {
  if (await inspect(connection, schema)) return;
  // The lock serializes replicas that start together. The script is sent as one message, so that the server never
  // holds the lock while waiting for this process.
  const script = `BEGIN ISOLATION LEVEL READ COMMITTED;
      SET LOCAL synchronous_commit = on; SET LOCAL client_min_messages = warning; SET LOCAL lock_timeout = '4s';
      SELECT pg_advisory_xact_lock(hashtext('cairn'), hashtext('${schema}'));
      DO $install$ BEGIN IF (SELECT count(*) FROM (${objectsSql(schema)}) objects) < ${OBJECTS} THEN
        ${installSql(quoteSchema(schema))}
      END IF; END $install$; COMMIT`;
  const result = await connection.exchange(script, DEADLINE_MILLIS).catch((error: JournalError) => {
    if (error.reason !== "denied") throw error;
    const step =
      'set --journal-schema to a schema that this role owns, or have an owner run the output of "cairn journal schema"';
    throw new JournalError(
      "denied",
      `${error.message}; cannot create the tables in the schema "${schema}": ${step}`,
    );
  });
  requireClean(connection, result);
}

/**
 * Returns true if the schema is complete. Rejects tables that Cairn did not create, that have another format, that
 * are not durable, or that lack their key.
 */
export async function inspect(connection: Connection, schema: string): Promise<boolean> {
  const objects = await select(connection, { text: objectsSql(schema) });
  if (objects.length === 0) return false;
  const hasMeta = objects.some(([name]) => name === "meta");
  const [meta] = hasMeta
    ? await select(connection, {
        text: `SELECT to_jsonb(m) ->> 'format' FROM "${schema}".meta m LIMIT 1`,
      })
    : [];
  if (!meta?.[0])
    refuse(
      connection,
      "format",
      `the schema "${schema}" contains "${objects[0]![0]}" but no journal row in "meta": choose another schema with --journal-schema`,
    );
  requireFormat(meta[0]);
  for (const [name, persistence, hasKey] of objects) {
    if (persistence !== "p") refuse(connection, "durability", `"${schema}".${name} ${UNLOGGED}`);
    if (hasKey !== "t") refuse(connection, "durability", `"${schema}".${name} ${NO_KEY}`);
  }
  return objects.length >= OBJECTS;
}

function objectsSql(schema: string): string {
  const namespace = `to_regnamespace('${quoteSchema(schema)}')`;
  return `SELECT relname, relpersistence,
        EXISTS (SELECT FROM pg_index WHERE indrelid = pg_class.oid AND indisprimary AND indisvalid AND indimmediate)
      FROM pg_class WHERE relnamespace = ${namespace} AND relname = ANY ('{${TABLES}}')
      UNION SELECT proname, 'p', true FROM pg_proc WHERE pronamespace = ${namespace} AND proname = ANY ('{${ROUTINES}}')`;
}

export function requireFormat(format: string): void {
  if (Number(format) !== JOURNAL_FORMAT)
    throw new JournalError("format", otherFormatText("the journal", Number(format), JOURNAL_FORMAT));
}

/**
 * The default schema changes if a schema with the role's name is created or the role's search_path changes. A replica
 * with an empty data directory would then create a second cluster at the same URL.
 */
export async function chooseSchema(connection: Connection, schema: string): Promise<string> {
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
