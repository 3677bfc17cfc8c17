// Goal: a directory of etcd that has lost committed entries never counts as intact, and a salvage takes only data that it
// understands. Method: a small directory, with zeros in place of a record of its WAL, or with another database.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../../../base/bytes.ts";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { database, ID, TABLES } from "../../../../storage/etcdfile/testing/database.ts";
import { WalEncoder } from "../../../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../../../storage/etcdfile/wal-reader.ts";
import type { DirectoryFacts } from "../facts.ts";
import type { Reading } from "../replay.ts";
import { salvageEtcd } from "./current-keys.ts";
import { readSoundEtcd } from "./hidden-damage.ts";

const UNCOMPACTED = { ...TABLES, scheduledCompactRevision: undefined, finishedCompactRevision: undefined };

/** The database ends at entry 77, and the WAL at entry 81, but with zeros in place of entry 79. */
function directory(commit: number, tables: Partial<BackendTables> = {}): [string, Reading] {
  const wal = new WalEncoder({ nodeId: ID, clusterId: 9n });
  for (const index of [0, 77]) wal.snapshot({ index, term: index && 2, confState: undefined });
  wal.hardState({ term: 2, vote: ID, commit: 77 });
  const [start, end] = [78, 79, 80, 81].map((index) => {
    // A hole looks like the end only if it reaches the end of its sector.
    wal.entry({ index, term: 2, type: 0, data: index === 79 ? new Uint8Array(1024) : EMPTY });
    return wal.bytes().length;
  });
  wal.hardState({ term: 2, vote: ID, commit });
  const dataDirectory = temporaryDirectory({
    "member/snap/db": database({ ...UNCOMPACTED, ...tables }),
    [`member/wal/${walName(0, 0)}`]: wal.bytes().fill(0, start, end),
  });
  const modelFacts = () => ({ use: { state: "free" } }) as DirectoryFacts;
  return [
    `${dataDirectory}/member/wal`,
    { dataDirectory, walDirectory: "", learnersMax: 1, note: () => {}, modelFacts },
  ];
}

test("a hole in the WAL is taken for its end only if no committed entry follows", async () => {
  assert.equal(await readSoundEtcd(...directory(78)), "whole");
  await assert.rejects(readSoundEtcd(...directory(79)), /has a hole after entry 78/);
});

test("a salvage refuses a database of a newer etcd", async () => {
  const salvage = (storageVersion: string) =>
    salvageEtcd(...directory(78, { storageVersion }), async () => {});
  await salvage("3.7.0");
  await assert.rejects(salvage("3.8.0"), { kind: "newer-version" });
});
