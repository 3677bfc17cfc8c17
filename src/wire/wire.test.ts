// Goal: messages have the same bytes as etcd's. The expected bytes follow from the field numbers and protobuf's rules;
// the expected errors are the messages that grpc-go's clients see.
import assert from "node:assert/strict";
import { test } from "node:test";
import { DecodeError, requestDecodeError } from "./decode-error.ts";
import { enumName, enumNumber, fieldsOf, methodOf } from "./descriptor.ts";
import {
  createCompare,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  createWatchCreateRequest,
  decodeCompare,
  decodeLeaseGrantRequest,
  decodeMemberListResponse,
  decodePutRequest,
  decodeRangeRequest,
  decodeRequestOp,
  decodeTxnRequest,
  encodeCompare,
  encodeLeaseGrantRequest,
  encodePutRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  encodeWatchCreateRequest,
  SortOrder,
} from "./generated/etcdserverpb.ts";
import { createInternalRaftRequest, encodeInternalRaftRequest } from "./generated/raft-internal.ts";
import {
  createMessage,
  decodeConfState,
  decodeMessage,
  encodeConfState,
  encodeMessage,
  MessageType,
} from "./generated/raftpb.ts";
import { GROUP_DEPTH_MAX, MESSAGE_DEPTH_MAX } from "./reader.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
const unhex = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "hex"));

test("fields are written in the order of their numbers, and zeros are omitted", () => {
  const put = createPutRequest();
  assert.equal(hex(encodePutRequest(put)), "");
  put.ignoreLease = true;
  put.value = utf8("bar");
  put.key = utf8("foo");
  put.lease = 0x6942a1b2c3d4e5f6n;
  assert.equal(hex(encodePutRequest(put)), "0a03666f6f1203626172" + "18f6cbd39eacb6a8a169" + "3001");
});

test("a range request has etcd's bytes", () => {
  const range = createRangeRequest();
  range.key = utf8("a");
  range.rangeEnd = Uint8Array.of(0);
  range.limit = 500;
  range.sortOrder = SortOrder.DESCEND;
  range.maxCreateRevision = 1;
  assert.equal(hex(encodeRangeRequest(range)), "0a0161" + "120100" + "18f403" + "2802" + "6801");
});

test("oneof members and nested messages are written even when zero or empty", () => {
  const compare = createCompare();
  compare.targetUnion = { case: "version", value: 0 };
  compare.rangeEnd = Uint8Array.of(0x62);
  assert.equal(hex(encodeCompare(compare)), "2000" + "82040162");
  assert.deepEqual(decodeCompare(unhex("2000")).targetUnion, { case: "version", value: 0 });
  const txn = createTxnRequest();
  txn.success.push(
    { request: { case: "requestRange", value: createRangeRequest() } },
    { request: undefined },
  );
  assert.equal(hex(encodeTxnRequest(txn)), "12020a00" + "1200");
});

test("the header of a raft request is written in the order of its field number", () => {
  const request = createInternalRaftRequest();
  request.header = { id: 1n, username: "u", authRevision: 2 };
  request.put = createPutRequest();
  request.authEnable = {};
  assert.equal(hex(encodeInternalRaftRequest(request)), "2200" + "a206070801120175" + "1802" + "c23e00");
});

test("repeated numbers: proto3 writes packed, proto2 one by one, and both are read either way", () => {
  const create = createWatchCreateRequest();
  create.filters = [0, 1];
  assert.equal(hex(encodeWatchCreateRequest(create)), "2a020001");
  const state = { voters: [1n, 300n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  assert.equal(hex(encodeConfState(state)), "0801" + "08ac02");
  assert.deepEqual(decodeConfState(unhex("0a0301ac02")), state);
});

test("numbers too large for a double keep their order, and are clamped when written", () => {
  const revision = (text: string): number => decodeRangeRequest(unhex(text)).revision;
  assert.equal(revision("20ffffffffffffffff7f"), 2 ** 63);
  assert.equal(revision("20ffffffffffffffffff01"), -1);
  assert.equal(revision("2080808080808080808001"), -(2 ** 63));
  assert.equal(revision("20ffffffffffffff0f"), 2 ** 53 - 1);
  const range = createRangeRequest();
  for (const [value, text] of [
    [2 ** 63, "20ffffffffffffffff7f"],
    [Infinity, "20ffffffffffffffff7f"],
    [-1, "20ffffffffffffffffff01"],
    [-(2 ** 63), "2080808080808080808001"],
    [2 ** 53 - 1, "20ffffffffffffff0f"],
    [2 ** 32, "208080808010"],
  ] as const) {
    range.revision = value;
    assert.equal(hex(encodeRangeRequest(range)), text);
  }
  const message = createMessage();
  message.type = MessageType.MsgApp;
  message.index = 2 ** 63;
  assert.equal(hex(encodeMessage(message)), "0803" + "3080808080808080808001");
  assert.equal(decodeMessage(encodeMessage(message)).index, 2 ** 63);
});

test("64-bit ids are exact, including negative ones", () => {
  for (const id of [0n, 1n, 127n, 128n, 2n ** 32n, 2n ** 63n - 1n, -1n, -(2n ** 63n)]) {
    const request = { ttl: 5, id };
    assert.equal(decodeLeaseGrantRequest(encodeLeaseGrantRequest(request)).id, id);
  }
});

test("enum numbers without a name are kept", () => {
  assert.equal(decodeRangeRequest(unhex("2863")).sortOrder, 99);
  assert.equal(decodeRangeRequest(unhex("28ffffffffffffffffff01")).sortOrder, -1);
  assert.equal(
    hex(encodeRangeRequest(decodeRangeRequest(unhex("28ffffffffffffffffff01")))),
    "28ffffffffffffffffff01",
  );
});

test("unknown fields, unexpected wire types and groups are skipped", () => {
  const unknown =
    "f80601" + "f9060000000000000000" + "fa0602ffff" + "fd0600000000" + "fb060801fb06fc06fc06" + "0d00000000";
  assert.equal(hex(decodePutRequest(unhex(`${unknown}0a0161${unknown}`)).key), "61");
});

test("a repeated oneof member merges with itself and replaces another", () => {
  const op = decodeRequestOp(unhex("0a030a0161" + "0a021805"));
  assert.equal(op.request?.case, "requestRange");
  assert.ok(
    op.request?.case === "requestRange" && op.request.value.limit === 5 && hex(op.request.value.key) === "61",
  );
  assert.equal(decodeRequestOp(unhex("0a030a0161" + "12030a0162")).request?.case, "requestPut");
});

test("malformed bytes throw protobuf's error message", () => {
  const bad = [
    "0a", // length missing
    "0a05", // body missing
    "0affffffff0f", // length beyond 4 GB
    "0affffffffffffffffff01", // negative length
    "20", // varint missing
    "20ffffffffffffffffffff", // varint without end
    "20ffffffffffffffffff02", // bit 65
    "00", // field number 0
    "04", // end of a group that was not started
    "fc06", // end of a group that was not started, with a two-byte tag
    "fb06", // group without end
    "fb060801fc07", // group ended by another number
    "0e", // wire types 6 and 7
    "f706",
    "ffffffff1f00", // field number beyond 2^29 - 1
    "79", // fixed64 missing
    "7d0000", // fixed32 truncated
  ];
  for (const text of bad) {
    assert.throws(
      () => decodePutRequest(unhex(text)),
      (error) =>
        error instanceof DecodeError && error.message === "proto: cannot parse invalid wire-format data",
      text,
    );
  }
});

test("invalid UTF-8 throws grpc-go's error message, and any valid string is kept", () => {
  const members = (text: string): Uint8Array =>
    unhex(`12${hex(Uint8Array.of(text.length / 2 + 2))}12${hex(Uint8Array.of(text.length / 2))}${text}`);
  for (const text of ["ff", "c080", "eda080", "f4908080", "e282"]) {
    assert.throws(
      () => decodeMemberListResponse(members(text)),
      (error) => {
        assert.ok(error instanceof DecodeError);
        const status = requestDecodeError(error);
        assert.deepEqual(
          [status.code, status.message],
          [13, "grpc: error unmarshalling request: string field contains invalid UTF-8"],
        );
        return true;
      },
    );
  }
  for (const name of ["", "é", "\ufeffx", "𝄞", "x".repeat(60), `${"x".repeat(60)}ü`]) {
    assert.equal(decodeMemberListResponse(members(hex(utf8(name)))).members[0]!.name, name);
  }
});

/** Txns nested in txns: `depth` messages, two per level. */
function nested(depth: number): Uint8Array {
  const heads: number[][] = [];
  let length = 0;
  for (let i = 0; i < depth; i++) {
    const head = [i % 2 === 0 ? 0x22 : 0x12];
    let rest = length;
    while (rest >= 0x80) {
      head.push((rest & 0x7f) | 0x80);
      rest >>>= 7;
    }
    head.push(rest);
    heads.push(head);
    length += head.length;
  }
  return Uint8Array.from(heads.reverse().flat());
}

test("messages may nest as deeply as etcd's requests, and encode to the same bytes again", () => {
  const deepest = nested(MESSAGE_DEPTH_MAX - 2);
  const deep = decodeTxnRequest(deepest);
  assert.equal(hex(encodeTxnRequest(deep)), hex(deepest));
  for (const depth of [MESSAGE_DEPTH_MAX, 20_000]) {
    assert.throws(() => decodeTxnRequest(nested(depth)), {
      name: "DecodeError",
      message: "proto: exceeded maximum recursion depth",
    });
  }
});

test("a repeated singular message is merged at any depth", () => {
  const wrap = (number: number, bytes: Uint8Array): Uint8Array => {
    const head = [number * 8 + 2];
    if (bytes.length >= 0x80) head.push((bytes.length & 0x7f) | 0x80);
    head.push(bytes.length >= 0x80 ? bytes.length >> 7 : bytes.length);
    return Uint8Array.from([...head, ...bytes]);
  };
  const txn = wrap(4, wrap(2, wrap(2, unhex("0a0161"))));
  let bytes = Uint8Array.from([...txn, ...txn]);
  const levels = 100;
  for (let i = 0; i < levels; i++) bytes = Uint8Array.from(wrap(4, wrap(2, bytes)));
  let op = decodeRequestOp(bytes);
  for (let i = 0; i < levels; i++) {
    assert.ok(op.request?.case === "requestTxn");
    op = op.request.value.success[0]!;
  }
  assert.ok(op.request?.case === "requestTxn");
  assert.equal(op.request.value.success.length, 2);
});

test("unknown groups may nest as deeply as in protobuf-go, inside any message", () => {
  const groups = (levels: number): Uint8Array => unhex("a306".repeat(levels) + "a406".repeat(levels));
  decodePutRequest(groups(GROUP_DEPTH_MAX));
  assert.throws(() => decodePutRequest(groups(GROUP_DEPTH_MAX + 1)), DecodeError);
  decodeTxnRequest(Uint8Array.from([...nested(40), ...groups(GROUP_DEPTH_MAX)]));
  assert.throws(() => decodePutRequest(unhex("a306a406a406")), DecodeError);
  assert.throws(() => decodePutRequest(unhex("a306ac06")), DecodeError);
  assert.throws(() => decodePutRequest(unhex("a306")), DecodeError);
});

test("the tables name fields, enums and methods as the .proto files do", () => {
  assert.deepEqual(
    fieldsOf("etcdserverpb.Member")!.map((field) => [field.name, field.property]),
    [
      ["ID", "id"],
      ["name", "name"],
      ["peerURLs", "peerUrls"],
      ["clientURLs", "clientUrls"],
      ["isLearner", "isLearner"],
    ],
  );
  assert.equal(enumName("etcdserverpb.RangeRequest.SortOrder", 2), "DESCEND");
  assert.equal(enumNumber("etcdserverpb.AlarmType", "CORRUPT"), 2);
  assert.deepEqual(methodOf("/etcdserverpb.Watch/Watch"), {
    request: "etcdserverpb.WatchRequest",
    response: "etcdserverpb.WatchResponse",
    requestStream: true,
    responseStream: true,
  });
  assert.equal(fieldsOf("toString"), undefined);
});
