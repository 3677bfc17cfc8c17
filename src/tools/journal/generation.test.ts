// Goal: a journal is read completely or reported as damaged, and a replacement never loses writes silently. Method:
// rows written by hand into the simulated database, with faults between the steps of a command.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { writeJournalFile } from "../../member/journal/directory.ts";
import { firstRow, nextRow } from "../../member/journal/row.ts";
import { uploadSnapshot } from "../../member/journal/snapshot-transfer.ts";
import { memberFiles } from "../../member/testing/snapshots.ts";
import { nodeClock } from "../../node/clock.ts";
import { nodeDigest } from "../../node/digest.ts";
import { nodeDisk } from "../../node/disk.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import type { Journal } from "../../ports/journal.ts";
import { SimDatabase } from "../../sim/journal/database.ts";
import { simJournal } from "../../sim/journal/journal.ts";
import { SeededRandom } from "../../sim/random.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { cursorOfRows } from "../../storage/bbolt/rows.ts";
import { backendBuckets } from "../../storage/etcdfile/backend-writer.ts";
import { database, put as putRow, TABLES } from "../../storage/etcdfile/testing/database.ts";
import { EntryType } from "../../storage/log/contract.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { runLine } from "../backup/testing/command-line.ts";
import { type Content, readHead, withContent } from "./content.ts";
import { hasData } from "./generation.ts";
import { ROOT } from "./main.ts";
import { type Copy, judge, recoverFromDirectory, recoverFromJournal } from "./recover.ts";
import { exportFile, importFile } from "./snapshot-files.ts";
import { chunksOf, DIGEST_BYTES, readState, writeState } from "./state.ts";
import { printStatus } from "./status.ts";

const root = temporaryDirectory();
const accepted = (savePath: string) => ({ acceptLoss: true, savePath });
// The timers of nodeClock do not keep the process alive.
let alive: NodeJS.Timeout;
beforeEach(() => {
  alive = setInterval(() => {}, 1000);
});
afterEach(() => clearInterval(alive));
const task = { signal: new AbortController().signal, progress() {}, print() {} };
const hasher = nodeDigest();
const identity = { clusterId: 7n, generation: 5 };
const newPath = (): string => join(temporaryDirectory(), "db");

/** Writes one row per letter, with that letter as the key. */
async function put(journal: Journal, letters: string): Promise<void> {
  for (const letter of Buffer.from(letters)) {
    const last = (await readHead(journal))!.newest!;
    // An InternalRaftRequest with a header and a put.
    const entries = [
      { type: EntryType.Normal, data: Uint8Array.of(0x22, 3, 0x0a, 1, letter, 0xa2, 6, 2, 8, 1) },
    ];
    const content = {
      epoch: 1,
      writer: memberId(1n),
      mark: 1n,
      acknowledged: last.seq,
      successor: memberId(0n),
    };
    await journal.append(nextRow(last, { ...content, entries }, hasher), last.hash);
  }
}

async function journalWith(letters: string): Promise<Journal> {
  const clocks = { trueClock: nodeClock(), processClock: nodeClock(), timeoutMillis: 600_000 };
  const journal = simJournal({ database: new SimDatabase(new SeededRandom(1)), replica: "tool", ...clocks });
  await journal.initialize({ identity, row: firstRow(5, 0, 0, hasher), snapshot: undefined }, undefined);
  await put(journal, letters);
  return journal;
}

function read<T>(journal: Journal, use: (content: Content) => T | Promise<T>): Promise<T> {
  return withContent(journal, task, async (content) => await use(content!));
}

function saveSnapshot(journal: Journal, id: number): Promise<boolean> {
  return read(journal, async ({ head, state }) => {
    async function* chunks() {
      yield* chunksOf(state!.source, state!.source.size - DIGEST_BYTES);
    }
    const { snapshots } = journal;
    return await snapshots.finish(await uploadSnapshot(snapshots, { id, ...head.newest! }, chunks(), hasher));
  });
}

function withoutChunks(journal: Journal, isLost: (id: number) => boolean): Journal {
  const readChunk = async (id: number, n: number) =>
    isLost(id) ? undefined : await journal.snapshots.readChunk(id, n);
  return { ...journal, snapshots: { ...journal.snapshots, readChunk } };
}

test("a trimmed journal is read from its newest complete snapshot, up to its unconfirmed last row", async () => {
  const journal = await journalWith("ab");
  for (const id of [1, 2]) {
    await saveSnapshot(journal, id);
    await put(journal, "cd");
  }
  while (await journal.snapshots.trim());
  const figures = ({ state, damage, isTailUnvouched }: Content) => [
    state?.revision,
    state?.hashKv,
    damage,
    isTailUnvouched,
  ];
  const expected = [
    7,
    await read(await journalWith("abcdcd"), ({ state }) => state!.hashKv),
    undefined,
    true,
  ];
  assert.deepEqual(await read(journal, figures), expected);
  assert.deepEqual(
    await read(
      withoutChunks(journal, (id) => id === 2),
      figures,
    ),
    expected,
  );
  await assert.rejects(
    exportFile(
      withoutChunks(journal, () => true),
      { path: newPath(), acceptLoss: true },
      task,
    ),
    /no complete snapshot/,
  );
});

test("a write or an alarm during a replacement stops it", async () => {
  const alarm = { replica: "late", index: 9, revision: 9, problem: "a row is gone" };
  for (const disturb of [
    (one: Journal) => put(one, "z"),
    (one: Journal) => one.raiseAlarm(alarm, identity.generation),
  ]) {
    const journal = await journalWith("a");
    const begin = (id: number) => disturb(journal).then(() => journal.snapshots.begin(id));
    const disturbed = { ...journal, snapshots: { ...journal.snapshots, begin } };
    await assert.rejects(recoverFromJournal(disturbed, accepted(newPath()), task), /modified concurrently/);
    assert.deepEqual((await readHead(journal))?.identity, identity);
  }
});

test("content that cannot be saved is not replaced, and a lost replacement is reported as a failure", async () => {
  const journal = await journalWith("a");
  await assert.rejects(recoverFromJournal(journal, accepted(join(root, "absent/db")), task), /no such file/);
  assert.deepEqual((await readHead(journal))?.identity, identity);
  const forgetful = { ...journal, initialize: async () => true };
  await assert.rejects(
    recoverFromJournal(forgetful, accepted(newPath()), task),
    /does not contain what was written/,
  );
});

test("a recovery says what would be lost before it names --accept-loss", async () => {
  const journal = await journalWith("abcdefg");
  await assert.rejects(
    recoverFromJournal(journal, { acceptLoss: false, savePath: newPath() }, task),
    /writes after revision 8 would be lost.* --accept-loss/,
  );
  assert.deepEqual((await readHead(journal))?.identity, identity);
  const lines: string[] = [];
  const recording = { ...task, print: (line: string) => void lines.push(line.trim()) };
  await read(await journalWith("ab"), async ({ state }) => {
    const copy = { state: state!, origin: identity, memberId: 1n };
    await assert.rejects(
      read(journal, (old) => judge(copy, old, false, recording)),
      /loses revisions 4 to 8.* --accept-loss/,
    );
  });
  assert.match(lines.join(" "), /^Lost: .* "c" "d" "e" "f" "g"$/);
});

test("a directory keeps its revision only if it continues the journal and all replicas have reported", async () => {
  await read(await journalWith("abc"), async ({ state }) => {
    const copy = { state: state!, origin: identity, memberId: 1n };
    const verdict = async (letters: string, change: Partial<Copy> = {}, acceptLoss = false) =>
      (await read(await journalWith(letters), (old) =>
        judge({ ...copy, ...change }, old, acceptLoss, task),
      )) ?? "kept";
    for (const letters of ["", "ab", "abc"]) assert.equal(await verdict(letters), "kept");
    for (const letters of ["x", "xb", "abx"]) {
      await assert.rejects(verdict(letters), /contain different writes: .* add --accept-loss/);
      assert.match(await verdict(letters, {}, true), /contain different writes/);
    }
    await assert.rejects(verdict("abcd"), /not the newest copy: the journal has entry 4/);
    assert.match(await verdict("abcd", {}, true), /has entry 4/);
    assert.match(await verdict("ab", { origin: { ...identity, generation: 6 } }), /older generation/);
    assert.match(await verdict("ab", { state: { ...copy.state, compacted: 4 } }), /too little history/);
    const compaction = { ...copy.state.tables, scheduledCompactRevision: 4, finishedCompactRevision: 4 };
    await ScratchFile.with(async (out) => {
      const buckets = backendBuckets(compaction, () => cursorOfRows(copy.state.currentRows()));
      const compacted = { state: await writeState(buckets, out, task) };
      assert.match(await verdict("ab", compacted), /too little history/);
      await assert.rejects(verdict("xb", compacted), /contain different writes: .*"x".* add --accept-loss/);
    });
    const members = [{ id: memberId(2n), name: "two", peerUrls: [], clientUrls: [], isLearner: false }];
    const tables = { ...copy.state.tables, members };
    assert.match(await verdict("ab", { state: { ...copy.state, tables } }), /two has not reported/);
  });
});

const UNCOMPACTED = { ...TABLES, scheduledCompactRevision: undefined, finishedCompactRevision: undefined };
const savedAt = (path: string) => readState(bytesSource(readFileSync(path)), task);

test("an import keeps the revision in an empty journal, and replaces data only if asked, above every known revision", async (t) => {
  t.mock.method(Date, "now", () => 1);
  const [journal, path, savePath] = [await journalWith(""), newPath(), newPath()];
  const bytes = database(UNCOMPACTED, [putRow(2, "a", ""), putRow(3, "b", "")]);
  writeFileSync(path, Buffer.concat([bytes, createHash("sha256").digest()]));
  const load = (more = {}) => importFile(journal, { path, savePath, skipHashCheck: true, ...more }, task);
  await assert.rejects(load({ skipHashCheck: false }), /no valid checksum/);
  await load();
  await assert.rejects(load(), /the journal has data/);
  await journal.raiseAlarm({ replica: "r", index: 90, revision: 9e13, problem: "lost" }, 6);
  await assert.rejects(exportFile(journal, { path: newPath() }, task), /it has an alarm/);
  await load({ replace: true });
  const old = await savedAt(savePath);
  assert.deepEqual([old.revision, old.compacted, old.keys], [3, -1, 2]);
  await read(journal, ({ head, state }) => {
    const { revision, compacted, digest, tables } = state!;
    assert.deepEqual([head.identity, head.alarms], [{ clusterId: 7n, generation: 7 }, []]);
    assert.deepEqual([revision > 9e13, compacted, digest], [true, revision, old.digest]);
    assert.deepEqual(
      [tables.members, tables.alarms, tables.users.length, tables.leases.length],
      [[], [], 1, 2],
    );
    assert.deepEqual([head.newest!.index, head.newest!.epoch], [TABLES.consistentIndex, TABLES.term]);
  });
  await assert.rejects(exportFile(journal, { path }, task), /exists/);
});

test("a recovery continues before a damaged row at a raised revision, and saves the rows after it", async () => {
  const [journal, savePath] = [await journalWith("abc"), newPath()];
  const withGap: Journal["read"] = (...range) =>
    journal.read(...range).then((page) => ({ ...page!, rows: page!.rows.filter(({ seq }) => seq !== 2) }));
  const damaged = { ...journal, read: withGap };
  await assert.rejects(exportFile(damaged, { path: savePath }, task), /row 2 is missing.* at revision 2,/);
  await recoverFromJournal(damaged, accepted(savePath), task);
  assert.equal((await savedAt(savePath)).revision, 2);
  assert.deepEqual(readFileSync(`${savePath}.jsonl`, "utf8").match(/(?<=^\{"seq":)\d/gm), ["0", "1", "3"]);
  await read(journal, ({ state }) => assert.deepEqual([state!.keys, state!.compacted > 4], [1, true]));
});

test("keys, leases, users and roles each count as data, and each changes the digest of a state", async () => {
  const empty = { ...UNCOMPACTED, leases: [], users: [], roles: [], authEnabled: false };
  const { leases, users, roles } = TABLES;
  const stateOf = (more = {}, ...rows: ReturnType<typeof putRow>[]) =>
    readState(bytesSource(database({ ...empty, ...more }, rows)), task);
  const content = { head: { alarms: [] }, state: await stateOf(), damage: undefined } as unknown as Content;
  assert.equal(hasData(content), false);
  for (const more of [{ damage: "" }, { head: { alarms: [{}] } }])
    assert.ok(hasData({ ...content, ...more } as Content));
  for (const state of await Promise.all([
    stateOf({}, putRow(2, "k", "")),
    ...[{ leases }, { users }, { roles }].map((more) => stateOf(more)),
  ]))
    assert.ok(hasData({ ...content, state }) && state.digest !== content.state!.digest);
});

test("an alarm fails the status, and a replica that has reported more makes a directory not the newest", async () => {
  const journal = { ...(await journalWith("a")), standbys: async () => ({ names: "", connected: 0 }) };
  await printStatus(journal as never, false, task);
  for (const [replica, index] of Object.entries({ first: 1, newest: 3, last: 2 }))
    await journal.raiseAlarm({ replica, index, revision: 2, problem: "lost" }, identity.generation);
  await assert.rejects(printStatus(journal as never, true, task), /so far newest\n/);
  await read(journal, async (old) => {
    const copy = { state: old.state!, origin: identity, memberId: 1n };
    const verdict = (index: number, revision: number, origin = identity) => {
      const head = { ...old.head, alarms: [{ replica: "r", index, revision, problem: "" }] };
      return judge({ ...copy, origin }, { ...old, head }, true, task);
    };
    assert.equal(await verdict(1, 2), undefined);
    for (const newer of [await verdict(2, 2), await verdict(1, 3)]) assert.match(newer!, /^replica r has/);
    assert.match((await verdict(1, 2, { ...identity, generation: 4 }))!, /later generation/);
    await assert.rejects(verdict(1, 2, { ...identity, clusterId: 8n }), /belongs to cluster 8/);
    assert.match((await judge(copy, undefined, false, task))!, /database is empty/);
  });
});

test("a directory is used only if it is a sound replica's, and replaces other writes only with --accept-loss", async () => {
  const [journal, dataDirectory, savePath] = [await journalWith("x"), temporaryDirectory(), newPath()];
  const recover = (acceptLoss: boolean) =>
    recoverFromDirectory(journal, { dataDirectory, walDirectory: "", acceptLoss, savePath }, task);
  writeFiles(dataDirectory, await memberFiles());
  await assert.rejects(recover(true), /not the directory of a replica/);
  await writeJournalFile(nodeDisk(), dataDirectory, { ...identity, isDamaged: true });
  await assert.rejects(recover(true), /as damaged/);
  await writeJournalFile(nodeDisk(), dataDirectory, { ...identity, isDamaged: false });
  await assert.rejects(recover(false), /contain different writes/);
  await recover(true);
  assert.equal((await savedAt(savePath)).keys, 1);
  await read(journal, ({ state }) => assert.deepEqual([state!.keys, state!.compacted > 4], [3, true]));
});

test("a flag wins over its variable, and an unsafe command line is refused before the database is used", async (t) => {
  process.env["ETCD_JOURNAL_SCHEMA"] = "from_variable";
  t.after(() => delete process.env["ETCD_JOURNAL_SCHEMA"]);
  const url = "--journal-url=postgres://me@127.0.0.1:1/db";
  for (const [line, expected] of [
    ["schema", /^0 .*from_variable/s],
    ["schema --journal-schema=from_flag", /^0 .*from_flag/s],
    ["status --journal-url=", /is required/],
    [`recover ${url} --journal-durability=none`, /must be one of/],
    [`recover ${url} --data-dir= --accept-loss`, /must not be an empty string/],
    [`recover ${url} --save-to=${root}`, /exists/],
    [`recover ${url} --data-dir=${root}`, /not the directory of a replica/],
  ] as const)
    assert.match(await runLine(ROOT, `journal ${line}`), expected);
});
