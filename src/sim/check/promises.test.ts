// Goal: each check of docs/design/invariants.md reports its broken promise at once, without a crash, and accepts a kept one.
// Method: a real cluster, in which a disk ignores fsyncs, a member's state is changed, or a message is forged.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseId } from "../../base/brand.ts";
import { type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import { nodeDigest } from "../../node/digest.ts";
import { encodeManifest, type Manifest } from "../../storage/log/files/manifest.ts";
import { filePath } from "../../storage/log/files/paths.ts";
import {
  createResponseHeader,
  decodeLeaseGrantResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveResponse,
  encodeLeaseRevokeRequest,
  encodePutResponse,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { rangeRequest } from "../client.ts";
import { EMPTY_VOLUME, rollBack } from "../fault/rollback.ts";
import { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { CheckpointCheck } from "./checkpoint.ts";
import { SameStateCheck } from "./same-state.ts";
import { StoredLog } from "./stored-log.ts";

const { MsgApp, MsgAppResp, MsgHeartbeat, MsgReadIndex, MsgReadIndexResp, MsgVote, MsgVoteResp } =
  MessageType;

/** A quiet cluster whose members have all applied one put, which is the entry at `index`. */
async function quiet(members = 3) {
  const cluster = await started(members, { heartbeatMillis: 10, electionMillis: 100 });
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  await cluster.pass(30);
  const [follower = leader, third = leader] = others(cluster, leader);
  const { term, appliedIndex: index } = leader.member.replica.engine;
  /** Returns what the checks say about a message. */
  const send = (from: Machine, type: MessageType, to: Machine, fields: Partial<Message>): string => {
    cluster.promises.sending(from, { ...newMessage(type, to.id), from: from.id, term, ...fields });
    return cluster.violations.splice(0).join("\n");
  };
  return { cluster, leader, follower, third, term, index, send };
}

function ignoreFsyncs({ disk }: Machine, name: RegExp): void {
  for (const [path, inode] of disk.inodes) if (name.test(path)) inode.sync = () => {};
}

async function grant(cluster: Cluster, at: Machine, id: bigint, ttl: number): Promise<void> {
  await cluster.call(at, "Lease/LeaseGrant", encodeLeaseGrantRequest({ id, ttl }), decodeLeaseGrantResponse);
}

test("an acknowledgement of an entry that is only in the page cache fails the test of a cluster", async () => {
  const { cluster, leader, follower, index } = await quiet();
  ignoreFsyncs(follower, /segment$/);
  const write = cluster.put(leader, "k", "lost").then(() => cluster.pass(10));
  await assert.rejects(
    write,
    new RegExp(`acknowledges entry ${index + 1} in term \\d+ before it is durable`),
  );
});

test("a response to a write that no quorum has stored is reported", async () => {
  const { cluster, leader } = await quiet(1);
  ignoreFsyncs(leader, /segment$/);
  await assert.rejects(
    cluster.put(leader, "k", "lost"),
    /has committed entry \d+, which is not durable on a quorum/,
  );
});

test("a message must not claim an entry or a term that its sender's disk lacks", async () => {
  const { leader, follower, term, index, send } = await quiet();
  assert.equal(send(follower, MsgAppResp, leader, { index }), "");
  assert.equal(send(follower, MsgAppResp, leader, { index: index + 1, reject: true }), "");
  assert.equal(send(leader, MsgApp, follower, { index, logTerm: term, leaderFlushed: index }), "");
  assert.match(send(leader, MsgApp, follower, { leaderFlushed: index + 1 }), /announces entry/);
  assert.equal(send(follower, MsgVote, leader, { term: term + 1, index, logTerm: term }), "");
  assert.match(
    send(follower, MsgVote, leader, { term: term + 1, index: index + 1, logTerm: term }),
    /asks for votes with entry/,
  );
  assert.match(send(follower, MsgAppResp, leader, { term: term + 1, index }), /before that term is durable/);
  // The follower has an entry at this index, but not the one that it acknowledges.
  send(leader, MsgApp, follower, { entries: [newEntry(term + 1, index, 0, new Uint8Array(0))] });
  assert.match(send(follower, MsgAppResp, leader, { index }), /acknowledges entry/);
});

test("a member that shuts down is still checked, because it may lead until it has exited", async () => {
  const { leader, follower, term, index, send } = await quiet();
  const stopped = leader.stop();
  send(leader, MsgVote, follower, { term: term + 1, index, logTerm: term });
  assert.match(send(leader, MsgHeartbeat, follower, { term: term + 1 }), /without the votes of a quorum/);
  leader.kill();
  await stopped;
});

test("a vote must be durable, the only one of its term, and for a log with all acknowledged entries", async () => {
  const { leader, follower, third, term, index, send } = await quiet();
  const next = { term: term + 1 };
  assert.equal(send(follower, MsgVoteResp, third, { ...next, reject: true }), "");
  send(leader, MsgVote, follower, { ...next, index, logTerm: term });
  const granted = send(follower, MsgVoteResp, leader, next);
  assert.match(granted, /grants its vote of term \d+ before it is durable/);
  assert.match(granted, /while its vote file has an older one/);
  assert.doesNotMatch(granted, /twice|lacks/);
  send(third, MsgVote, follower, { ...next, index: index - 1, logTerm: term });
  const again = send(follower, MsgVoteResp, third, next);
  assert.match(again, /votes twice/);
  assert.match(again, new RegExp(`votes for a candidate that lacks entry ${index}`));
});

test("a leader needs its own durable vote, and those of a quorum", async () => {
  const { follower, third, term, index, send } = await quiet();
  send(follower, MsgVote, third, { term: term + 1, index, logTerm: term });
  const led = send(follower, MsgHeartbeat, third, { term: term + 1 });
  assert.match(led, /leads with its vote of term \d+ before it is durable/);
  assert.match(led, /without the votes of a quorum/);
});

test("a read index must cover what was committed before its request", async () => {
  const { leader, follower, index, send } = await quiet();
  const entries = [newEntry(0, 0, 0, Uint8Array.of(7))];
  send(follower, MsgReadIndex, leader, { entries });
  assert.equal(send(leader, MsgReadIndexResp, follower, { entries, index }), "");
  assert.match(
    send(leader, MsgReadIndexResp, follower, { entries, index: index - 1 }),
    /gives the read index/,
  );
});

test("a read must see what any voter had applied, and a serializable one what its member had served", async () => {
  const { cluster, leader, follower } = await quiet();
  const read = (at: Machine, serializable: boolean, revision: number): string => {
    const request = encodeRangeRequest(rangeRequest("k", "", { serializable }));
    // Every response of the KV service begins with its header.
    const response = encodePutResponse({
      header: { ...createResponseHeader(), revision },
      prevKv: undefined,
    });
    cluster.promises.calling(at, "/etcdserverpb.KV/Range", request)(response);
    return cluster.violations.splice(0).join();
  };
  assert.equal(read(follower, true, 1), "");
  assert.match(read(follower, false, 1), /at revision 1, but revision 2 was applied before the call/);
  assert.equal(read(follower, false, 2), "");
  await cluster.finish("a stop", leader.stop());
  await cluster.finish("a start", leader.start());
  assert.match(read(leader, true, 1), /had served revision 2/);
});

test("a lease without keys must last for its TTL, unless a client revokes it", async () => {
  const { cluster, leader, follower } = await quiet();
  for (const id of [1n, 2n]) await grant(cluster, follower, id, 60);
  await cluster.call(leader, "Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: 1n }), () => {});
  follower.member.replica.lessor.revoke(2n as LeaseId);
  const write = cluster.put(follower, "k", "next");
  await assert.rejects(write, /^AssertionError.*: lease 2 has ended on m\d, 59\d+ ms before its TTL$/);
});

test("the renewal of a lease that has ended is reported", async () => {
  const { cluster, leader } = await quiet(1);
  const response = encodeLeaseKeepAliveResponse({ header: undefined, id: 3n, ttl: 5 });
  cluster.promises.calling(leader, "/etcdserverpb.Lease/LeaseKeepAlive", undefined)(response);
  await assert.rejects(cluster.pass(1), /lease 3 has ended/);
});

test("nothing is promised after a disk was rolled back", async () => {
  const { leader, follower, third, index, send } = await quiet();
  rollBack(third, EMPTY_VOLUME);
  assert.equal(send(follower, MsgAppResp, leader, { index: index + 1 }), "");
});

test("members that differ at one applied index are reported", async () => {
  const { cluster, leader, follower } = await quiet();
  const look = (): string => {
    const history = new History();
    new SameStateCheck(history).look(cluster.machines);
    return history.violations.join();
  };
  await grant(cluster, leader, 1n, 60);
  await cluster.pass(30);
  assert.equal(look(), "");
  follower.member.replica.lessor.revoke(1n as LeaseId);
  assert.match(look(), /at entry \d+, m\d had .* but m\d has /);
});

test("a manifest must not get its name before all that it refers to is durable", async () => {
  const { cluster, leader: machine } = await quiet(1);
  await cluster.finish("a stop", machine.stop());
  const { disk } = machine;
  const { directory, manifest } = StoredLog.of(machine, nodeDigest());
  assert.ok(manifest !== undefined);
  const look = (): string => {
    const history = new History();
    new CheckpointCheck(history, nodeDigest()).look([machine]);
    return history.violations.join();
  };
  const write = async (path: string, bytes: Uint8Array, isSynced: boolean): Promise<void> => {
    const file = await disk.open(path, "create");
    await file.write([bytes], 0);
    if (isSynced) await file.sync();
  };
  const replace = async (change: Partial<Manifest>, isSynced = true): Promise<string> => {
    await write(`${directory}/next`, encodeManifest({ ...manifest, ...change }, nodeDigest()), isSynced);
    await disk.rename(`${directory}/next`, `${directory}/MANIFEST`);
    return look();
  };
  await write(filePath(directory, 90, "image"), Uint8Array.of(1), false);
  await disk.syncDirectory(directory);
  await write(filePath(directory, 91, "run"), Uint8Array.of(1), true);
  assert.equal(await replace({}), "");
  assert.match(await replace({}, false), /has its name before its content is durable/);
  assert.match(await replace({ image: 90 }), /90.image before it is durable/);
  assert.match(await replace({ runs: [{ file: 91, bytes: 1 }] }), /91.run before it is durable/);
  assert.match(
    await replace({ appliedIndex: manifest.appliedIndex + 1 }),
    /includes entry \d+ before it is durable/,
  );
  await disk.remove(filePath(directory, manifest.image, "image"));
  assert.match(look(), /image, which is deleted/);
});
