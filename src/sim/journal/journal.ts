// The Journal port on the simulated database, for one process. It counts the hazards that its callers encounter, so
// that a run can show that its faults had an effect.
import { isSameRow } from "../../member/journal/row.ts";
import type { Journal, JournalPage, SnapshotStore } from "../../ports/journal.ts";
import { Connection, type Link } from "./connection.ts";
import type { DatabaseServer, SimDatabase } from "./database.ts";
import {
  addMark,
  append,
  finish,
  initialize,
  lastSeq,
  raiseAlarm,
  rowAt,
  type Tables,
  trim,
  trimmedHashAt,
  writeChunk,
} from "./tables.ts";

export function simJournal(link: Link): Journal {
  const { database } = link;
  const log = new Connection(link);
  const bulk = new Connection(link);
  return {
    prepare: () => query(log, () => {}),
    initialize: (content, expected) => change(log, (tables) => initialize(tables, content, expected)),
    append: (row, previousHash) =>
      log.run(({ tables }) => {
        const next = append(tables, row, previousHash);
        if (next !== tables) return [next, "committed"];
        database.count(isSameRow(row, rowAt(tables, row.seq)) ? "inserts repeated" : "appends fenced");
        return [tables, "refused"];
      }),
    read: (seq, rowsMax) => query(log, (server) => readPage(database, server, seq, rowsMax)),
    raiseAlarm: (alarm, generation, missed) =>
      change(log, (tables) => raiseAlarm(tables, alarm, generation, missed)),
    addMark: async (mark, replica) => void (await change(log, (tables) => addMark(tables, mark, replica))),
    reconnect: () => {
      log.disconnect();
      bulk.disconnect();
    },
    snapshots: snapshotStore(database, bulk),
    close: async () => {
      log.close();
      bulk.close();
    },
  };
}

function readPage(
  database: SimDatabase,
  { tables, durable }: DatabaseServer,
  seq: number,
  rowsMax: number,
): JournalPage | undefined {
  const { identity, alarms } = tables;
  if (identity === undefined) return undefined;
  // The Journal port may return fewer rows than requested, so this sometimes does.
  const limit = database.random.once(4) ? Math.min(rowsMax, 2) : rowsMax;
  const rows = tables.rows.filter((row) => row.seq >= seq).slice(0, limit);
  const first = tables.rows[0]?.seq ?? -1;
  if (seq > 0 && seq < first) database.count("readers behind the trim");
  if (rows.some((row) => row.seq > lastSeq(durable))) database.count("unconfirmed rows read");
  return {
    identity,
    first,
    last: lastSeq(tables),
    rows,
    trimmedHash: trimmedHashAt(tables, seq),
    alarms,
    marks: tables.marks.map(({ mark }) => mark),
  };
}

function snapshotStore(database: SimDatabase, connection: Connection): SnapshotStore {
  const counted = async (name: string, changed: Promise<boolean>): Promise<boolean> => {
    if (await changed) database.count(name);
    return changed;
  };
  return {
    list: () => query(connection, ({ tables }) => tables.snapshots),
    begin: async (upload) => void (await change(connection, (tables) => ({ ...tables, upload }))),
    writeChunk: async (id, n, body) => {
      const copy = new Uint8Array(body);
      await change(connection, (tables) => writeChunk(tables, id, n, copy));
    },
    readChunk: (id, n) =>
      query(connection, ({ tables }) => {
        const chunk = tables.chunks.find((each) => each.id === id && each.n === n);
        if (chunk === undefined) database.count("chunks missed");
        else if (n === 0 && id !== tables.upload) database.count("snapshots downloaded");
        return chunk?.body;
      }),
    finish: (snapshot) =>
      counted(
        "snapshots uploaded",
        change(connection, (tables) => finish(tables, snapshot)),
      ),
    trim: () => counted("trims", change(connection, trim)),
    usage: () =>
      query(connection, ({ tables }) => ({
        logBytes: bytesOf(tables.rows),
        snapshotBytes: bytesOf(tables.chunks),
      })),
  };
}

function query<T>(connection: Connection, select: (server: DatabaseServer) => T): Promise<T> {
  return connection.run((server) => [server.tables, select(server)]);
}

/** Returns false if the statement changed nothing. */
function change(connection: Connection, statement: (tables: Tables) => Tables): Promise<boolean> {
  return connection.run(({ tables }) => {
    const next = statement(tables);
    return [next, next !== tables];
  });
}

function bytesOf(rows: readonly { readonly body: Uint8Array }[]): number {
  return rows.reduce((sum, { body }) => sum + body.length, 0);
}
