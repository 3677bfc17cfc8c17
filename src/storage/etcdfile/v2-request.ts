// Converts old v2 API requests in a log of etcd 3.5 to current requests, as etcd 3.6 does. There are two: the first
// publication of a member's name and URLs, and the first cluster version. They occur in imported data directories. An
// etcd 3.6 leader may also send them to a new member, if its log begins with entries from 3.5.

import { latin1FromBytes, utf8FromBytes } from "../../base/bytes.ts";
import { FormatError } from "../../base/format-error.ts";
import { jsonObject, jsonStrings, jsonText, parseBigJson } from "../../base/go/json.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
  type InternalRaftRequest,
} from "../../wire/generated/raft-internal.ts";
import { Reader } from "../../wire/reader.ts";
import { memberIdFromHex } from "./member-json.ts";

const Tag = {
  Id: 0x08,
  Method: 0x12,
  Path: 0x1a,
  Value: 0x22,
  Dir: 0x28,
  PrevValue: 0x32,
  PrevIndex: 0x38,
  Recursive: 0x60,
} as const;
const METHODS = new Set(["PUT", "POST", "DELETE", "GET", "QGET", "HEAD", "SYNC"]);
const ATTRIBUTES = /^\/0\/members\/([0-9a-f]{1,16})\/attributes$/;
const CLUSTER_VERSION = "/0/version";
const NO_OP = new Uint8Array(0);

export type V2Request = {
  id: bigint;
  method: string;
  path: string;
  value: string;
  isDirectory: boolean;
  /** True if the request has a prevValue or a prevIndex. */
  isConditional: boolean;
  isRecursive: boolean;
};

/** Decodes a v2 request. Returns undefined for a current request, which never has a field 2. */
export function readV2Request(data: Uint8Array): V2Request | undefined {
  const reader = new Reader(data, 0, data.length);
  const request: V2Request = {
    id: 0n,
    method: "",
    path: "",
    value: "",
    isDirectory: false,
    isConditional: false,
    isRecursive: false,
  };
  if (data.length === 0 || reader.tag() !== Tag.Id) return undefined;
  request.id = reader.uint64Bigint();
  if (reader.at === reader.end || reader.tag() !== Tag.Method) return undefined;
  request.method = latin1FromBytes(reader.bytesField());
  if (!METHODS.has(request.method)) return undefined;
  while (reader.at < reader.end) {
    const tag = reader.tag();
    if (tag === Tag.Path) request.path = utf8FromBytes(reader.bytesField());
    else if (tag === Tag.Value) request.value = utf8FromBytes(reader.bytesField());
    else if (tag === Tag.Dir) request.isDirectory = reader.uint64Bigint() !== 0n;
    else if (tag === Tag.Recursive) request.isRecursive = reader.uint64Bigint() !== 0n;
    else if (tag === Tag.PrevValue)
      request.isConditional = reader.bytesField().length > 0 || request.isConditional;
    else if (tag === Tag.PrevIndex)
      request.isConditional = reader.uint64Bigint() !== 0n || request.isConditional;
    else reader.skip(tag);
  }
  return request;
}

export function isV2Request(data: Uint8Array): boolean {
  return readV2Request(data) !== undefined;
}

/**
 * Converts a committed entry's data. A v2 request that changes neither members nor the cluster version is
 * returned unchanged: etcd never writes one, so it is treated like any other undecodable entry.
 */
export function convertV2EntryData(data: Uint8Array): Uint8Array {
  const modern = importedData(data);
  return modern === NO_OP ? data : modern;
}

/** An entry's data as an import stores it. Data that an import would reject is returned unchanged. */
export function importedData(data: Uint8Array): Uint8Array {
  if (data[0] !== Tag.Id) return data;
  try {
    return convertV2Request(data);
  } catch (error) {
    if (error instanceof FormatError || error instanceof DecodeError) return data;
    throw error;
  }
}

function withHeader(request: V2Request, change: Partial<InternalRaftRequest>): Uint8Array {
  const header = { id: request.id, username: "", authRevision: 0 };
  return encodeInternalRaftRequest({ ...createInternalRaftRequest(), header, ...change });
}

/**
 * Converts a v2 request to its current form; other data is returned unchanged. A request for the keys of
 * the v2 API becomes an empty entry; v2-state.ts finds out whether any such keys remain. Throws a FormatError or a
 * DecodeError for malformed data.
 */
export function convertV2Request(data: Uint8Array): Uint8Array {
  const request = readV2Request(data);
  if (request === undefined) return data;
  const { method, path, value } = request;
  const member = ATTRIBUTES.exec(path);
  if (method === "PUT" && member !== null) {
    const fields = jsonObject(parseBigJson(value), "a member's attributes");
    const memberAttributes = {
      name: jsonText(fields["name"], "a member's name"),
      clientUrls: jsonStrings(fields["clientURLs"], "a member's clientURLs"),
    };
    return withHeader(request, {
      clusterMemberAttrSet: { memberId: memberIdFromHex(member[1]!), memberAttributes },
    });
  }
  if (method === "PUT" && path === CLUSTER_VERSION) {
    return withHeader(request, { clusterVersionSet: { ver: value } });
  }
  return NO_OP;
}
