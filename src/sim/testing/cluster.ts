// A cluster of real members on one simulated clock and network, for tests. It advances time until a condition
// holds, calls any member, and adds members later. On Raft, a broken promise (check/promises.ts) fails the test.
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import type { EtcdError } from "../../base/errors.ts";
import type { InitialCluster } from "../../member/membership/initial-cluster.ts";
import type { MemberOptions } from "../../member/options.ts";
import { nodeDigest } from "../../node/digest.ts";
import { type Fields, silentLogger } from "../../ports/logger.ts";
import {
  decodeHashKVResponse,
  decodePutResponse,
  decodeRangeResponse,
  encodeHashKVRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { PromiseChecks } from "../check/promises.ts";
import { putRequest, rangeRequest } from "../client.ts";
import { SimClock } from "../clock.ts";
import { type JournalSettings, Machine, SIM_MEMBER_OPTIONS } from "../machine.ts";
import { SimNetwork } from "../network.ts";
import { SeededRandom } from "../random.ts";
import { clusterOptions } from "../settings.ts";
import { Stepper } from "../stepper.ts";

export class Cluster {
  readonly clock = new SimClock();
  readonly network: SimNetwork;
  readonly machines: Machine[] = [];
  /** All log lines, each prefixed with its member's name. */
  readonly lines: string[] = [];
  /** The next steps of the log lines that have some. */
  readonly advice: string[] = [];
  /** The promises that were broken. A test that expects one must remove it before time advances. */
  readonly violations: string[] = [];
  readonly promises: PromiseChecks = new PromiseChecks(
    { violation: (text) => void this.violations.push(text) },
    this.machines,
    { digest: nodeDigest(), isJournal: false, clockRateMax: 1 },
  );
  readonly #stepper = new Stepper(this.clock, async () => {
    await turn();
    if (this.#journal === undefined) this.promises.look();
    if (this.violations.length > 0) assert.fail(this.violations.join("\n"));
  });
  readonly #random = new SeededRandom(7);
  readonly #journal: JournalSettings | undefined;

  constructor(members: number, settings: Partial<MemberOptions> = {}, journal?: JournalSettings) {
    this.#journal = journal;
    this.network = new SimNetwork(this.clock, this.#random.fork());
    const all = { ...SIM_MEMBER_OPTIONS, ...settings };
    for (const options of clusterOptions(all, members, nodeDigest())) this.add(options);
  }

  /**
   * Starts a member that was already added to the cluster, as etcd's `initial-cluster-state: existing` does.
   */
  async join(name: string, url: string, initialCluster: InitialCluster): Promise<Machine> {
    const settings = this.machines[0]!.memberOptions;
    const machine = this.add({ ...settings, name, peerUrls: [url], initialCluster });
    await this.finish("a start", machine.start());
    return machine;
  }

  /** Adds a machine that is off. */
  add(member: MemberOptions): Machine {
    const log = (message: string, fields?: Fields): void => {
      this.lines.push(`${member.name} ${message}`);
      if (fields?.["next-steps"] !== undefined) this.advice.push(String(fields["next-steps"]));
    };
    const machine = new Machine({
      clock: this.clock,
      random: this.#random.fork(),
      digest: nodeDigest(),
      member,
      journal: this.#journal,
      network: this.network,
      // The tests of a journal lose acknowledged rows on purpose.
      observer: this.#journal === undefined ? this.promises : undefined,
      logger: { ...silentLogger, info: log, warn: log, error: log },
    });
    this.machines.push(machine);
    return machine;
  }

  /** Advances virtual time until `done`; fails after `millis`. */
  async until(what: string, done: () => boolean, millis = 20_000): Promise<void> {
    assert.ok(await this.#stepper.until(done, millis), `${what}, within ${millis} ms`);
  }

  pass(millis: number): Promise<void> {
    return this.#stepper.pass(millis);
  }

  finish<T>(what: string, promise: Promise<T>): Promise<T> {
    return this.#stepper.finish(what, promise, 20_000);
  }

  async start(): Promise<void> {
    for (const machine of this.machines) if (!machine.on) await this.finish("a start", machine.start());
    await this.leader();
  }

  /** Waits until all running members agree on a leader, and returns it. */
  async leader(among: readonly Machine[] = this.machines.filter(({ up }) => up)): Promise<Machine> {
    const agreed = (): Machine | undefined => {
      const ids = new Set(among.map(({ member }) => member.replica.engine.leader));
      return ids.size === 1
        ? among.find(({ id, member }) => ids.has(id) && member.replica.engine.isLeader)
        : undefined;
    };
    await this.until("a leader", () => agreed() !== undefined);
    return agreed()!;
  }

  async call<T>(
    machine: Machine,
    method: string,
    request: Uint8Array,
    decode: (bytes: Uint8Array) => T,
  ): Promise<T> {
    const call = machine.call(`/etcdserverpb.${method}`, request, () => {})!;
    await this.until(method, () => call.done);
    assert.equal(call.error, undefined);
    return decode(call.messages[0]!);
  }

  /** Makes a call that must fail, and returns its error. */
  async fails(machine: Machine, method: string, request: Uint8Array): Promise<EtcdError> {
    const error = await this.errorOf(machine, method, request);
    assert.ok(error !== undefined, `${method} fails`);
    return error;
  }

  /** Makes a call, and returns its error, or undefined when it succeeded. */
  async errorOf(machine: Machine, method: string, request: Uint8Array): Promise<EtcdError | undefined> {
    const call = machine.call(`/etcdserverpb.${method}`, request, () => {})!;
    await this.until(method, () => call.done);
    return call.error;
  }

  put(machine: Machine, key: string, value: string): Promise<unknown> {
    return this.call(machine, "KV/Put", encodePutRequest(putRequest(key, value)), decodePutResponse);
  }

  async get(machine: Machine, key: string): Promise<string | undefined> {
    const { kvs } = await this.call(
      machine,
      "KV/Range",
      encodeRangeRequest(rangeRequest(key)),
      decodeRangeResponse,
    );
    return kvs[0] === undefined ? undefined : Buffer.from(kvs[0].value).toString("latin1");
  }

  async hashes(): Promise<number[]> {
    const stores = () => this.machines.map(({ member }) => member.replica.store);
    const newest = Math.max(...stores().map((store) => store.currentRevision));
    const compacted = Math.max(...stores().map((store) => store.compactedRevision));
    // As in etcd, the hash at a compacted revision changes when that compaction finishes.
    await this.until("all have applied and compacted all", () =>
      stores().every((store) => store.currentRevision === newest && store.finishedCompaction >= compacted),
    );
    const request = encodeHashKVRequest({ revision: newest });
    const found: number[] = [];
    for (const machine of this.machines)
      found.push((await this.call(machine, "Maintenance/HashKV", request, decodeHashKVResponse)).hash);
    return found;
  }
}

export async function started(members = 3, settings: Partial<MemberOptions> = {}): Promise<Cluster> {
  const cluster = new Cluster(members, settings);
  await cluster.start();
  return cluster;
}

export const others = (cluster: Cluster, one: Machine): Machine[] =>
  cluster.machines.filter((machine) => machine !== one);
