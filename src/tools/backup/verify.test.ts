// Goal: no loss or change of an object goes unnoticed, and none leads to a restore of wrong data. Method: every object
// of a generated store in memory is damaged in turn, and every byte of a packed object is changed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { generateIdentity } from "age-encryption";
import { SeededRandom } from "../../sim/random.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { Catalog } from "./catalog.ts";
import { BackupError, DamageError, KeyError } from "./errors.ts";
import { parseKey } from "./format/key.ts";
import { pack, unpack } from "./format/packing.ts";
import { decodeRecord } from "./format/records.ts";
import { findPoint } from "./point.ts";
import { Repository } from "./repository.ts";
import { statusOf } from "./status.ts";
import { GeneratedStore, NEWEST } from "./testing/generated-store.ts";
import { MemoryStore, WORK } from "./testing/memory-store.ts";
import { assertRestores } from "./testing/model.ts";
import { verify } from "./verify.ts";

/** Two timelines, and a test restore of the last revision. */
async function provenStore(seed: number): Promise<GeneratedStore> {
  const generated = new GeneratedStore(new SeededRandom(seed));
  await generated.addTimeline();
  for (const revisions of [2, 1]) await generated.addDelta(revisions);
  await generated.addFullSnapshot();
  await generated.addTimeline();
  for (const revisions of [1, 2, 1]) await generated.addDelta(revisions);
  await generated.store.repository.writeRecord("proofs", {
    ...{
      number: 1,
      time: 1,
      timeline: 2,
      revision: generated.history.revision,
      base: 3,
      hashKv: 0,
      failure: "",
    },
  });
  return generated;
}

test("the loss or damage of any object is reported, and a restore either fails or is exact", async () => {
  const generated = await provenStore(1);
  assert.deepEqual((await verify(generated.store.repository, WORK)).problems, []);
  assert.deepEqual((await statusOf(await generated.catalog())).alarms, []);
  for (const [name, object] of generated.store.objects) {
    const isSnapshot = name.startsWith("snapshots");
    const damages = [
      Buffer.alloc(0),
      ...(name.startsWith("proofs") ? [] : [undefined]),
      // The checksums of the other objects are part of their packing.
      ...(isSnapshot
        ? [Buffer.from(object).fill(1, object.length - 1), Buffer.concat([object, object])]
        : []),
    ];
    for (const damaged of damages) {
      const store = new MemoryStore(generated.store.objects);
      if (damaged === undefined) store.objects.delete(name);
      else store.objects.set(name, damaged);
      const { catalog, problems } = await verify(store.repository, WORK);
      assert.ok(
        problems.some((problem) => problem.includes(name)),
        `${name}: ${problems}`,
      );
      if (!/^(log\/000002|snapshots\/000003)/.test(name)) continue;
      const restore = async () =>
        assertRestores(catalog, await findPoint(catalog, NEWEST), generated.history);
      await assert.rejects(restore, DamageError);
      if (damaged?.length !== object.length) assert.notDeepEqual((await statusOf(catalog)).alarms, [], name);
    }
  }
});

test("a delta of another history breaks the chain, although its name and revisions fit", async () => {
  const { store } = await provenStore(1);
  for (const name of store.names("log/000001")) {
    const changed = new MemoryStore(store.objects);
    changed.objects.set(name, Buffer.from(`${store.objects.get(name)}`.replace('"previous":"', "$&other")));
    const { problems } = await verify(changed.repository, WORK);
    assert.deepEqual(problems, [`${name} does not follow the previous delta`]);
  }
});

test("a delta that the listing misses is still read, and its timeline's number is not reused", async () => {
  const generated = await provenStore(1);
  const { store } = generated;
  const listed = await store.list();
  const hidden = [store.names("log/000002")[1], "timelines/000002"];
  store.list = async () => listed.filter(({ name }) => !hidden.includes(name));
  const catalog = await generated.catalog();
  await assertRestores(catalog, await findPoint(catalog, NEWEST), generated.history);
  assert.equal(catalog.nextNumber("timelines"), 3);
});

test("a write can be repeated, but never replaces what another process has written", async () => {
  const { repository } = new MemoryStore();
  for (let attempt = 0; attempt < 2; attempt++)
    await repository.writeRecord("releases", { number: 1, time: 1 });
  await assert.rejects(repository.writeRecord("releases", { number: 1, time: 2 }), /another process/);
  assert.deepEqual(await repository.readRecord("releases", 1), { number: 1, time: 1 });
});

test("a record is invalid under another number, without one of its fields, or if it names another file", async () => {
  const [record] = (await provenStore(1)).fullSnapshots;
  const decode = (number: number, changes: object) =>
    decodeRecord("bases", number, JSON.stringify({ ...record, ...changes }));
  assert.deepEqual(decode(1, {}), record);
  assert.equal(decode(2, {}), undefined);
  assert.equal(decode(1, { snapshot: `../${record!.snapshot}` }), undefined);
  for (const field of Object.keys(record!).filter((name) => !["authState", "watchId"].includes(name)))
    assert.equal(decode(1, { [field]: undefined }), undefined, field);
});

test("a packed object is rejected after any change of a byte, its length or its name", async () => {
  const content = Buffer.from("content");
  const object = Buffer.from(await pack("name", content, undefined));
  assert.deepEqual(await unpack("name", object, undefined), content);
  await assert.rejects(unpack("other", object, undefined), DamageError);
  for (const [at, byte] of object.entries())
    for (const changed of [Buffer.from(object).fill(byte ^ 1, at, at + 1), object.subarray(0, at)])
      await assert.rejects(unpack("name", changed, undefined), DamageError, `byte ${at}`);
});

test("an encrypted store is read only with its key, also after a rotation, and accepts no plain object", async () => {
  const [first, second] = [await generateIdentity(), await generateIdentity()];
  const store = new MemoryStore();
  const withKey = async (text: string) => new Repository(store, await parseKey("key", text));
  const [own, rotated, other] = [
    await withKey(first),
    await withKey(`${second}\n${first}`),
    await withKey(second),
  ];
  const plain = new Repository(store, undefined);
  const file = Buffer.from(new SeededRandom(1).bytes(1000));
  const [template] = (await provenStore(1)).fullSnapshots;
  const written = await own.writeSnapshot(1, bytesSource(file), WORK);
  const full = await own.writeRecord("bases", { ...template!, ...written });
  const chunks: Uint8Array[] = [];
  await rotated.readSnapshot(full, (bytes) => chunks.push(bytes), WORK);
  assert.deepEqual(Buffer.concat(chunks), file);
  for (const object of store.objects.values()) assert.match(`${object}`, /^age-encryption/);
  await assert.rejects(Catalog.load(other), /cannot decrypt/);
  await assert.rejects(Catalog.load(plain), /the backup is encrypted/);
  await rotated.writeRecord("releases", { number: 1, time: 1 });
  await assert.rejects(own.readRecord("releases", 1), KeyError);
  await plain.writeRecord("releases", { number: 2, time: 1 });
  await assert.rejects(own.readRecord("releases", 2), BackupError);
});
