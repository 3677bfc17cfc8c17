// Goal: v2 requests in a log of etcd 3.5 are converted, and current requests stay unchanged. The two v2
// requests were captured from a log of etcd 3.5.35.
import assert from "node:assert/strict";
import { test } from "node:test";
import { concatBytes, utf8ToBytes } from "../../base/bytes.ts";
import {
  createInternalRaftRequest,
  decodeInternalRaftRequest,
  encodeInternalRaftRequest,
} from "../../wire/generated/raft-internal.ts";
import { convertV2EntryData, convertV2Request, isV2Request } from "./v2-request.ts";

/** A v2 request: ID 7, method, path, value, then the zero fields that etcd 3.5 writes. */
function v2Request(method: string, path: string, value: string): Uint8Array {
  const text = (tag: number, s: string): Uint8Array[] => [Uint8Array.of(tag, s.length), utf8ToBytes(s)];
  const zeros = Uint8Array.of(
    0x28,
    0,
    0x32,
    0,
    0x38,
    0,
    0x48,
    0,
    0x50,
    0,
    0x58,
    0,
    0x60,
    0,
    0x68,
    0,
    0x70,
    0,
    0x78,
    0,
  );
  return concatBytes([
    Uint8Array.of(0x08, 7),
    ...text(0x12, method),
    ...text(0x1a, path),
    ...text(0x22, value),
    zeros,
  ]);
}

test("a member's v2 publication is converted", () => {
  const value = '{"name":"default","clientURLs":["http://127.0.0.1:24106"]}';
  const data = v2Request("PUT", "/0/members/c784b32170ded57c/attributes", value);
  assert.equal(isV2Request(data), true);
  const request = decodeInternalRaftRequest(convertV2Request(data));
  assert.equal(request.header?.id, 7n);
  assert.deepEqual(request.clusterMemberAttrSet, {
    memberId: 0xc784_b321_70de_d57cn,
    memberAttributes: { name: "default", clientUrls: ["http://127.0.0.1:24106"] },
  });
});

test("a v2 cluster version is converted", () => {
  const request = decodeInternalRaftRequest(convertV2Request(v2Request("PUT", "/0/version", "3.5.0")));
  assert.deepEqual(request.clusterVersionSet, { ver: "3.5.0" });
});

test("requests for the keys of the v2 API become empty entries", () => {
  assert.equal(convertV2Request(v2Request("SYNC", "", "")).length, 0);
  assert.equal(convertV2Request(v2Request("PUT", "/1/mine", "x")).length, 0);
});

test("a committed entry that cannot be converted stays unchanged", () => {
  const version = decodeInternalRaftRequest(convertV2EntryData(v2Request("PUT", "/0/version", "3.5.0")));
  assert.deepEqual(version.clusterVersionSet, { ver: "3.5.0" });
  for (const data of [
    v2Request("SYNC", "", ""),
    v2Request("PUT", "/1/mine", "x"),
    v2Request("PUT", "/0/members/c784b32170ded57c/attributes", "{"),
    Uint8Array.of(0x08),
    Uint8Array.of(0x08, 7, 0x12, 200),
  ])
    assert.equal(convertV2EntryData(data), data);
});

test("current requests and empty entries stay unchanged", () => {
  const put = {
    key: utf8ToBytes("k"),
    value: utf8ToBytes("v"),
    lease: 0n,
    prevKv: false,
    ignoreValue: false,
    ignoreLease: false,
  };
  const data = encodeInternalRaftRequest({ ...createInternalRaftRequest(), id: 7n, put });
  assert.equal(convertV2Request(data), data);
  assert.equal(convertV2Request(new Uint8Array(0)).length, 0);
  assert.equal(isV2Request(Uint8Array.of(0x08, 7)), false);
});
