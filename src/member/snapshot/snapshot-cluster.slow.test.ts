// Goal: a new or lagging member catches up from the leader's snapshot while the cluster serves clients, and requests to
// that member complete correctly. Method: three members on simulated disks, one simulated clock, and a network that the
// test can cut.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { MemberId, Revision } from "../../base/brand.ts";
import { isEtcdError } from "../../base/errors.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import { messageFromWire, messageToWire } from "../../core/raft/wire-message.ts";
import type { EventBatch, Watcher } from "../../core/watch/hub.ts";
import { watchRange } from "../../core/watch/hub.ts";
import { sleep } from "../../ports/clock.ts";
import { HealthService } from "../../service/health.ts";
import { LocalCall } from "../../service/local-call.ts";
import { methodTable } from "../../service/methods.ts";
import { rangeRequest } from "../../sim/client.ts";
import type { Machine } from "../../sim/machine.ts";
import { SIM_LOG_LIMITS } from "../../sim/machine.ts";
import { raftOf } from "../../sim/raft-of.ts";
import { Cluster, others } from "../../sim/testing/cluster.ts";
import {
  createPutRequest,
  decodeRangeResponse,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { encodeClusterMemberAttrSetRequest } from "../../wire/generated/membershippb.ts";
import { decodeMessage, encodeMessage } from "../../wire/generated/raftpb.ts";
import type { Member } from "../member.ts";
import { type InitialCluster, newCluster } from "../membership/initial-cluster.ts";
import { proposeMemberChange } from "../membership/member-change.ts";
import { publish } from "../membership/publish.ts";
import type { PeerVersions, SnapshotBody, TransportReceiver } from "../network/transport.ts";
import { requestTimeoutMillis } from "../options.ts";
import { RequestField } from "../requests/request.ts";
import { digest, FORMS, type Form, propose } from "../testing/snapshots.ts";
import { COPY_FORMAT } from "./copy-format.ts";

/** Replaces the network's transfer of snapshots with one that the test can observe, delay and refuse. */
class Transfers {
  /** The members that received a snapshot completely, once for each snapshot. */
  readonly #receivedBy: MemberId[] = [];
  readonly #cluster: Cluster;
  readonly receivers = new Map<MemberId, TransportReceiver>();
  /** Forms of the snapshots received completely. */
  readonly forms = new Set<Form>();
  /** Transfer time of one chunk of a snapshot. */
  chunkMillis = 0;
  /** The version of the copy format that members announce. */
  copyFormat: number;
  /** How many more snapshots in the copy format will fail, as if the receiver did not understand the format. */
  copiesToRefuse = 0;
  /** How many more snapshots will fail, in any format. */
  transfersToFail = 0;
  /** How many more requests for a member's format will fail. */
  probesToFail = 0;
  /** Delays the response to the request that precedes a snapshot. */
  versionsGate: Promise<void> | undefined;

  constructor(cluster: Cluster, form: Form) {
    this.#cluster = cluster;
    this.copyFormat = form === "copy" ? COPY_FORMAT : 0;
    const attach = cluster.network.attach.bind(cluster.network);
    cluster.network.attach = (receiver, ...rest) => {
      this.receivers.set(receiver.localId, receiver);
      const network = attach(receiver, ...rest);
      const sendSnapshot = (message: Message, body: SnapshotBody): void => void this.#send(message, body);
      const versions = async (): Promise<PeerVersions> => {
        if (this.probesToFail-- > 0) throw new Error("connection reset by peer");
        return {
          server: "3.7.4",
          cluster: "3.7.0",
          cairn: { version: "0.0.0", conditions: [], copyFormat: this.copyFormat },
        };
      };
      return {
        ...network,
        transport: { ...network.transport, sendSnapshot },
        peers: { ...network.peers, versions: () => this.versionsGate?.then(versions) ?? versions() },
      };
    };
  }

  countOf(machine: Machine): number {
    return this.#receivedBy.filter((id) => id === machine.id).length;
  }

  async #send(original: Message, body: SnapshotBody): Promise<void> {
    const message = messageFromWire(decodeMessage(encodeMessage(messageToWire(original))));
    assert.ok(typeof message !== "string");
    const { from, to } = message;
    let failed = true;
    try {
      const receiver = this.receivers.get(to);
      if (receiver !== undefined && !this.#cluster.network.isCut(from, to)) {
        if (this.transfersToFail-- > 0) throw new Error("failed");
        if (body.isCopy && this.copiesToRefuse-- > 0) throw new Error("refused");
        await receiver.receiveSnapshot(message, this.#slowly(body));
        this.#receivedBy.push(to);
        this.forms.add(body.isCopy ? "copy" : "database");
        failed = false;
      }
    } catch {}
    body.close();
    this.receivers.get(from)!.reportSnapshot(to, failed);
  }

  async *#slowly(body: SnapshotBody): AsyncGenerator<Uint8Array> {
    let bytes = 0;
    for await (const chunk of body.chunks()) {
      if (this.chunkMillis > 0) await sleep(this.#cluster.clock, this.chunkMillis);
      bytes += chunk.length;
      yield chunk.slice();
    }
    assert.equal(bytes, body.bytesTotal ?? bytes, "a body has the announced length");
  }
}

async function threeMembers(form: Form) {
  const cluster = new Cluster(3, { catchUpEntries: 20 });
  const transfers = new Transfers(cluster, form);
  await cluster.start();
  await cluster.until("a cluster version", () =>
    cluster.machines.every(({ member }) => member.replica.membership.version !== undefined),
  );
  const leading = await cluster.leader();
  const lagging = others(cluster, leading)[0]!;
  const isolate = (): void =>
    cluster.network.partition([[lagging.id], others(cluster, lagging).map(({ id }) => id)]);
  return { cluster, transfers, leader: leading.member, lagging, isolate };
}

async function put(cluster: Cluster, member: Member, key: string, value: string): Promise<void> {
  const request = createPutRequest();
  request.key = Buffer.from(key);
  request.value = Buffer.from(value);
  await cluster.finish("a put", propose(member, RequestField.Put, encodePutRequest(request)));
}

async function putMany(cluster: Cluster, member: Member, prefix: string, keys: number): Promise<void> {
  for (let n = 0; n < keys; n++) await put(cluster, member, `${prefix}${n}`, `${prefix}-${n}`.repeat(20));
}

/** The state that clients can see, as one string. */
function describe(member: Member): string {
  const { store, reader, membership, engine } = member.replica;
  const job = store.hashKv(0 as Revision);
  assert.ok(!isEtcdError(job));
  while (!job.step(1000, reader));
  const { voters, learners } = raftOf(engine).confState;
  const parts = [
    store.currentRevision,
    job.result,
    membership.members(),
    membership.version,
    [...voters].sort(),
    learners,
  ];
  return JSON.stringify(parts, (_, value) => (typeof value === "bigint" ? String(value) : value));
}

function caughtUp(cluster: Cluster, leader: Member, machine: Machine): Promise<void> {
  const { engine } = leader.replica;
  return cluster.until(
    "the member catches up",
    () =>
      machine.member.replica.engine.appliedIndex === engine.appliedIndex &&
      engine.appliedIndex === engine.committedIndex,
  );
}

for (const form of FORMS)
  test(`a running member that missed more entries than the log keeps gets a snapshot, and its watchers get all events (${form})`, async () => {
    const { cluster, transfers, leader, lagging, isolate } = await threeMembers(form);
    await putMany(cluster, leader, "early/", 10);
    await caughtUp(cluster, leader, lagging);
    const seen: string[] = [];
    const sink = {
      full: false,
      events: (_watcher: Watcher, batch: EventBatch) =>
        void seen.push(`${batch.revision}:${batch.parts.length}`),
      compacted: (_watcher: Watcher, revision: number) => void seen.push(`compacted ${revision}`),
      unreadable: (_watcher: Watcher, error: Error) => assert.fail(error),
    };
    const all = watchRange(new Uint8Array(0), Uint8Array.of(0));
    const now = { startRevision: 0, filters: 0, prevKv: false };
    lagging.member.replica.hub.add(sink, 1n, all, now);
    isolate();
    await putMany(cluster, leader, "late/", 200);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    assert.ok(
      leader.replica.log.raft.firstIndex() > lagging.member.replica.engine.appliedIndex + 1,
      "the log begins after the member's last entry",
    );
    cluster.network.heal();
    await caughtUp(cluster, leader, lagging);
    assert.equal(transfers.countOf(lagging), 1);
    assert.deepEqual([...transfers.forms], [form]);
    assert.equal(describe(lagging.member), describe(leader));
    await cluster.until("synced watchers", () => lagging.member.replica.hub.slowWatcherCount === 0);
    const events = seen.reduce((sum, text) => sum + Number(text.split(":")[1]), 0);
    assert.equal(events, 200, seen.join(" "));
    await putMany(cluster, leader, "after/", 3);
    await caughtUp(cluster, leader, lagging);
    assert.equal(describe(lagging.member), describe(leader));
    assert.equal(seen.length > 0 && seen.at(-1), `${leader.replica.store.currentRevision}:1`);
  });

for (const form of FORMS)
  test(`a watcher whose revisions were compacted while its member was cut off gets the compaction error (${form})`, async () => {
    const { cluster, leader, lagging, isolate } = await threeMembers(form);
    await caughtUp(cluster, leader, lagging);
    const compactions: number[] = [];
    const sink = {
      full: false,
      events() {},
      compacted: (_: Watcher, revision: number) => void compactions.push(revision),
      unreadable: (_watcher: Watcher, error: Error) => assert.fail(error),
    };
    const range = watchRange(Buffer.from("k"), new Uint8Array(0));
    lagging.member.replica.hub.add(sink, 1n, range, { startRevision: 0, filters: 0, prevKv: false });
    isolate();
    await putMany(cluster, leader, "k", 60);
    const revision = leader.replica.store.currentRevision;
    const compaction = encodeCompactionRequest({ revision, physical: false });
    await cluster.finish("a proposal", propose(leader, RequestField.Compaction, compaction));
    await cluster.until("a compaction", () => !leader.replica.store.compactionPending);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    cluster.network.heal();
    await cluster.until("the compaction error", () => compactions.length > 0);
    assert.deepEqual(compactions, [revision]);
    assert.equal(lagging.member.replica.store.compactedRevision, revision);
  });

for (const form of FORMS)
  test(`a new, empty member joins by a snapshot, and again after a restart (${form})`, async () => {
    const { cluster, transfers, leader } = await threeMembers(form);
    await putMany(cluster, leader, "k/", 150);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    const url = "http://d:2380";
    const urls = new Map([["d", [url]]]);
    const { localId, members } = newCluster(urls, "d", "token", digest.sha1);
    const member = { ...members[0]!, name: "", isLearner: true };
    const added = new Promise<void>((resolve, reject) =>
      proposeMemberChange(
        leader.replica,
        { kind: "add", member },
        { changed: () => resolve(), failed: (error) => reject(new Error(error.message)) },
      ),
    );
    await cluster.finish("a new member", added);
    const initial: InitialCluster = {
      kind: "join",
      clusterId: leader.replica.membership.clusterId,
      localId,
      members: leader.replica.membership.members(),
    };
    const node = await cluster.join("d", url, initial);
    await caughtUp(cluster, leader, node);
    assert.equal(transfers.countOf(node), 1);
    assert.deepEqual([...transfers.forms], [form]);
    assert.equal(describe(node.member), describe(leader));
    node.kill();
    await cluster.finish("a start", node.start());
    await putMany(cluster, leader, "more/", 5);
    await caughtUp(cluster, leader, node);
    assert.equal(transfers.countOf(node), 1, "the log continues after the snapshot");
    assert.equal(describe(node.member), describe(leader));
  });

for (const form of FORMS)
  test(`during a slow snapshot the cluster accepts writes, and the log keeps the entries that the receiver needs next (${form})`, async () => {
    const { cluster, transfers, leader, lagging, isolate } = await threeMembers(form);
    isolate();
    await putMany(cluster, leader, "k/", 300);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    cluster.network.heal();
    transfers.chunkMillis = 3000;
    const applied = lagging.member.replica.engine.appliedIndex;
    await cluster.until("a snapshot", () => leader.replica.store.compactionHeld);
    await putMany(cluster, leader, "meanwhile/", 100);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    assert.equal(lagging.member.replica.engine.appliedIndex, applied, "the snapshot is still in transit");
    transfers.chunkMillis = 0;
    await caughtUp(cluster, leader, lagging);
    assert.equal(transfers.countOf(lagging), 1, "a second one is not needed");
    assert.equal(describe(lagging.member), describe(leader));
  });

test("the leader continues after the snapshot that it has sent, which is newer than raft has asked for", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  isolate();
  await putMany(cluster, leader, "k/", 100);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  let respond = (): void => {};
  transfers.versionsGate = new Promise((resolve) => {
    respond = resolve;
  });
  cluster.network.heal();
  const engine = raftOf(leader.replica.engine);
  await cluster.until("a MsgSnap", () => engine.statusJson().includes("StateSnapshot"));
  await putMany(cluster, leader, "meanwhile/", 100);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  // While a member installs a snapshot, it responds only to heartbeats.
  const receiver = transfers.receivers.get(leader.replica.localId)!;
  const { receive } = receiver;
  receiver.receive = (message) => (message.type === MessageType.MsgAppResp ? undefined : receive(message));
  respond();
  await caughtUp(cluster, leader, lagging);
  await cluster.pass(1000);
  assert.equal(transfers.countOf(lagging), 1);
});

test("a snapshot ends the waits for the entries that it contains", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  isolate();
  await putMany(cluster, leader, "k/", 100);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  const { appliedWaits, engine } = lagging.member.replica;
  let isReady = false;
  const waiter = { ready: () => (isReady = true), failed: () => {} };
  appliedWaits.add(engine.appliedIndex + 1, Number.POSITIVE_INFINITY, waiter);
  cluster.network.heal();
  await caughtUp(cluster, leader, lagging);
  assert.deepEqual([transfers.countOf(lagging), isReady], [1, true]);
});

test("the log keeps its entries for as long as the receiver of a snapshot is catching up", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  isolate();
  await putMany(cluster, leader, "k/", 300);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  cluster.network.heal();
  await caughtUp(cluster, leader, lagging);
  const receiver = transfers.receivers.get(lagging.id)!;
  const { receive } = receiver;
  let allowed = leader.replica.engine.appliedIndex;
  receiver.receive = (message) => {
    const entries = message.entries.filter(({ index }) => index <= allowed);
    return entries.length === 0 && message.entries.length > 0 ? undefined : receive({ ...message, entries });
  };
  await putMany(cluster, leader, "later/", 60);
  for (let step = 0; step < 7; step++, allowed++) await cluster.pass(10_000);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  receiver.receive = receive;
  await caughtUp(cluster, leader, lagging);
  assert.equal(transfers.countOf(lagging), 1);
  await cluster.pass(3000);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  assert.ok(leader.replica.log.raft.firstIndex() > allowed + 1, "afterwards the entries are dropped");
});

test("a snapshot takes the time that the bandwidth of a simulated link allows, and is sent once", async () => {
  const cluster = new Cluster(3, { catchUpEntries: 20 });
  await cluster.start();
  const leading = await cluster.leader();
  const [leader, lagging] = [leading.member, others(cluster, leading)[0]!];
  lagging.kill();
  for (let n = 0; n < 100; n++) await put(cluster, leader, `k/${n}`, "v".repeat(2000));
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  cluster.network.conditions.bytesPerMilli = 50;
  const began = cluster.clock.now();
  await cluster.finish("a start", lagging.start());
  await putMany(cluster, leader, "meanwhile/", 100);
  await caughtUp(cluster, leader, lagging);
  assert.ok(cluster.clock.now() - began >= (100 * 2000) / 50);
  assert.equal(cluster.network.counts.snapshots, 1);
});

test("a snapshot whose next entries are gone does not use up the space of a newer one", async () => {
  const { cluster, leader } = await threeMembers("copy");
  const { log } = leader.replica;
  const advance = async (): Promise<void> => {
    await putMany(cluster, leader, "k/", 40);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  };
  const older = log.raft.lastIndex();
  await advance();
  const newer = log.raft.lastIndex();
  for (const index of [older, newer]) log.keepEntriesAfter(index);
  await advance();
  assert.equal(log.raft.firstIndex(), newer + 1);
});

test("the store that a snapshot replaces does not stay in memory", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  for (let round = 1; round <= 2; round++) {
    const replaced = new WeakRef(lagging.member.replica.store);
    // The leader keeps its entries for a while after it has sent a snapshot.
    if (round > 1) await cluster.pass(35_000);
    isolate();
    await putMany(cluster, leader, "k/", 50);
    await cluster.finish("a checkpoint", leader.housekeeping.checkpointNow());
    cluster.network.heal();
    await caughtUp(cluster, leader, lagging);
    assert.equal(transfers.countOf(lagging), round);
    await turn();
    setFlagsFromString("--expose-gc");
    runInNewContext("gc")();
    assert.ok(replaced.deref() === undefined, `round ${round}`);
  }
});

type Reading = { cluster: Cluster; lagging: Machine; call: LocalCall; before: number };

/** Sets up a member whose state is replaced by a snapshot while a client has not yet read a long list response. */
async function readingOverSnapshot(form: Form): Promise<Reading> {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers(form);
  for (let n = 0; n < 100; n++) await put(cluster, leader, `k/${n}`, String(n).padEnd(45_000, "."));
  await caughtUp(cluster, leader, lagging);
  isolate();
  const methods = methodTable(lagging.member, new HealthService());
  const method = methods.get("/etcdserverpb.KV/Range")!;
  assert.ok(method.kind === "unary");
  const call = new LocalCall({ reading: false });
  const request = { ...rangeRequest("k/", "k0"), serializable: true };
  method.handle(call, encodeRangeRequest(request));
  const before = lagging.member.replica.store.currentRevision;
  await cluster.until("a reader", () => lagging.member.replica.store.readers > 0);
  const deletion = { key: Buffer.from("k/"), rangeEnd: Buffer.from("k0"), prevKv: false };
  await cluster.finish(
    "a proposal",
    propose(leader, RequestField.DeleteRange, encodeDeleteRangeRequest(deletion)),
  );
  await putMany(cluster, leader, "k/", 50);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  cluster.network.heal();
  await caughtUp(cluster, leader, lagging);
  assert.equal(transfers.countOf(lagging), 1);
  assert.deepEqual([...transfers.forms], [form]);
  return { cluster, lagging, call, before };
}

for (const form of FORMS)
  test(`a long list that started before a snapshot keeps its revision to the end (${form})`, async () => {
    const { call, before } = await readingOverSnapshot(form);
    while (!call.done) {
      call.read(1);
      await turn();
    }
    const { kvs, header } = decodeRangeResponse(call.messages[0]!);
    assert.deepEqual([header!.revision, kvs.length], [before, 100]);
    for (const { key, value } of kvs)
      assert.equal(Buffer.from(value).toString(), Buffer.from(key).toString().slice(2).padEnd(45_000, "."));
  });

for (const form of FORMS)
  test(`a long list that its client does not read does not keep the replaced state forever (${form})`, async () => {
    const { cluster, lagging, call } = await readingOverSnapshot(form);
    const files = await lagging.disk.list("/data/member/cairn");
    await cluster.pass(61_000);
    call.read(1);
    assert.equal(call.error?.message, "etcdserver: mvcc: required revision has been compacted");
    await cluster.until("no readers", () => lagging.member.replica.store.readers === 0);
    await cluster.pass(SIM_LOG_LIMITS.supersededMillis);
    const left = await lagging.disk.list("/data/member/cairn");
    assert.ok(left.length < files.length, `${files.join(" ")} became ${left.join(" ")}`);
  });

test("a member whose name came with a snapshot counts as published, although its proposal gets no result", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  await caughtUp(cluster, leader, lagging);
  isolate();
  const member = lagging.member;
  const published = publish(member.replica);
  const began = cluster.clock.now();
  const memberAttributes = {
    name: member.replica.options.name,
    clientUrls: [...member.replica.options.clientUrls],
  };
  const attributes = encodeClusterMemberAttrSetRequest({
    memberId: member.replica.localId,
    memberAttributes,
  });
  await cluster.finish("a proposal", propose(leader, RequestField.ClusterMemberAttrSet, attributes));
  await putMany(cluster, leader, "k/", 100);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  cluster.network.heal();
  await cluster.finish("publishing", published);
  assert.equal(transfers.countOf(lagging), 1);
  assert.ok(
    cluster.clock.now() - began < requestTimeoutMillis(member.replica.options),
    "not by trying again",
  );
});

for (const [what, changes, form] of [
  ["announces an older format of copies", { copyFormat: COPY_FORMAT - 1 }, "database"],
  ["announces a newer format of copies", { copyFormat: COPY_FORMAT + 1 }, "database"],
  ["cannot be asked for its format at first", { probesToFail: 20 }, "copy"],
  ["can never be asked for its format", { probesToFail: Number.POSITIVE_INFINITY }, "database"],
  ["refuses one copy", { copiesToRefuse: 1 }, "copy"],
  ["refuses every copy", { copiesToRefuse: Number.POSITIVE_INFINITY }, "database"],
] as const)
  test(`a member that ${what} is brought up to date with a ${form}`, async () => {
    const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
    await caughtUp(cluster, leader, lagging);
    isolate();
    await putMany(cluster, leader, "late/", 200);
    await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
    Object.assign(transfers, changes);
    cluster.network.heal();
    await caughtUp(cluster, leader, lagging);
    assert.deepEqual([...transfers.forms], [form]);
    assert.equal(describe(lagging.member), describe(leader));
  });

test("the pause after failed snapshots ends when the leader has repaired its own damage", async () => {
  const { cluster, transfers, leader, lagging, isolate } = await threeMembers("copy");
  await caughtUp(cluster, leader, lagging);
  isolate();
  await putMany(cluster, leader, "late/", 200);
  await cluster.finish("reclaiming", leader.housekeeping.reclaimNow());
  transfers.transfersToFail = 9;
  cluster.network.heal();
  await cluster.until("the failures", () => transfers.transfersToFail === 0, 60_000);
  await cluster.pass(5000);
  assert.equal(transfers.countOf(lagging), 0);
  leader.replica.ownDamage.repaired.emit();
  await cluster.until("the snapshot", () => transfers.countOf(lagging) === 1, 2000);
});
