// Goal: a write through a follower takes one round trip, and no client notices that the follower has committed it
// before its leader. Method: simulated members in three zones, and a client that is much faster than their links.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, latin1ToBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import type { LocalCall } from "../../service/local-call.ts";
import { HELD_REQUESTS_MAX } from "../../service/watch-requests.ts";
import { PermissionType } from "../../wire/generated/authpb.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import { op, putRequest, rangeRequest } from "../client.ts";
import type { Machine } from "../machine.ts";
import { type Cluster, others, started } from "../testing/cluster.ts";
import { beginGet, beginPut, responseOf } from "../testing/replicas.ts";

const LINK_MILLIS = 10;
const SLOW_LINK_MILLIS = 80;
/** Covers the jitter of the links. As in etcd, one follower may apply a write a little later than the other. */
const HOP_MILLIS = 2;
/** Longer than a leader remembers that a follower was near. */
const SETTLE_MILLIS = 3500;

type Zones = { cluster: Cluster; leader: Machine; follower: Machine; third: Machine };

async function inZones(toLeaderMillis = LINK_MILLIS): Promise<Zones> {
  const cluster = await started();
  const leader = await cluster.leader();
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  for (const { id } of cluster.machines)
    cluster.network.sendDelays.set(id, id === leader.id ? LINK_MILLIS : toLeaderMillis);
  await cluster.pass(SETTLE_MILLIS);
  return { cluster, leader, follower, third };
}

const committed = ({ member }: Machine): number => member.replica.engine.committedIndex;

/** Writes through `from`, and takes the next step on `to`. */
class Client {
  token: string | undefined;
  readonly #zones: Zones;
  readonly #from: Machine;
  readonly #to: Machine;

  constructor(zones: Zones, from: Machine, to: Machine) {
    this.#zones = zones;
    this.#from = from;
    this.#to = to;
  }

  async write(method: string, request: Uint8Array): Promise<Uint8Array> {
    const { cluster, leader } = this.#zones;
    const [response] = await this.#call(this.#from, method, request);
    await cluster.pass(HOP_MILLIS);
    const isEarly = this.#from !== leader && method === "KV/Put";
    assert.equal(
      committed(this.#from) > committed(leader),
      isEarly,
      "only a write of keys is committed early",
    );
    // As in etcd, a write that overtakes the leader's commit notice carries the follower's old auth revision.
    if (this.#from === leader && method === "Auth/RoleGrantPermission") await cluster.pass(LINK_MILLIS);
    return response!;
  }

  /** Returns the revision. */
  async put(value: string): Promise<number> {
    const response = await this.write("KV/Put", pb.encodePutRequest(putRequest("k", value)));
    return pb.decodePutResponse(response).header!.revision;
  }

  async grant(): Promise<bigint> {
    const request = pb.encodeLeaseGrantRequest({ id: 0n, ttl: 600 });
    return pb.decodeLeaseGrantResponse(await this.write("Lease/LeaseGrant", request)).id;
  }

  async addUser(name: string): Promise<void> {
    const user = { ...pb.createAuthUserAddRequest(), name, password: "secret" };
    await this.write("Auth/UserAdd", pb.encodeAuthUserAddRequest(user));
    await this.write("Auth/RoleAdd", pb.encodeAuthRoleAddRequest({ name }));
    await this.write("Auth/UserGrantRole", pb.encodeAuthUserGrantRoleRequest({ user: name, role: name }));
  }

  async logIn(name: string): Promise<string> {
    const request = pb.encodeAuthenticateRequest({ name, password: "secret" });
    this.token = pb.decodeAuthenticateResponse(await this.write("Auth/Authenticate", request)).token;
    return this.token;
  }

  async next(method: string, request: Uint8Array = EMPTY): Promise<Uint8Array> {
    return Buffer.concat(await this.#call(this.#to, method, request));
  }

  /** Returns the first response on a new stream. */
  async stream(method: string, request: Uint8Array): Promise<Uint8Array> {
    const { call, requests } = this.#to.open(`/etcdserverpb.${method}`, this.#options, () => {})!;
    requests.message(request);
    await this.#await(method, call, () => call.messages.length > 0);
    call.cancel();
    return call.messages[0]!;
  }

  /** Returns the new TTL. */
  async renew(id: bigint): Promise<number> {
    const response = await this.stream("Lease/LeaseKeepAlive", pb.encodeLeaseKeepAliveRequest({ id }));
    return pb.decodeLeaseKeepAliveResponse(response).ttl;
  }

  async timeToLive(id: bigint): Promise<pb.LeaseTimeToLiveResponse> {
    const request = pb.encodeLeaseTimeToLiveRequest({ id, keys: false });
    return pb.decodeLeaseTimeToLiveResponse(await this.next("Lease/LeaseTimeToLive", request));
  }

  get #options(): { metadata: Record<string, string> } {
    return { metadata: this.token === undefined ? {} : { token: this.token } };
  }

  async #call(machine: Machine, method: string, request: Uint8Array): Promise<Uint8Array[]> {
    const call = machine.call(`/etcdserverpb.${method}`, request, () => {}, this.#options)!;
    await this.#await(method, call);
    return call.messages;
  }

  async #await(method: string, call: LocalCall, isEnough = () => false): Promise<void> {
    await this.#zones.cluster.until(method, () => call.done || isEnough());
    assert.equal(call.error, undefined, `${method}: ${call.error?.message}`);
  }
}

/** `unique` differs for each pair of members. */
type Steps = (client: Client, unique: string) => Promise<void>;

const STEPS: Readonly<Record<string, Steps>> = {
  "grant, then renew": async (client) => assert.equal(await client.renew(await client.grant()), 600),
  "grant, then ask for the TTL": async (client) =>
    assert.equal((await client.timeToLive(await client.grant())).grantedTtl, 600),
  "grant, then put with the lease": async (client) => {
    await client.next("KV/Put", pb.encodePutRequest(putRequest("k", "v", { lease: await client.grant() })));
  },
  "put with a lease, then ask for its keys": async (client) => {
    const id = await client.grant();
    await client.write("KV/Put", pb.encodePutRequest(putRequest("k", "v", { lease: id })));
    const response = await client.next(
      "Lease/LeaseTimeToLive",
      pb.encodeLeaseTimeToLiveRequest({ id, keys: true }),
    );
    assert.equal(pb.decodeLeaseTimeToLiveResponse(response).keys.length, 1);
  },
  "revoke, then renew": async (client) => {
    const id = await client.grant();
    await client.write("Lease/LeaseRevoke", pb.encodeLeaseRevokeRequest({ id }));
    assert.equal(await client.renew(id), 0);
  },
  "revoke, then ask for the TTL": async (client) => {
    const id = await client.grant();
    await client.write("Lease/LeaseRevoke", pb.encodeLeaseRevokeRequest({ id }));
    assert.equal((await client.timeToLive(id)).ttl, -1);
  },
  "put, then get": async (client) => {
    for (const serializable of [false, true]) {
      const revision = await client.put("v");
      const request = pb.encodeRangeRequest(rangeRequest("k", "", { serializable }));
      assert.equal(
        pb.decodeRangeResponse(await client.next("KV/Range", request)).kvs[0]?.modRevision,
        revision,
      );
    }
  },
  "put, then watch from now": async (client) => {
    const revision = await client.put("v");
    const value = { ...pb.createWatchCreateRequest(), key: latin1ToBytes("k") };
    const request = pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value } });
    assert.equal(
      pb.decodeWatchResponse(await client.stream("Watch/Watch", request)).header!.revision,
      revision,
    );
  },
  "put, then hash that revision": async (client) => {
    await client.next("Maintenance/HashKV", pb.encodeHashKVRequest({ revision: await client.put("v") }));
  },
  "put, then ask for the status": async (client) => {
    const revision = await client.put("v");
    assert.equal(pb.decodeStatusResponse(await client.next("Maintenance/Status")).header!.revision, revision);
  },
  "put, then save a snapshot": async (client, unique) => {
    await client.put(unique);
    assert.ok(Buffer.from(await client.next("Maintenance/Snapshot")).includes(unique), "the put is in it");
  },
};

/** Grants a user access to a key, and makes the client that user. */
async function permit(client: Client, key: string): Promise<void> {
  const token = await client.logIn("user");
  await client.logIn("root");
  const perm = { permType: PermissionType.READWRITE, key: latin1ToBytes(key), rangeEnd: EMPTY };
  await client.write(
    "Auth/RoleGrantPermission",
    pb.encodeAuthRoleGrantPermissionRequest({ name: "user", perm }),
  );
  client.token = token;
}

const AUTH_STEPS: Readonly<Record<string, Steps>> = {
  "log in, then write": async (client) => {
    await client.logIn("root");
    await client.next("KV/Put", pb.encodePutRequest(putRequest("k", "v")));
  },
  "grant a permission, then read": async (client, key) => {
    await permit(client, key);
    await client.next("KV/Range", pb.encodeRangeRequest(rangeRequest(key)));
  },
  "grant a permission, then put": async (client, key) => {
    await permit(client, key);
    await client.next("KV/Put", pb.encodePutRequest(putRequest(key, "v")));
  },
  "grant a permission, then run a transaction": async (client, key) => {
    await permit(client, key);
    const success = [op.put(putRequest(key, "v"))];
    await client.next("KV/Txn", pb.encodeTxnRequest({ compare: [], success, failure: [] }));
  },
};

async function enableAuth(zones: Zones): Promise<void> {
  const admin = new Client(zones, zones.leader, zones.leader);
  for (const name of ["root", "user"]) await admin.addUser(name);
  await admin.write("Auth/AuthEnable", EMPTY);
}

async function onAllPairs(zones: Zones, name: string, steps: Steps): Promise<void> {
  for (const from of zones.cluster.machines)
    for (const to of others(zones.cluster, from))
      await steps(new Client(zones, from, to), `${name} ${from.id} ${to.id}`);
}

for (const millis of [LINK_MILLIS, SLOW_LINK_MILLIS])
  test(`a client takes each next step on another member, with ${millis} ms to the leader`, async (t) => {
    const zones = await inZones(millis);
    for (const [name, steps] of Object.entries(STEPS))
      await t.test(name, () => onAllPairs(zones, name, steps));
    await enableAuth(zones);
    for (const [name, steps] of Object.entries(AUTH_STEPS))
      await t.test(name, () => onAllPairs(zones, name, steps));
  });

async function roundTripsOfPut(cluster: Cluster, machine: Machine): Promise<number> {
  const began = cluster.clock.now();
  await cluster.put(machine, "k", "v");
  return Math.round((cluster.clock.now() - began) / LINK_MILLIS) / 2;
}

test("a write takes one round trip through any member", async () => {
  const { cluster } = await inZones();
  for (const machine of cluster.machines) assert.equal(await roundTripsOfPut(cluster, machine), 1);
});

test("with authentication, a write on the leader does not wait for an announced put", async () => {
  const zones = await inZones(SLOW_LINK_MILLIS);
  const { clock } = zones.cluster;
  await enableAuth(zones);
  const client = new Client(zones, zones.follower, zones.leader);
  await client.logIn("root");
  await client.put("first");
  const began = clock.now();
  await client.next("KV/Put", pb.encodePutRequest(putRequest("k", "second")));
  assert.ok(clock.now() - began <= LINK_MILLIS + SLOW_LINK_MILLIS + HOP_MILLIS);
});

test("a follower whose disk becomes slow needs the two round trips of the ordinary commit notice", async () => {
  const { cluster, follower } = await inZones();
  follower.diskMillis.flush = 300;
  for (let n = 0; n < 10; n++) assert.equal(await roundTripsOfPut(cluster, follower), 2);
});

test("a read on the leader sees a write whose acknowledgement was lost", async () => {
  const { cluster, leader, follower, third } = await inZones();
  third.diskMillis.flush = 300;
  await cluster.put(follower, "k", "v");
  cluster.network.cut(follower.id, leader.id);
  const gets = [leader, third].map((machine) => beginGet(machine, "k"));
  for (const get of gets) assert.equal(await responseOf(cluster, get), "v");
});

/** The leader flushes and announces more entries than a new leader appends, and no follower receives them. */
async function announceInVain({ cluster, leader }: Zones): Promise<void> {
  for (const { id } of others(cluster, leader)) cluster.network.cut(leader.id, id);
  for (let n = 0; n < 20; n++) beginPut(leader, "k", "lost");
  await cluster.pass(LINK_MILLIS + HOP_MILLIS);
  assert.equal(leader.member.replica.engine.raft?.earlyCommit.announced, committed(leader) + 20);
}

test("a read completes in an idle cluster although its read index is lost with the leader", async () => {
  const zones = await inZones();
  const { cluster, leader, follower } = zones;
  await cluster.put(leader, "k", "kept");
  await announceInVain(zones);
  cluster.network.heal();
  const get = beginGet(follower, "k");
  await cluster.pass(LINK_MILLIS + HOP_MILLIS);
  leader.kill();
  assert.equal(await responseOf(cluster, get), "kept");
});

test("a leader without a quorum serves serializable reads, and waits again in its next term", async () => {
  const zones = await inZones();
  const { cluster, leader, follower, third } = zones;
  await cluster.put(leader, "k", "kept");
  await announceInVain(zones);
  assert.equal(await responseOf(cluster, beginGet(leader, "k", true)), "kept");
  const next = await cluster.leader([follower, third]);
  cluster.network.heal();
  await cluster.pass(500);
  next.member.replica.engine.transferLeader(leader.id);
  await cluster.pass(SETTLE_MILLIS);
  assert.ok(leader.leadsTerm > 0);
  await STEPS["put, then get"]!(new Client(zones, follower, leader), "");
});

for (const successor of ["follower", "third"] as const)
  test(`a transfer to the ${successor} keeps a write that only the follower has committed`, async () => {
    const zones = await inZones(SLOW_LINK_MILLIS);
    const { cluster, leader, follower, third } = zones;
    cluster.network.cut(leader.id, third.id);
    await new Client(zones, follower, leader).put("v");
    cluster.network.heal();
    leader.member.replica.engine.transferLeader(zones[successor].id);
    const gets = cluster.machines.map((machine) => beginGet(machine, "k"));
    for (const get of gets) assert.equal(await responseOf(cluster, get), "v");
    await cluster.until("the transfer", () => zones[successor].leadsTerm > 0);
    await cluster.put(leader, "k", "after");
    assert.equal(new Set(await cluster.hashes()).size, 1);
  });

/** A stream of watches of the key "k". */
function watchStream(machine: Machine) {
  const { call, requests } = machine.open("/etcdserverpb.Watch/Watch", {}, () => {})!;
  const send = (requestUnion: pb.WatchRequest["requestUnion"]) =>
    requests.message(pb.encodeWatchRequest({ requestUnion }));
  const responses = () => call.messages.map((bytes) => pb.decodeWatchResponse(bytes));
  return {
    send,
    responses,
    watch: (startRevision = 0) =>
      send({
        case: "createRequest",
        value: { ...pb.createWatchCreateRequest(), key: latin1ToBytes("k"), startRevision },
      }),
    valuesOf: (id: bigint) =>
      responses()
        .flatMap(({ watchId, events }) => (watchId === id ? events : []))
        .map(({ kv }) => Buffer.from(kv!.value).toString()),
  };
}

test("requests that no announced entry can change do not wait for one", async () => {
  const zones = await inZones(SLOW_LINK_MILLIS);
  const { leader, follower } = zones;
  const client = new Client(zones, follower, leader);
  const lease = await client.grant();
  const revision = (await client.put("v")) - 1;
  const stream = watchStream(leader);
  stream.watch(revision + 1);
  stream.send({ case: "cancelRequest", value: { watchId: 0n } });
  stream.watch(revision);
  stream.send({ case: "progressRequest", value: {} });
  await zones.cluster.pass(HOP_MILLIS);
  assert.deepEqual(
    stream.responses().map(({ watchId }) => watchId),
    [0n, 0n, 1n, -1n],
  );
  await client.timeToLive(lease);
  await client.next(
    "KV/Range",
    pb.encodeRangeRequest(rangeRequest("k", "", { serializable: true, revision })),
  );
  assert.ok(committed(leader) < committed(follower));
});

test("each watch from now starts where it arrived, although the leader applies all writes in one batch", async () => {
  const { cluster, leader, follower, third } = await inZones();
  const stream = watchStream(leader);
  // The first acknowledgement that arrives then covers all three writes.
  for (const { id } of [follower, third]) cluster.network.cut(id, leader.id);
  for (const value of ["a", "b", "c"]) {
    beginPut(leader, "k", value);
    await cluster.pass(2 * LINK_MILLIS);
    stream.watch();
  }
  stream.watch(1);
  assert.equal(committed(follower), committed(leader) + 3);
  cluster.network.heal();
  await cluster.put(leader, "k", "d");
  await cluster.pass(200);
  assert.deepEqual(
    [0n, 1n, 2n, 3n].map((id) => stream.valuesOf(id).join("")),
    ["bcd", "cd", "d", "abcd"],
  );
});

test("a watch from now sees the write with which a new leader replaces the announced entries", async () => {
  const zones = await inZones();
  const { cluster, leader, follower, third } = zones;
  await announceInVain(zones);
  const stream = watchStream(leader);
  // The wait must outlast the election.
  Object.assign(leader.member.replica.options, { electionMillis: 20_000 });
  stream.watch();
  await cluster.put(await cluster.leader([follower, third]), "k", "new");
  cluster.network.heal();
  await cluster.pass(11_000);
  assert.deepEqual(stream.valuesOf(0n), ["new"]);
});

test("watches from now wait neither in large numbers nor for a lost quorum", async () => {
  const zones = await inZones();
  await announceInVain(zones);
  const stream = watchStream(zones.leader);
  for (let n = 0; n < HELD_REQUESTS_MAX + 2; n++) stream.watch();
  assert.equal(stream.responses().length, HELD_REQUESTS_MAX + 1);
  await zones.cluster.pass(1000);
  assert.equal(stream.responses().length, HELD_REQUESTS_MAX + 2);
});

/** Both followers are lost just after one has acknowledged a write. */
async function withSurvivingLeader(): Promise<Zones> {
  const zones = await inZones(SLOW_LINK_MILLIS);
  const { cluster, leader, follower, third } = zones;
  const client = new Client(zones, follower, leader);
  await cluster.put(leader, "k", "committed");
  const lease = await client.grant();
  await client.write("KV/Put", pb.encodePutRequest(putRequest("k", "acknowledged", { lease })));
  for (const machine of [follower, third]) {
    cluster.network.cut(machine.id, leader.id);
    machine.kill();
  }
  return zones;
}

for (const state of ["still leads", "has stepped down", "has restarted"])
  test(`the snapshot of a surviving leader that ${state} has every acknowledged write`, async () => {
    const zones = await withSurvivingLeader();
    const { cluster, leader } = zones;
    if (state !== "still leads") await cluster.pass(3000);
    if (state === "has restarted") {
      leader.kill();
      await cluster.finish("a start", leader.start());
    }
    const client = new Client(zones, leader, leader);
    for (let n = 0; n < 2; n++) {
      const file = Buffer.from(await client.next("Maintenance/Snapshot"));
      assert.ok(file.includes("committed") && file.includes("acknowledged"));
    }
    const { engine, store } = leader.member.replica;
    assert.equal(engine.isLeader, state === "still leads");
    assert.deepEqual([store.currentRevision, store.readers], [2, 0], "its own state is unchanged");
  });

test("a survivor copies its index for one snapshot at a time", async () => {
  const { cluster, leader } = await withSurvivingLeader();
  await cluster.pass(3000);
  const calls = [0, 1].map(() => leader.call("/etcdserverpb.Maintenance/Snapshot", EMPTY, () => {})!);
  await cluster.until("both end", () => calls.every(({ done }) => done));
  assert.deepEqual(
    calls.map(({ error }) => error),
    [undefined, errors.tooManyRequests],
  );
});

for (const end of ["stop", "kill"] as const)
  test(`--force-new-cluster keeps every acknowledged write after a ${end} of the surviving leader`, async () => {
    const { cluster, leader } = await withSurvivingLeader();
    await cluster.finish(end, Promise.resolve(leader[end]()));
    leader.memberOptions = { ...leader.memberOptions, forceNewCluster: true };
    await cluster.finish("a start", leader.start());
    assert.equal(await cluster.get(await cluster.leader([leader]), "k"), "acknowledged");
  });

test("one member with EarlyCommit=false ends all announcements, as a follower and as the leader", async () => {
  const { cluster, leader, follower, third } = await inZones();
  await cluster.finish("a stop", third.stop());
  third.memberOptions = { ...third.memberOptions, earlyCommit: false };
  await cluster.finish("a start", third.start());
  await cluster.pass(SETTLE_MILLIS);
  for (const machine of [follower, third]) assert.equal(await roundTripsOfPut(cluster, machine), 2);
  leader.member.replica.engine.transferLeader(third.id);
  await cluster.pass(SETTLE_MILLIS);
  for (const machine of [follower, leader]) assert.equal(await roundTripsOfPut(cluster, machine), 2);
  assert.equal(third.member.replica.engine.raft?.earlyCommit.announced, 0);
});
