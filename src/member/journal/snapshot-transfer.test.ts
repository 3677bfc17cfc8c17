// Goal: no snapshot is published or loaded unless it has exactly the chunks that were written. Method: a store in memory
// changes the chunks in each possible way.
import assert from "node:assert/strict";
import { test } from "node:test";
import { BadSnapshotError, downloadSnapshot, type UploadStore, uploadSnapshot } from "./snapshot-transfer.ts";
import { FIRST_ROW, hasher } from "./testing/rows.ts";

const NAME = { id: 9, seq: 4, hash: FIRST_ROW.hash };

async function* body(): AsyncGenerator<Uint8Array> {
  const reused = new Uint8Array(2);
  for (let n = 0; n < 3; n++) yield reused.fill(n);
}

function newStore(read: (chunks: Uint8Array[], n: number) => Uint8Array | undefined): UploadStore {
  const uploads = new Map<number, Uint8Array[]>();
  return {
    begin: async (id) => void uploads.set(id, []),
    writeChunk: async (id, n, chunk) => {
      uploads.get(id)![n] = chunk.slice();
    },
    readChunk: async (id, n) => read(uploads.get(id)!, n),
  };
}

test("a snapshot is read as it was written", async () => {
  const store = newStore((chunks, n) => chunks[n]);
  const snapshot = await uploadSnapshot(store, NAME, body(), hasher);
  assert.deepEqual(snapshot, { ...NAME, chunks: 3, bytes: 6, checksum: snapshot.checksum });
  const read: number[] = [];
  for await (const chunk of downloadSnapshot(store, snapshot, hasher)) read.push(...chunk);
  assert.deepEqual(read, [0, 0, 1, 1, 2, 2]);
});

test("an upload fails if any chunk reads back missing, changed, short or in another place", async () => {
  for (let bad = 0; bad < 3; bad++) {
    const next = (bad + 1) % 3;
    const stores = [undefined, Uint8Array.of(bad, 7), Uint8Array.of(bad)].map((wrong) =>
      newStore((chunks, n) => (n === bad ? wrong : chunks[n])),
    );
    stores.push(newStore((chunks, n) => chunks[n === bad ? next : n === next ? bad : n]));
    for (const store of stores)
      await assert.rejects(uploadSnapshot(store, NAME, body(), hasher), BadSnapshotError);
  }
});
