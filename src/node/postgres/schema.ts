// The journal's tables, and the procedures that write them (decision 173). Each procedure commits by itself, so a
// replica that freezes never holds a lock. Databases store this SQL, so any change requires a new JOURNAL_FORMAT.
import {
  JOURNAL_FORMAT,
  JournalError,
  MARKS_MAX,
  MARKS_PER_REPLICA,
  SHORT_HASH_BYTES,
  TRIMMED_HASHES_MAX,
} from "../../ports/journal.ts";
import { NO_FSYNC, NO_STANDBY, UNLOGGED } from "./durability.ts";
import { NOT_DURABLE, NOT_REPLICATED } from "./failure.ts";
import { standbyProofSql } from "./standby-proof.ts";

export const DEFAULT_SCHEMA = "cairn";
export const TABLES: readonly string[] = ["meta", "log", "trimmed", "alarms", "marks", "snapshots", "chunks"];
export const PROCEDURES = [
  "append",
  "initialize",
  "raise_alarm",
  "add_mark",
  "begin_snapshot",
  "write_chunk",
  "finish_snapshot",
  "trim",
] as const;
export type Procedure = (typeof PROCEDURES)[number];
/** All procedures, including the one that only other procedures call. */
export const ROUTINES: readonly string[] = [...PROCEDURES, "await_standby"];

/** Limits one trim step to a few milliseconds. */
const TRIM_ROWS_MAX = 4096;
const TRIM_BYTES_MAX = 8 << 20;
const TRIM_CHUNKS_MAX = 32;
/** Vacuum after each trim, whatever the table's size. Truncation would take a lock that stops appends. */
const VACUUM = [
  "autovacuum_vacuum_scale_factor = 0",
  "autovacuum_vacuum_threshold = 100",
  "autovacuum_vacuum_cost_limit = 2000",
  "vacuum_truncate = off",
]
  .map((setting) => `\n  ${setting}, toast.${setting}`)
  .join(",");

/**
 * All rows below this number were trimmed. Every scan of the log starts here, because an old transaction keeps the
 * trimmed rows in the index, and a scan from the start would visit each of them.
 */
const FIRST_SEQ = "first_seq bigint NOT NULL DEFAULT 0";

/** Throws a JournalError for a name that would need escaping, or that PostgreSQL would shorten. */
export function quoteSchema(schema: string): string {
  if (/^(?!pg_)[\w.@-]{1,63}$/.test(schema)) return `"${schema}"`;
  const rule = "1 to 63 letters, digits or _ . @ -, and not begin with pg_";
  throw new JournalError("denied", `the schema's name (--journal-schema) must have ${rule}`);
}

/** The script for an administrator: `installSql` as one transaction. */
export function schemaSql(schema: string = DEFAULT_SCHEMA): string {
  const s = quoteSchema(schema);
  return `BEGIN;

${installSql(s)}

COMMIT;

-- A role that does not own the schema needs:
--   GRANT USAGE ON SCHEMA ${s} TO the_role;
--   GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ALL TABLES IN SCHEMA ${s} TO the_role;
--   GRANT EXECUTE ON ALL PROCEDURES IN SCHEMA ${s} TO the_role;
-- With --journal-durability standby, any role needs this to see that the standby has each commit:
--   GRANT pg_read_all_stats TO the_role;
`;
}

/** Creates what is missing, and keeps all data. `s` is the quoted schema name. */
export function installSql(s: string): string {
  return [
    tables(s),
    refuseOtherFormat(s),
    standbyProofSql(s),
    ...logProcedures(s),
    ...snapshotProcedures(s),
  ].join("\n\n");
}

/** An expression for the short hash of the trimmed row `seq`, which is NULL if that hash is not kept. */
export function trimmedHashSql(s: string, seq: string): string {
  return `(SELECT substr(hashes, ${SHORT_HASH_BYTES} * (${seq} - from_seq)::integer + 1, ${SHORT_HASH_BYTES}) FROM ${s}.trimmed
        WHERE to_seq BETWEEN ${seq} AND ${seq} + ${TRIM_ROWS_MAX} AND from_seq <= ${seq} LIMIT 1)`;
}

function refuseOtherFormat(s: string): string {
  return `DO $$ BEGIN
  IF (SELECT format FROM ${s}.meta) <> ${JOURNAL_FORMAT} THEN RAISE 'another version of Cairn wrote this journal'; END IF;
END $$;`;
}

function tables(s: string): string {
  return `-- CREATE SCHEMA IF NOT EXISTS would need a privilege on the database even if the schema exists.
DO $$ BEGIN IF to_regnamespace('${s}') IS NULL THEN CREATE SCHEMA ${s}; END IF; END $$;

CREATE TABLE IF NOT EXISTS ${s}.meta (
  format integer PRIMARY KEY, cluster_id numeric(20), generation bigint, ${FIRST_SEQ}
);
INSERT INTO ${s}.meta SELECT ${JOURNAL_FORMAT} WHERE NOT EXISTS (SELECT FROM ${s}.meta);

CREATE TABLE IF NOT EXISTS ${s}.log (
  seq bigint PRIMARY KEY, epoch bigint NOT NULL, hash bytea NOT NULL, body bytea NOT NULL
) WITH (toast_tuple_target = 8160,${VACUUM});
ALTER TABLE ${s}.log ALTER hash SET STORAGE PLAIN, ALTER body SET STORAGE EXTERNAL;

CREATE TABLE IF NOT EXISTS ${s}.trimmed (
  from_seq bigint NOT NULL, to_seq bigint PRIMARY KEY, hashes bytea NOT NULL
) WITH (${VACUUM});

CREATE TABLE IF NOT EXISTS ${s}.alarms (
  replica text PRIMARY KEY, applied_index bigint NOT NULL, revision bigint NOT NULL, problem text NOT NULL
) WITH (vacuum_truncate = off);

CREATE TABLE IF NOT EXISTS ${s}.marks (
  mark numeric(20) PRIMARY KEY, replica text NOT NULL, place bigint NOT NULL
) WITH (vacuum_truncate = off);

CREATE TABLE IF NOT EXISTS ${s}.snapshots (
  id bigint PRIMARY KEY, state text NOT NULL CHECK (state IN ('uploading', 'finished', 'discarded')),
  seq bigint, hash bytea, chunks integer, bytes bigint, checksum bytea
) WITH (vacuum_truncate = off);

CREATE TABLE IF NOT EXISTS ${s}.chunks (
  id bigint, n integer, body bytea NOT NULL, PRIMARY KEY (id, n)
) WITH (${VACUUM});
ALTER TABLE ${s}.chunks ALTER body SET STORAGE EXTERNAL;`;
}

/**
 * Builds a procedure that commits if `body` sets `done`. Its settings are local to the transaction, so no role or
 * pooler can weaken the commit or hide its warning. Sequential scans are disabled because a plan that was made for a
 * small table stays cached as the table grows.
 */
function procedure(s: string, name: Procedure, parameters: string, body: string): string {
  return `CREATE OR REPLACE PROCEDURE ${s}.${name}(
  INOUT done boolean, durability text${parameters && `,\n  ${parameters}`}
) LANGUAGE plpgsql AS $$
DECLARE settings text; before_commit pg_lsn;
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END IF;
  settings := set_config('synchronous_commit', 'on', true) || set_config('client_min_messages', 'warning', true)
    || set_config('lock_timeout', '4s', true) || set_config('enable_seqscan', 'off', true)
    || set_config('jit', 'off', true);
  IF durability <> 'storage' AND current_setting('fsync') <> 'on' THEN
    RAISE '${NO_FSYNC}' USING ERRCODE = '${NOT_DURABLE}';
  ELSIF durability = 'standby' AND current_setting('synchronous_standby_names') = '' THEN
    RAISE '${NO_STANDBY}' USING ERRCODE = '${NOT_REPLICATED}';
  END IF;${body}
  IF NOT done THEN ROLLBACK; RETURN; END IF;
  IF durability = 'standby' THEN before_commit := pg_current_wal_insert_lsn(); END IF;
  COMMIT;
  IF durability = 'standby' THEN CALL ${s}.await_standby(before_commit); END IF;
END $$;`;
}

const ROW = "new_seq bigint, new_epoch bigint, new_hash bytea, new_body bytea";
const SNAPSHOT =
  "upload bigint, at_seq bigint, at_hash bytea, chunk_count integer, size bigint, digest bytea";

/** Every procedure except `append` takes this lock first. The lock does not block readers or pg_dump. */
function lock(s: string): string {
  return `LOCK ${s}.meta IN EXCLUSIVE MODE;`;
}

function finishSnapshot(s: string): string {
  return `UPDATE ${s}.snapshots
    SET state = 'finished', seq = at_seq, hash = at_hash, chunks = chunk_count, bytes = size, checksum = digest
    WHERE id = upload AND state <> 'discarded'
      AND chunk_count = (SELECT count(*) FROM ${s}.chunks WHERE id = upload AND n < chunk_count)
      AND EXISTS (SELECT FROM ${s}.log WHERE seq = at_seq AND hash = at_hash);`;
}

function logProcedures(s: string): string[] {
  const append = `
  -- The primary key is the fence. Without the lock, a trim could free the number for a deposed leader.
  INSERT INTO ${s}.log SELECT new_seq, new_epoch, new_hash, new_body FROM ${s}.log
    WHERE seq = new_seq - 1 AND hash = previous_hash AND NOT EXISTS (SELECT FROM ${s}.alarms)
    FOR KEY SHARE ON CONFLICT (seq) DO NOTHING;
  done := FOUND;
  PERFORM FROM pg_class WHERE oid = '${s}.log'::regclass AND relpersistence <> 'p';
  IF FOUND THEN
    RAISE '${s}.log ${UNLOGGED}' USING ERRCODE = '${NOT_DURABLE}';
  END IF;`;
  const initialize = `
  ${lock(s)}
  UPDATE ${s}.meta SET cluster_id = new_cluster, generation = new_generation, first_seq = new_seq
    WHERE generation IS NOT DISTINCT FROM old_generation;
  done := FOUND;
  IF NOT done THEN RETURN; END IF;
  LOCK ${s}.log IN EXCLUSIVE MODE;
  done := old_last = (SELECT coalesce(max(seq), -1) FROM ${s}.log)
    AND (old_generation IS NOT NULL OR NOT EXISTS (SELECT FROM ${s}.snapshots WHERE state = 'finished'));
  IF NOT done THEN ROLLBACK; RETURN; END IF;
  DELETE FROM ${s}.alarms;
  DELETE FROM ${s}.marks;
  DELETE FROM ${s}.trimmed;
  -- Numbers start again, and reads would visit deleted rows beyond the last one for as long as a transaction is open.
  BEGIN
    LOCK ${s}.log NOWAIT;
    TRUNCATE ${s}.log;
  EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
    DELETE FROM ${s}.log;
  END;
  INSERT INTO ${s}.log VALUES (new_seq, new_epoch, new_hash, new_body);
  UPDATE ${s}.snapshots SET state = 'discarded' WHERE id IS DISTINCT FROM upload;
  ${finishSnapshot(s)}
  done := FOUND OR upload IS NULL;`;
  const raiseAlarm = `
  ${lock(s)}
  INSERT INTO ${s}.alarms SELECT who, at_index, at_revision, what FROM ${s}.meta WHERE generation = in_generation
      AND (what <> '' OR EXISTS (SELECT FROM ${s}.alarms))
      AND NOT EXISTS (SELECT FROM ${s}.log WHERE seq = missed_seq AND position(missed_hash IN hash) = 1)
      AND ((missed_seq < (SELECT min(seq) FROM ${s}.log WHERE seq >= first_seq)) IS NOT TRUE
        OR substr(missed_hash, 1, ${SHORT_HASH_BYTES}) <> ${trimmedHashSql(s, "missed_seq")})
    ON CONFLICT (replica) DO UPDATE
    SET applied_index = at_index, revision = at_revision, problem = coalesce(nullif(what, ''), alarms.problem);
  done := FOUND;`;
  const addMark = `
  ${lock(s)}
  INSERT INTO ${s}.marks SELECT new_mark, who, coalesce(max(place), 0) + 1 FROM ${s}.marks
    ON CONFLICT (mark) DO UPDATE SET replica = who, place = excluded.place;
  DELETE FROM ${s}.marks
    WHERE mark IN (SELECT mark FROM ${s}.marks WHERE replica = who ORDER BY place DESC OFFSET ${MARKS_PER_REPLICA});
  DELETE FROM ${s}.marks WHERE mark IN (SELECT mark FROM ${s}.marks ORDER BY place DESC OFFSET ${MARKS_MAX});
  done := true;`;
  const identity = "old_generation bigint, old_last bigint, new_cluster numeric, new_generation bigint";
  return [
    procedure(s, "append", `${ROW}, previous_hash bytea`, append),
    procedure(s, "initialize", [identity, ROW, SNAPSHOT].join(",\n  "), initialize),
    procedure(
      s,
      "raise_alarm",
      "who text, at_index bigint, at_revision bigint, what text, in_generation bigint,\n  missed_seq bigint, missed_hash bytea",
      raiseAlarm,
    ),
    procedure(s, "add_mark", "new_mark numeric, who text", addMark),
  ];
}

function snapshotProcedures(s: string): string[] {
  const begin = `
  ${lock(s)}
  UPDATE ${s}.snapshots SET state = 'discarded' WHERE state = 'uploading' AND id <> upload;
  INSERT INTO ${s}.snapshots VALUES (upload, 'uploading') ON CONFLICT (id) DO NOTHING;
  done := true;`;
  const writeChunk = `
  ${lock(s)}
  INSERT INTO ${s}.chunks SELECT id, new_n, new_body FROM ${s}.snapshots WHERE id = upload AND state = 'uploading'
    ON CONFLICT (id, n) DO UPDATE SET body = new_body;
  done := FOUND;`;
  const finish = `
  ${lock(s)}
  ${finishSnapshot(s)}
  done := FOUND;`;
  const finished = `FROM ${s}.snapshots WHERE state = 'finished' ORDER BY seq DESC, id`;
  const trim = `
  ${lock(s)}
  UPDATE ${s}.snapshots SET state = 'discarded' WHERE id IN (SELECT id ${finished} OFFSET 2);
  DECLARE
    obsolete bigint := (SELECT min(id) FROM ${s}.snapshots WHERE state = 'discarded');
    kept bigint := (SELECT seq ${finished} OFFSET 1 LIMIT 1);
    low bigint := (SELECT first_seq FROM ${s}.meta);
    high bigint;
  BEGIN
    IF obsolete IS NOT NULL THEN
      DELETE FROM ${s}.chunks
        WHERE id = obsolete AND n < (SELECT min(n) FROM ${s}.chunks WHERE id = obsolete) + ${TRIM_CHUNKS_MAX};
      IF NOT FOUND THEN DELETE FROM ${s}.snapshots WHERE id = obsolete; END IF;
    ELSE
      SELECT max(seq) INTO high FROM (
        SELECT seq, sum(length(body)) OVER (ORDER BY seq) - length(body) AS bytes_before
        FROM ${s}.log WHERE seq >= low AND seq < kept ORDER BY seq LIMIT ${TRIM_ROWS_MAX}
      ) oldest WHERE bytes_before < ${TRIM_BYTES_MAX};
      -- A missing row would shift the later hashes, so none of them is kept then.
      INSERT INTO ${s}.trimmed SELECT low, high, hashes FROM (
        SELECT string_agg(substr(hash, 1, ${SHORT_HASH_BYTES}), '' ORDER BY seq) AS hashes FROM ${s}.log WHERE seq BETWEEN low AND high
      ) step WHERE length(hashes) = ${SHORT_HASH_BYTES} * (high - low + 1);
      DELETE FROM ${s}.trimmed WHERE to_seq <= high - ${TRIMMED_HASHES_MAX};
      DELETE FROM ${s}.log WHERE seq BETWEEN low AND high;
      IF FOUND THEN UPDATE ${s}.meta SET first_seq = high + 1; END IF;
    END IF;
  END;
  done := FOUND;`;
  return [
    procedure(s, "begin_snapshot", "upload bigint", begin),
    procedure(s, "write_chunk", "upload bigint, new_n integer, new_body bytea", writeChunk),
    procedure(s, "finish_snapshot", SNAPSHOT, finish),
    procedure(s, "trim", "", trim),
  ];
}
