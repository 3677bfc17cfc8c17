// All members must be able to apply any request that one member accepts, even after a restart. The cases cover deeply
// nested unknown fields, nested transactions, a transaction whose response exceeds available memory, and user
// management requests. An entry that etcd cannot apply must have the same result on all members: they all reject it, or
// they all exit.

import { connect } from "node:http2";
import { memberId } from "../../../src/base/brand.ts";
import { utf8ToBytes } from "../../../src/base/bytes.ts";
import { ConfChangeType } from "../../../src/core/raft/conf-change.ts";
import { encodeConfChange } from "../../../src/core/raft/conf-change-codec.ts";
import { EntryType } from "../../../src/core/raft/message.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { bytesField, message } from "../../../test/framework/load/protobuf.ts";
import { paths, put, range, txnOfPuts } from "../../../test/framework/load/requests.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { proposeEntry } from "./propose-entry.ts";

const callMillis = 30_000;
const deleteRange = "/etcdserverpb.KV/DeleteRange";
/** protobuf-go accepts at most this many nested unknown groups. */
const groupDepthMax = 10_001;

/** Makes one call; resolves to its gRPC status and message. */
function statusOf({ server }: ClusterMember, path: string, body: Buffer): Promise<string> {
  const session = connect(`http://127.0.0.1:${server.clientPort}`);
  const head = Buffer.alloc(5);
  head.writeUInt32BE(body.length, 1);
  const result = new Promise<string>((resolve) => {
    session.on("error", (error) => resolve(`no response: ${error.message}`));
    const stream = session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
    });
    const read = (headers: NodeJS.Dict<string | string[] | number>): void => {
      const { "grpc-status": status, "grpc-message": text } = headers;
      if (status !== undefined) resolve(`${status} ${text ?? ""}`.trim());
    };
    stream.on("response", read).on("trailers", read);
    stream.on("error", (error) => resolve(`no response: ${error.message}`));
    stream.setTimeout(callMillis, () => resolve("no response"));
    stream.resume();
    stream.end(Buffer.concat([head, body]));
  });
  return result.finally(() => session.destroy());
}

/** Field 100, a group nested `levels` times. */
function groups(levels: number): Buffer {
  const open = Buffer.from([0xa3, 0x06]);
  const close = Buffer.from([0xa4, 0x06]);
  return Buffer.concat([...times(levels, open), ...times(levels, close)]);
}

/** A put nested in `levels` transactions. */
function nestedTxn(levels: number): Buffer {
  let txn = txnOfPuts([put(Buffer.from("nested"), Buffer.from(`${levels}`))]);
  for (let i = 0; i < levels; i++) txn = bytesField(2, bytesField(4, txn));
  return txn;
}

async function restartAll(cluster: Cluster): Promise<void> {
  await Promise.all(cluster.members.map(({ server }) => server.kill()));
  for (const { server } of cluster.members) server.spawn();
  for (const { server } of cluster.members) await server.waitReady();
  await cluster.equalHashes();
}

async function nestedRequests(cluster: Cluster): Promise<void> {
  const [a, b] = [Buffer.from("a"), Buffer.from("b")];
  const requests: [string, Buffer][] = [
    [paths.put, put(a, b)],
    [deleteRange, bytesField(1, b)],
    [paths.txn, txnOfPuts([put(a, b)])],
  ];
  for (const member of cluster.members) {
    for (const [path, request] of requests) {
      for (const levels of [999, 1000, groupDepthMax]) {
        const status = await statusOf(member, path, Buffer.concat([request, groups(levels)]));
        equal(status, "0", `${path} with ${levels} groups at ${member.name}`);
      }
      const status = await statusOf(member, path, Buffer.concat([request, groups(groupDepthMax + 1)]));
      match(status, /^13 grpc: error unmarshalling request/, `${path} with one group too many`);
    }
    for (const levels of [499, 500, 1000])
      equal(await statusOf(member, paths.txn, nestedTxn(levels)), "0", `${levels} nested transactions`);
  }
  await cluster.equalHashes();
  await restartAll(cluster);
}

/**
 * Sends the request only to members under test: an etcd member builds the whole response, which takes several
 * gigabytes.
 */
async function endlessResponse(cluster: Cluster, asked: ServerCommand): Promise<void> {
  const member = cluster.members.find(({ server }) => server.command === asked)!;
  const value = Buffer.alloc(100, "v");
  for (let first = 0; first < 30_000; first += 100) {
    const puts = Array.from({ length: 100 }, (_, i) => put(Buffer.from(`k${first + i}`), value));
    equal(await statusOf(member, paths.txn, txnOfPuts(puts)), "0", "a transaction of puts");
  }
  const all = bytesField(2, bytesField(1, range(Buffer.from("k"), { end: Buffer.from("l") })));
  const after = txnOfPuts([put(Buffer.from("after"), value)]);
  const status = await statusOf(member, paths.txn, message(...times(127, all), after));
  match(status, /^8 grpc: trying to send message larger than max/, "127 ranges over everything");
  equal(await statusOf(member, paths.txn, message(all, after)), "0", "one range over everything");
  await restartAll(cluster);
}

async function users(cluster: Cluster, etcd: ServerCommand): Promise<void> {
  const member = cluster.members.find(({ server }) => server.command === etcd)!;
  const refused = await cluster.etcdctlAt(member, ["auth", "enable"]);
  check(refused.code !== 0, "authentication cannot be enabled without a root user");
  equal((await cluster.etcdctlAt(member, ["user", "add", "somebody:secret"])).code, 0, "user add");
  equal((await cluster.etcdctlAt(member, ["user", "list"])).stdout, "somebody\n", "user list");
  for (const one of cluster.members)
    equal(
      await statusOf(one, paths.put, put(Buffer.from("k"), Buffer.from(one.name))),
      "0",
      `a put at ${one.name}`,
    );
  await restartAll(cluster);
}

/** A configuration change for a nonexistent member, with a malformed context. */
const STRANGER = encodeConfChange({
  version: 1,
  id: 1n,
  type: ConfChangeType.UpdateNode,
  nodeId: memberId(0xbadn),
  context: utf8ToBytes("{"),
});

/** Entries that make etcd panic on every start, each with the reason that a member under test logs. */
const FATAL: readonly (readonly [string, number, Uint8Array, RegExp])[] = [
  ["malformed bytes", EntryType.Normal, Uint8Array.of(0x2a, 200), /its data is not a valid request/],
  [
    "a request of a later version",
    EntryType.Normal,
    // A header with id 1, and field 9000 with an empty message.
    Uint8Array.of(0xa2, 0x06, 2, 8, 1, 0xc2, 0xb2, 0x04, 0),
    /it contains no request that this version/,
  ],
  [
    "a membership change without a member",
    EntryType.ConfChange,
    encodeConfChange({
      version: 1,
      id: 1n,
      type: ConfChangeType.AddNode,
      nodeId: memberId(0xbadn),
      context: utf8ToBytes("{"),
    }),
    /its member cannot be decoded/,
  ],
];

/** All members exit when they apply the entry. Members under test log its index, and continue once it is skipped. */
async function fatalEntry(cluster: Cluster, [, type, data, why]: (typeof FATAL)[number]): Promise<void> {
  await cluster.etcdctl(["put", "before", "1"]);
  await proposeEntry(cluster, EntryType.ConfChange, STRANGER);
  await cluster.etcdctl(["put", "between", "1"]);
  await cluster.equalHashes();
  await proposeEntry(cluster, type, data);
  const ours = cluster.members.filter(({ server }) => !server.command.label.startsWith("etcd"));
  // The leader can exit before all followers know that the entry is committed. The last follower then applies the
  // entry, and exits, only after another member has restarted.
  const endAndSkip = async (member: Cluster["members"][number]): Promise<void> => {
    const { name, server } = member;
    check((await server.ended()) !== 0, `${name} to exit`);
    // etcd cannot skip an entry.
    if (!ours.includes(member)) return;
    const log = server.log();
    match(log, why, "the reason");
    const skip = /cairn entry skip --data-dir (\S+) --index (\d+)( --force)?/.exec(log);
    check(skip !== null, "the log contains the recovery command");
    const force = skip![3] === undefined ? [] : ["--force"];
    const args = ["entry", "skip", "--data-dir", skip![1]!, "--index", skip![2]!, ...force];
    await mustRun([ownProgram("cairn"), ...args]);
    server.spawn();
  };
  await Promise.all(cluster.members.map(endAndSkip));
  if (ours.length === 0) return;
  for (const { server } of ours) await server.waitReady();
  cluster.members.splice(0, cluster.members.length, ...ours);
  await cluster.etcdctl(["put", "after", "1"]);
  await cluster.equalHashes();
}

const options = { extra: ["--max-txn-ops=10000"] };

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/member/apply/", "src/core/apply/", "src/wire/", "src/server/"],
};
export const cases: readonly Case[] = [
  {
    name: "accepted: deeply nested requests are applied and replayed by three members",
    longOnly: true,
    run: ({ subject }) => withCluster(times(3, subject), nestedRequests, options),
  },
  {
    name: "accepted: deeply nested requests are applied and replayed in a cluster with one etcd member",
    run: async ({ subject }) => withCluster([subject, await realEtcd(), subject], nestedRequests, options),
  },
  {
    name: "accepted: a transaction with a huge response crashes none of three members",
    longOnly: true,
    run: ({ subject }) => withCluster(times(3, subject), (cluster) => endlessResponse(cluster, subject)),
  },
  {
    name: "accepted: a transaction with a huge response crashes no member of a mixed cluster",
    longOnly: true,
    run: async ({ subject }) =>
      withCluster([subject, await realEtcd(), subject], (cluster) => endlessResponse(cluster, subject)),
  },
  {
    name: "accepted: users added through an etcd member crash no member of a mixed cluster",
    run: async ({ subject }) => {
      const etcd = await realEtcd();
      await withCluster([subject, etcd, subject], (cluster) => users(cluster, etcd));
    },
  },
  ...FATAL.map((entry) => ({
    name: `accepted: ${entry[0]} in the log: all members of a mixed cluster exit, and those under test continue without it`,
    longOnly: entry[0] !== "malformed bytes",
    run: async ({ subject }: Parameters<Case["run"]>[0]) =>
      withCluster([subject, await realEtcd(), subject], (cluster) => fatalEntry(cluster, entry)),
  })),
];
