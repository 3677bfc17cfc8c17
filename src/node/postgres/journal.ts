// Implements the journal interface with the tables and procedures of schema.ts. Each read is one statement, so it is
// consistent at any isolation level.
import type {
  Journal,
  JournalPage,
  JournalRow,
  JournalSnapshot,
  SnapshotStore,
} from "../../ports/journal.ts";
import type { Columns, Value } from "./connection.ts";
import type { Database, Query } from "./database.ts";
import { isMissingTable } from "./failure.ts";
import { requireFormat } from "./installation.ts";
import { type Procedure, trimmedHashSql } from "./schema.ts";
import type { Session } from "./session.ts";
import { STANDBYS } from "./standby-proof.ts";

/** A page of results ends with the row that brings its total size to this limit. */
const PAGE_BYTES = 4 << 20;

/** `names` is synchronous_standby_names. `connected` counts the physical standbys, synchronous or not. */
export type Standbys = { readonly names: string; readonly connected: number };
export type PostgresJournal = Journal & { standbys(): Promise<Standbys> };

export function postgresJournal(database: Database, main: Session, side: Session): PostgresJournal {
  const { read, write } = callsOn(main, database);
  return {
    prepare: () => main.run((connection) => database.install(connection)),
    initialize: ({ identity, row, snapshot }, expected) =>
      write("initialize", [
        expected?.generation,
        expected?.last ?? -1,
        identity.clusterId,
        identity.generation,
        ...rowValues(row),
        ...snapshotValues(snapshot),
      ]),
    append: async (row, previousHash) =>
      (await write("append", [...rowValues(row), previousHash])) ? "committed" : "refused",
    read: async (seq, rowsMax) => pageOf(await read((s) => inBinary(pageQuery(s, seq, rowsMax)))),
    raiseAlarm({ replica, index, revision, problem }, generation, missed) {
      return write("raise_alarm", [replica, index, revision, problem, generation, missed?.seq, missed?.hash]);
    },
    async addMark(mark, replica) {
      await write("add_mark", [mark, replica]);
    },
    async standbys() {
      const [row] = await read(
        () => `SELECT current_setting('synchronous_standby_names'), count(*) FROM ${STANDBYS}`,
      );
      return { names: row![0]!, connected: Number(row![1]) };
    },
    reconnect() {
      main.reconnect();
      side.reconnect();
    },
    snapshots: snapshotStore(side, database),
    async close() {
      await Promise.all([main.close(), side.close()]);
    },
  };
}

function snapshotStore(session: Session, database: Database): SnapshotStore {
  const { read, write } = callsOn(session, database);
  return {
    async list() {
      const rows = await read(
        (s) => `SELECT id, seq, encode(hash, 'hex'), chunks, bytes, encode(checksum, 'hex')
          FROM ${s}.snapshots WHERE state = 'finished' ORDER BY seq DESC, id`,
      );
      return rows.map(([id, seq, hash, chunks, bytes, checksum]) => ({
        id: Number(id),
        seq: Number(seq),
        hash: bytesOf(hash),
        chunks: Number(chunks),
        bytes: Number(bytes),
        checksum: bytesOf(checksum),
      }));
    },
    async begin(id) {
      await write("begin_snapshot", [id]);
    },
    async writeChunk(id, n, body) {
      await write("write_chunk", [id, n, body]);
    },
    async readChunk(id, n) {
      const [row] = await read((s) => inBinary(`SELECT body FROM ${s}.chunks WHERE id = ${id} AND n = ${n}`));
      return row && bytesOf(row[0], "latin1");
    },
    finish: (snapshot) => write("finish_snapshot", snapshotValues(snapshot)),
    trim: () => write("trim", []),
    async usage() {
      const [sizes] = await read(
        (s) => `SELECT pg_total_relation_size('${s}.log'), pg_total_relation_size('${s}.chunks')`,
      );
      return { logBytes: Number(sizes?.[0] ?? 0), snapshotBytes: Number(sizes?.[1] ?? 0) };
    },
  };
}

function callsOn(session: Session, database: Database) {
  return {
    /** A missing table reads as an empty one. */
    read: (query: Query): Promise<Columns[]> =>
      session
        .run((connection) => database.read(connection, query))
        .catch((error: unknown) => (isMissingTable(error) ? [] : Promise.reject(error))),
    write: (name: Procedure, values: readonly Value[]): Promise<boolean> =>
      session.run((connection) => database.write(connection, name, values)),
  };
}

/**
 * `pg` decodes every ordinary result as text, in which bytes take twice the bandwidth. COPY accepts no parameters, so
 * only numbers may be written into `query`.
 */
function inBinary(query: string): string {
  return `COPY (${query}) TO STDOUT (FORMAT binary)`;
}

/**
 * Builds the query for a page of log rows, plus one metadata row that has no hash. SQL's `length` gets a body's size
 * without fetching the body.
 */
function pageQuery(s: string, seq: number, rowsMax: number): string {
  const from = `(${seq})::bigint`;
  const marks = `ARRAY(SELECT mark::text FROM ${s}.marks)`;
  const trimmedHash = `encode(${trimmedHashSql(s, from)}, 'hex')`;
  const untrimmed = `FROM ${s}.log WHERE seq >= (SELECT low FROM meta)`;
  return `WITH meta AS (SELECT *, first_seq AS low FROM ${s}.meta WHERE generation IS NOT NULL LIMIT 1)
    SELECT (SELECT min(seq)::text ${untrimmed}), (SELECT max(seq)::text ${untrimmed}), NULL,
      convert_to(json_build_array(format::text, cluster_id::text, generation, ARRAY(
        SELECT json_build_object('replica', replica, 'index', applied_index, 'revision', revision, 'problem', problem)
        FROM ${s}.alarms ORDER BY replica), ${marks}, ${trimmedHash})::text, 'UTF8')
    FROM meta
    UNION ALL SELECT seq::text, epoch::text, encode(hash, 'hex'), body FROM (
      SELECT *, row_number() OVER w AS place, sum(length(body)) OVER w - length(body) AS bytes_before
      FROM ${s}.log WHERE seq >= greatest(${from}, (SELECT low FROM meta))
      WINDOW w AS (ORDER BY seq ROWS UNBOUNDED PRECEDING) ORDER BY seq LIMIT ${rowsMax}
    ) page WHERE place <= 2 OR bytes_before < ${PAGE_BYTES}`;
}

function pageOf(result: readonly Columns[]): JournalPage | undefined {
  const head = result.find(([, , hash]) => hash === null);
  if (head === undefined) return undefined;
  const [format, clusterId, generation, alarms, marks, trimmedHash] = JSON.parse(
    Buffer.from(head[3]!, "latin1").toString(),
  );
  requireFormat(format);
  const rows = result
    .filter((columns) => columns !== head)
    .map(([seq, epoch, hash, body]) => ({
      seq: Number(seq),
      epoch: Number(epoch),
      hash: bytesOf(hash),
      body: bytesOf(body, "latin1"),
    }))
    .sort((a, b) => a.seq - b.seq);
  const identity = { clusterId: BigInt(clusterId ?? 0), generation };
  return {
    identity,
    first: Number(head[0] ?? -1),
    last: Number(head[1] ?? -1),
    rows,
    trimmedHash: trimmedHash === null ? undefined : bytesOf(trimmedHash),
    alarms,
    marks: marks.map(BigInt),
  };
}

function rowValues({ seq, epoch, hash, body }: JournalRow): Value[] {
  return [seq, epoch, hash, body];
}

function snapshotValues({ id, seq, hash, chunks, bytes, checksum }: Partial<JournalSnapshot> = {}): Value[] {
  return [id, seq, hash, chunks, bytes, checksum];
}

/** Returns a plain Uint8Array, because a Buffer's `slice` does not copy. */
function bytesOf(text: string | null | undefined, encoding: "hex" | "latin1" = "hex"): Uint8Array {
  const { buffer, byteOffset, length } = Buffer.from(text ?? "", encoding);
  return new Uint8Array(buffer, byteOffset, length);
}
