// Goal: membership changes by etcdctl have etcd's responses and errors. Method: a single member with its
// services on a simulated clock. The cluster tests cover cases with several members.

import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../base/brand.ts";
import { errors, isEtcdError } from "../base/errors.ts";
import { Serving } from "../sim/testing/member.ts";
import {
  decodeMemberAddResponse,
  decodeMemberListResponse,
  decodeMemberRemoveResponse,
  decodeMemberUpdateResponse,
  encodeMemberAddRequest,
  encodeMemberListRequest,
  encodeMemberPromoteRequest,
  encodeMemberRemoveRequest,
  encodeMemberUpdateRequest,
  encodeMoveLeaderRequest,
  type Member,
} from "../wire/generated/etcdserverpb.ts";
import { AuthenticatedMember } from "./testing/authenticated-member.ts";

const describe = (members: readonly Member[]): string[] =>
  members
    .map(({ name, peerUrls, isLearner }) => `${name || "?"} ${peerUrls}${isLearner ? " learner" : ""}`)
    .sort();

async function list(serving: Serving): Promise<string[]> {
  const message = encodeMemberListRequest({ linearizable: true });
  const answer = await serving.call("Cluster/MemberList", message, decodeMemberListResponse);
  assert.ok(!isEtcdError(answer));
  assert.equal(answer.header?.revision, 0, "headers of this service carry no revision");
  return describe(answer.members);
}

async function addLearner(serving: Serving, url: string): Promise<Member> {
  const message = encodeMemberAddRequest({ peerUrls: [url], isLearner: true });
  const answer = await serving.call("Cluster/MemberAdd", message, decodeMemberAddResponse);
  assert.ok(!isEtcdError(answer), isEtcdError(answer) ? answer.message : "");
  assert.ok(answer.member !== undefined);
  assert.equal(answer.members.length, 2);
  return answer.member;
}

test("a learner is added, listed, updated, promoted only when ready, and removed permanently", async () => {
  const serving = await Serving.start();
  const learner = await addLearner(serving, "http://localhost:5380");
  const self = "default http://localhost:2380";
  assert.deepEqual(await list(serving), ["? http://localhost:5380 learner", self]);

  const moved = encodeMemberUpdateRequest({ id: learner.id, peerUrls: ["http://localhost:6380"] });
  const updated = await serving.call("Cluster/MemberUpdate", moved, decodeMemberUpdateResponse);
  assert.deepEqual(isEtcdError(updated) || describe(updated.members), [
    "? http://localhost:6380 learner",
    self,
  ]);

  const refusals: [string, Uint8Array, string][] = [
    [
      "MemberAdd",
      encodeMemberAddRequest({ peerUrls: ["http://localhost:7380"], isLearner: true }),
      "9 etcdserver: too many learner members in cluster",
    ],
    [
      "MemberAdd",
      encodeMemberAddRequest({ peerUrls: ["http://localhost:6380"], isLearner: false }),
      "9 etcdserver: Peer URLs already exists",
    ],
    [
      "MemberAdd",
      encodeMemberAddRequest({ peerUrls: ["localhost:6380"], isLearner: false }),
      "3 etcdserver: given member URLs are invalid",
    ],
    [
      "MemberPromote",
      encodeMemberPromoteRequest({ id: learner.id }),
      "9 etcdserver: can only promote a learner member which is in sync with leader",
    ],
    ["MemberPromote", encodeMemberPromoteRequest({ id: 9n }), "5 etcdserver: member not found"],
    ["MemberRemove", encodeMemberRemoveRequest({ id: 9n }), "5 etcdserver: member not found"],
    ["MemberUpdate", encodeMemberUpdateRequest({ id: 9n, peerUrls: [] }), "5 etcdserver: member not found"],
  ];
  for (const [method, message, text] of refusals)
    assert.equal(await serving.fails(`Cluster/${method}`, message), text);

  const removal = encodeMemberRemoveRequest({ id: learner.id });
  const removed = await serving.call("Cluster/MemberRemove", removal, decodeMemberRemoveResponse);
  assert.deepEqual(isEtcdError(removed) || describe(removed.members), [self]);
  assert.equal(await serving.fails("Cluster/MemberRemove", removal), "5 etcdserver: member not found");
});

test("members and removed members are restored after a restart", async () => {
  const serving = await Serving.start();
  const learner = await addLearner(serving, "http://localhost:5380");
  await serving.machine.stop();
  await serving.boot();
  assert.equal((await list(serving)).length, 2);
  const removal = encodeMemberRemoveRequest({ id: learner.id });
  await serving.call("Cluster/MemberRemove", removal, decodeMemberRemoveResponse);
  await serving.machine.stop();
  await serving.boot();
  assert.equal((await list(serving)).length, 1);
  assert.ok(serving.machine.member.replica.membership.isRemoved(memberId(learner.id)));
});

test("a single member cannot be removed or transfer its leadership", async () => {
  const serving = await Serving.start();
  const { localId } = serving.machine.member.replica;
  assert.equal(
    await serving.fails("Cluster/MemberRemove", encodeMemberRemoveRequest({ id: localId })),
    "2 etcdserver: re-configuration failed due to not enough started members",
  );
  assert.equal(
    await serving.fails("Cluster/MemberPromote", encodeMemberPromoteRequest({ id: localId })),
    "9 etcdserver: can only promote a learner member",
  );
  assert.equal(
    await serving.fails("Maintenance/MoveLeader", encodeMoveLeaderRequest({ targetId: 9n })),
    "9 etcdserver: bad leader transferee",
  );
});

test("only root changes the members, and a refused change is not even proposed", async () => {
  const member = await AuthenticatedMember.start();
  const { engine, membership } = member.serving.machine.member.replica;
  const learner = () => membership.members().find(({ isLearner }) => isLearner);
  const peerUrls = ["http://localhost:6380"];
  for (const [method, encode, expected] of [
    [
      "Add",
      () => encodeMemberAddRequest({ peerUrls: ["http://localhost:5380"], isLearner: true }),
      ["http://localhost:5380"],
    ],
    ["Update", () => encodeMemberUpdateRequest({ id: learner()!.id, peerUrls }), peerUrls],
    ["Remove", () => encodeMemberRemoveRequest({ id: learner()!.id }), undefined],
  ] as const) {
    const { committedIndex } = engine;
    const { error } = await member.call(`Cluster/Member${method}`, encode(), "ada");
    await member.serving.pass(100);
    assert.deepEqual(
      [method, error, engine.committedIndex],
      [method, errors.permissionDenied, committedIndex],
    );
    await member.asRoot(`Cluster/Member${method}`, encode());
    assert.deepEqual(learner()?.peerUrls, expected);
  }
});

test("only a linearizable list waits for a read index, and the same URL gets another id later", async (t) => {
  const serving = await Serving.start();
  const { id } = await addLearner(serving, "http://localhost:5380");
  await serving.call("Cluster/MemberRemove", encodeMemberRemoveRequest({ id }), () => 0);
  await serving.pass(1000);
  assert.notEqual((await addLearner(serving, "http://localhost:5380")).id, id);
  const { replica } = serving.machine.member;
  t.mock.method(replica, "read", (waiter: Parameters<typeof replica.read>[0]) =>
    waiter.failed(errors.timeout),
  );
  const [fresh, local] = [true, false].map((linearizable) =>
    serving.begin("Cluster/MemberList", encodeMemberListRequest({ linearizable })),
  );
  assert.equal(fresh!.error, errors.timeout);
  assert.deepEqual(
    decodeMemberListResponse(local!.messages[0]!).members,
    replica.membership.members().map((member) => ({ ...member })),
  );
});
