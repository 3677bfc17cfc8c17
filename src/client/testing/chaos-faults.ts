// The faults of a chaos test. Each returns whether it has had the effect that it is meant to test, which another fault
// or an election can prevent. A fault must restart the members that it has stopped; the caller heals the network.
import { BoundSocket } from "node:net";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { SeededRandom } from "../../sim/random.ts";
import type { CairnMember } from "../../testkit/types.ts";
import { LostError } from "../index.ts";
import { type ChaosCluster, TOKEN_TTL_SECONDS } from "./chaos-cluster.ts";
import type { Traffic } from "./chaos-traffic.ts";
import { passing, WRITE_KINDS } from "./ledger.ts";
import { LOCK_TTL_SECONDS } from "./rivals.ts";

export type Scene = {
  readonly world: ChaosCluster;
  readonly traffic: Traffic;
  readonly random: SeededRandom;
  /** Lets the fault last for a drawn time, during which other faults may strike. */
  linger(): Promise<void>;
};
export type Fault = (scene: Scene) => Promise<boolean>;

/** A member sends a watch about 1 MiB of past events in each turn, so these writes need several turns. */
const BACKLOG_WRITES = 3;
const BACKLOG_VALUE_BYTES = 530_000;
const ROLE_CHANGES = 3;

export const FAULTS: Readonly<Record<string, Fault>> = {
  async leaderDown(scene) {
    const { cluster } = scene.world;
    const leader = await cluster.leader();
    await leader[scene.random.pick(["kill", "stop"] as const)]();
    const isReplaced = await holdingPorts([leader], () => outlasts(scene, leader));
    await leader.start();
    return isReplaced;
  },

  async leaderPartitioned(scene) {
    const leader = await scene.world.cluster.leader();
    scene.world.faults.partition(leader);
    return await outlasts(scene, leader);
  },

  async quorumLost({ world, traffic, random, linger }) {
    const { members } = world.cluster;
    const spared = random.once(2) ? random.pick(members) : undefined;
    const down = members.filter((member) => member !== spared);
    await Promise.all(down.map((member) => member.kill()));
    const count = await holdingPorts(down, async () => {
      const reading = traffic.bystander.count("", { timeoutMillis: 300 }).catch(passing);
      const result = await world.finish("a read without a quorum", reading);
      await linger();
      return result;
    });
    for (const member of down) await member.start();
    return count === undefined;
  },

  async streamsBroken({ world, traffic, linger }) {
    const before = traffic.readers.interruptions;
    world.faults.disconnect();
    await linger();
    return traffic.readers.interruptions > before;
  },

  /** The connection breaks while the members flush a write, so that it is applied and its response is lost. */
  async responsesLost({ world, traffic }) {
    const { bystander, ledger } = traffic;
    for (const kind of WRITE_KINDS) {
      await world.finish("a write", traffic.write(bystander));
      world.faults.slowDisk(100);
      const writing = ledger.write(bystander, kind);
      world.background(writing);
      await world.pass(10);
      world.faults.disconnect(bystander);
      world.faults.slowDisk(0);
      const { outcome, receipt } = await world.finish("a write without a response", writing);
      const entry = await world.finish("a read", bystander.get(receipt).catch(passing));
      if (outcome !== "unknown" || entry === undefined) return false;
    }
    return true;
  },

  async eventsCompacted(scene) {
    const { world, traffic } = scene;
    const before = traffic.readers.compactions;
    cutOffReaders(scene);
    await world.finish("a write", traffic.write(traffic.bystander));
    await scene.linger();
    await world.finish("a compaction", traffic.compact());
    world.heal();
    await traffic.recover();
    return traffic.readers.compactions.every((count, at) => count > before[at]!);
  },

  /** The streams break again while the watches catch up. */
  async backlogInterrupted(scene) {
    const { world, traffic } = scene;
    cutOffReaders(scene);
    let last = 0;
    for (let n = 0; n < BACKLOG_WRITES; n++) {
      const writing = traffic.write(traffic.bystander, "txn", BACKLOG_VALUE_BYTES);
      last = (await world.finish("a large write", writing)).revision!;
    }
    let wasBehind = false;
    traffic.readers.onEvents = () => {
      traffic.readers.onEvents = undefined;
      for (const client of traffic.watching) world.linkOf(client).disconnect();
      // By the next turn, the readers have taken the responses that had already arrived.
      world.clock.after(0, () => {
        wasBehind = !traffic.readers.haveReached(last).some(Boolean);
      });
    };
    world.heal();
    await traffic.recover();
    return wasBehind;
  },

  async holderIsolated({ world, traffic: { rivals }, linger }) {
    rivals.keepsLock = true;
    await world.until("taking the lock", () => rivals.holder?.lock.held === true);
    const { client, lock } = rivals.holder!;
    world.faults.isolate(client);
    const isReplaced = await world.pass(3 * LOCK_TTL_SECONDS * 1000, () => rivals.holder!.lock !== lock);
    rivals.keepsLock = false;
    await linger();
    return isReplaced && lock.signal.reason instanceof LostError;
  },
};

export const TOKEN_FAULTS: Readonly<Record<string, Fault>> = {
  tokenExpired(scene) {
    const expire = () => scene.world.pass(TOKEN_TTL_SECONDS * 1000 + 1);
    return isRefusedAfter(scene, expire, errors.invalidAuthToken);
  },

  /** The streams reconnect during a series of changes, so that a new token can be stale before its first use. */
  async roleChanged(scene) {
    const { world, traffic, random } = scene;
    const series = async (): Promise<void> => {
      for (let n = 0; n < ROLE_CHANGES; n++) await traffic.changeRole();
    };
    const change = async (): Promise<void> => {
      world.faults.slowDisk(random.between(1, 30));
      for (const client of [...traffic.workers, ...traffic.watching]) world.linkOf(client).disconnect();
      await world.finish("the changes of a role", series());
      world.faults.slowDisk(0);
    };
    // A simple token stays valid, and its user has the new permissions at once.
    return (await isRefusedAfter(scene, change, errors.authOldRevision)) || world.tokens === "simple";
  },
};

/** Short faults that strike while another one lingers. */
export function strike({ world, traffic, random }: Scene): void {
  const link = world.linkOf(random.pick([...traffic.workers, ...traffic.watching]));
  const strikes = [
    () => link.disconnect(),
    () => link.isolate(),
    () => world.faults.disconnect(),
    () => world.faults.slowDisk(random.between(1, 300), random.pick(world.cluster.members)),
    () => world.background(traffic.compact()),
    ...(world.tokens === "none" ? [] : [() => world.background(traffic.changeRole())]),
  ];
  random.pick(strikes)();
}

/** Returns whether another member has become the leader while the fault lasted. */
async function outlasts({ world, linger }: Scene, leader: CairnMember): Promise<boolean> {
  await linger();
  world.faults.slowDisk(0);
  return (await world.cluster.leader()) !== leader;
}

function cutOffReaders({ world, traffic }: Scene): void {
  for (const client of traffic.watching) {
    world.linkOf(client).isolate();
    world.linkOf(client).disconnect();
  }
}

/** Returns whether a member has refused a token that was issued before `change`. The write must succeed anyway. */
async function isRefusedAfter(
  { world, traffic, random }: Scene,
  change: () => Promise<unknown>,
  refusal: EtcdError,
): Promise<boolean> {
  const { bystander, refusals } = traffic;
  await world.finish("a login", bystander.authenticate().catch(passing));
  await change();
  refusals.length = 0;
  await world.finish("a write with an old token", traffic.write(bystander, random.pick(WRITE_KINDS)));
  return refusals.some((error) => error.is(refusal));
}

/** A test in another process could take the port of a member that is down. A bound socket still refuses connections. */
async function holdingPorts<T>(down: readonly { endpoint: string }[], work: () => Promise<T>): Promise<T> {
  using held = new DisposableStack();
  for (const { endpoint } of down)
    held.use(new BoundSocket({ host: "127.0.0.1", port: Number(endpoint.split(":").at(-1)) }));
  return await work();
}
