// Goal: keys are selected and ordered as Kubernetes needs, and none is skipped at the limit of a page or a transaction.
// Method: the functions alone, with scripted clients.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { createKeyValue } from "../../wire/generated/mvccpb.ts";
import { WORK } from "../backup/testing/memory-store.ts";
import { rpcError } from "../host/testing/history.ts";
import { addressesOf, inWritingOrder, metadataOf, Registry } from "./kubernetes.ts";
import { findLostKeys, isSaved } from "./lost-keys.ts";
import { batches, type ComparedKey, writeBatch } from "./part-keys.ts";

const registry = new Registry("r/");

test("an object's key shows its namespace and its definition", () => {
  for (const [key, namespace, definition] of [
    ["/r/pods/shop/p", "shop"],
    ["/r/services/specs/shop/s", "shop"],
    ["/r/example.com/cars/shop/c", "shop", "cars.example.com"],
    ["/r/example.com/cars/c", undefined, "cars.example.com"],
    ["/r/apiregistration.k8s.io/apiservices/a"],
    ["/r/minions/n"],
    ["/x/pods/shop/p"],
  ]) {
    assert.equal(registry.namespaceOf(key!), namespace && `/r/namespaces/${namespace}`, key);
    assert.equal(
      registry.definitionOf(key!),
      definition && `/r/apiextensions.k8s.io/customresourcedefinitions/${definition}`,
    );
  }
});

test("the addresses of a Service are read from protobuf", () => {
  const field = (tag: string, body: string) => tag + String.fromCharCode(body.length) + body;
  const port = field("\x0a", "\x18\x50\x28\x80\xeb\x01");
  const spec = `${port}${field("\x1a", "10.96.0.21")}\x60\x81\xeb\x01${field("\x92\x01", "fd00::21")}`;
  assert.deepEqual(addressesOf(Buffer.from(`k8s\0${field("\x12", field("\x12", spec))}`, "latin1")), [
    "cluster IP 10.96.0.21",
    "cluster IP fd00::21",
    "node port 30081",
    "node port 30080",
  ]);
});

test("owners are read from protobuf and JSON, and are written before their dependents and namespaces", () => {
  const field = (number: number, body: string) => String.fromCharCode(8 * number + 2, body.length) + body;
  const stored = (metadata: string) => metadataOf(Buffer.from(`k8s\0${field(2, field(1, metadata))}`));
  const pod = stored(field(5, "p") + field(13, field(4, "absent")) + field(13, field(4, "s")));
  const set = metadataOf(Buffer.from('{"metadata":{"uid":"s","ownerReferences":[{"uid":"d"}]}}'));
  assert.deepEqual(pod, { uid: "p", owners: ["absent", "s"], isTerminating: false });
  assert.equal(stored(field(9, "time"))?.isTerminating, true);
  const objects = Object.entries({ "/r/namespaces/n": undefined, pod, set, owner: stored(field(5, "d")) });
  const ordered = inWritingOrder(
    objects.map(([key, metadata]) => ({ key, metadata })),
    registry,
  );
  assert.equal(ordered.map(({ key }) => key).join(), "owner,set,pod,/r/namespaces/n");
});

test("a transaction has at most 64 keys and 512 KiB, and is halved if the server's limits are lower", async () => {
  const key = { key: "k", lease: 0n, modRevision: 0, value: () => Buffer.of() } as unknown as ComparedKey;
  const keysOf = (sizes: number[]) => sizes.map((size) => ({ ...key, size }));
  const lengths = (sizes: number[]) => [...batches(keysOf(sizes))].map(({ length }) => length);
  assert.deepEqual(lengths(Array(129).fill(1)), [64, 64, 1]);
  assert.deepEqual(lengths([2 ** 20, 2 ** 19 - 4, 0, 2 ** 19 - 3, 0, 0]), [1, 2, 1, 2]);
  for (const error of [errors.tooManyOps, errors.requestTooLarge]) {
    const sent: number[] = [];
    const txn = async ({ success: { length } }: { success: unknown[] }) =>
      length > 2 ? Promise.reject(rpcError(error)) : { succeeded: sent.push(length) > 0 };
    assert.deepEqual(await writeBatch({ kv: { txn } } as never, keysOf([1, 1, 1, 1, 1])), []);
    assert.deepEqual(sent, [2, 1, 2]);
  }
});

test("lost values are found in every page of keys, and only the very same version counts as saved", async () => {
  const all = Array.from({ length: 150 }, (_, at) => `${100 + at}`);
  const damaged = ["100", "163", "164", "199", "200", "249"];
  const get = async (from: Uint8Array, { rangeEnd }: { rangeEnd?: Uint8Array }) => {
    const [first, end] = [from, rangeEnd ?? "z"].map((key) => `${Buffer.from(key as Uint8Array)}`);
    const keys = all.filter((key) => key >= first! && key < end!);
    if (rangeEnd && keys.some((key) => damaged.includes(key))) throw rpcError(errors.corrupt);
    return { kvs: keys.slice(0, 100).map((key) => ({ key: Buffer.from(key) })), more: keys.length > 100 };
  };
  assert.equal(
    (await findLostKeys({ kv: { get } } as never, WORK)).map(({ key }) => key).join(),
    damaged.join(),
  );
  const now = createKeyValue();
  for (const name of ["modRevision", "createRevision", "version"])
    assert.equal(isSaved({ now, saved: { ...now, [name]: 1 } }), false, name);
});
