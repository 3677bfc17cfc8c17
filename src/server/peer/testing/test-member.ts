// A member without raft, for the tests in this directory: a real network, on a loopback port or on links in memory,
// that records what it receives. Tests wait for events: a log line, a message, a report.

import { join } from "node:path";
import { type ClusterId, type LeaseId, type MemberId, memberId } from "../../../base/brand.ts";
import type { Cancellation } from "../../../base/cancellation.ts";
import { errors } from "../../../base/errors.ts";
import { SERVER_VERSION } from "../../../base/version.ts";
import type { PeerTlsOptions } from "../../../config/listening.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import type { EntryRange } from "../../../core/raft/log-matching.ts";
import { type Message, MessageType, newEntry, newMessage } from "../../../core/raft/message.ts";
import type {
  CairnTraits,
  Copy,
  CopyRequest,
  Holdings,
  LeaseTimeToLive,
  LineageCheck,
  PeerHash,
  PeerService,
  TransportReceiver,
} from "../../../member/network/transport.ts";
import { EtcdFault } from "../../../member/requests/fault.ts";
import { nodeClock } from "../../../node/clock.ts";
import { ETCD_METRICS } from "../../../node/metrics/catalog.ts";
import { MetricsRegistry } from "../../../node/metrics/registry.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Fields, Logger } from "../../../ports/logger.ts";
import { Metronome } from "../../../ports/metronome.ts";
import type { AuditSink } from "../../../service/audit/auditor.ts";
import type { DialerOptions } from "../dialer.ts";
import { PEER_TIMINGS, type PeerTimings } from "../limits.ts";
import { openPeerNetwork, type PeerNetwork } from "../network.ts";
import type { Resolver } from "../san-check.ts";
import { NO_TLS } from "./no-tls.ts";

export const CLUSTER = 0xc1n as ClusterId;

/** Fast enough for tests, and slow enough for a loaded host. */
export const TEST_TIMINGS: PeerTimings = {
  ...PEER_TIMINGS,
  heartbeatIntervalMillis: 50,
  redialIntervalMillis: 10,
  probeIntervalMillis: 20,
};

type Event = { readonly what: string; readonly fields: Fields };

export class TestMember implements TransportReceiver, PeerService, Logger {
  readonly clusterId: ClusterId;
  readonly localId: MemberId;
  readonly serverVersion: string;
  readonly lineage: LineageCheck | undefined;
  readonly debugEnabled = true;
  readonly metrics = new MetricsRegistry();
  readonly network: PeerNetwork;
  readonly secure: boolean;
  readonly messages: Message[] = [];
  readonly snapshots: { readonly message: Message; readonly body: Buffer }[] = [];
  readonly removed = new Set<MemberId>();
  removedSelf = 0;
  clusterVersion: string | undefined = "3.7.0";
  storageVersion: string | undefined = "3.7.0";
  traits: CairnTraits | undefined;
  /** Awaited before each chunk of a received snapshot. */
  snapshotGate = (): Promise<void> => Promise.resolve();
  snapshotChunks = 0;
  readonly #events: Event[] = [];
  readonly #waiting = new Set<{ readonly check: () => boolean; readonly done: () => void }>();

  constructor(id: bigint, options: TestMemberOptions = {}) {
    this.localId = memberId(id);
    this.clusterId = options.clusterId ?? CLUSTER;
    this.serverVersion = options.serverVersion ?? SERVER_VERSION;
    this.lineage = options.lineage;
    this.#givenUrl = options.memory?.url;
    this.secure = options.tls !== undefined;
    this.metrics.declare(ETCD_METRICS);
    const address = options.unix
      ? ({ kind: "unix", path: join(temporaryDirectory(), "socket") } as const)
      : ({ kind: "tcp", host: "127.0.0.1", port: 0 } as const);
    this.#unixPath = address.kind === "unix" ? address.path : undefined;
    this.network = openPeerNetwork({
      listen: [{ address, secure: this.secure }],
      peerUrls: options.peerUrls ?? [],
      tls: options.tls ?? NO_TLS,
      audit: options.audit,
      openSocket: options.memory?.openSocket,
      dialTimeoutMillis: 2000,
      clock: options.clock ?? nodeClock(),
      metronome: new Metronome(nodeClock()),
      logger: this,
      metrics: this.metrics,
      onRemoved: () => {
        this.removedSelf++;
        this.event("onRemoved", {});
      },
      timings: options.timings ?? TEST_TIMINGS,
      ...(options.resolver === undefined ? {} : { resolver: options.resolver }),
    });
  }

  readonly #unixPath: string | undefined;
  readonly #givenUrl: string | undefined;

  async start(): Promise<this> {
    await this.network.listen();
    this.network.connect(this, this);
    return this;
  }

  get url(): string {
    if (this.#givenUrl !== undefined) return this.#givenUrl;
    const scheme = this.#unixPath === undefined ? "http" : "unix";
    return `${scheme}${this.secure ? "s" : ""}://${this.#unixPath ?? `127.0.0.1:${this.network.ports[0]}`}`;
  }

  /** Adds the other member as a peer. */
  knows(other: TestMember): void {
    this.network.transport.addPeer(other.localId, [other.url]);
  }

  /** Resolves when both streams to the other member are connected. */
  async connected(other: TestMember): Promise<void> {
    const id = other.localId.toString(16);
    for (const kind of ["stream MsgApp v2", "stream Message"]) {
      await this.logged("established TCP streaming connection with remote peer", {
        "stream-writer-type": kind,
        "remote-peer-id": id,
      });
    }
  }

  close(): Promise<void> {
    return this.network.close();
  }

  // --- TransportReceiver

  isRemoved(id: MemberId): boolean {
    return this.removed.has(id);
  }

  receive(message: Message): "removed" | undefined {
    this.messages.push(message);
    this.event("message", { type: message.type });
    return undefined;
  }

  async receiveSnapshot(message: Message, body: AsyncIterable<Uint8Array>): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of body) {
      await this.snapshotGate();
      chunks.push(Buffer.from(chunk));
      this.snapshotChunks++;
      this.event("chunk", {});
    }
    const whole = Buffer.concat(chunks);
    if (whole.toString("latin1").startsWith("corrupt")) throw new Error("snapshot is corrupt");
    if (whole.toString("latin1").startsWith("huge")) throw new Error("no space left on the device");
    this.snapshots.push({ message, body: whole });
    this.event("snapshot", {});
  }

  reportConnected(id: MemberId): void {
    this.event("connected", { id });
  }

  reportExited(id: MemberId): void {
    this.event("exited", { id });
  }

  reportUnreachable(id: MemberId): void {
    this.event("unreachable", { id });
  }

  reportSnapshot(id: MemberId, failed: boolean): void {
    this.event("snapshot report", { id, failed });
  }

  // --- PeerService

  readonly revision = 1;
  raftLeader: MemberId | undefined = undefined;
  readonly memberList: ClusterMember[] = [];
  promotion: EtcdFault | undefined = undefined;
  lease: LeaseTimeToLive | EtcdFault = { ttl: -1, grantedTtl: 0, keys: [] };
  hash: PeerHash | EtcdFault = new EtcdFault(errors.compacted);
  downgrade: boolean | EtcdFault = false;

  members(): readonly ClusterMember[] {
    return this.memberList;
  }

  async promote(): Promise<readonly ClusterMember[]> {
    if (this.promotion !== undefined) throw this.promotion;
    return this.memberList;
  }

  async renewLease(_id: LeaseId): Promise<number> {
    if (this.lease instanceof EtcdFault) throw this.lease;
    return Math.max(0, this.lease.ttl);
  }

  renewLeases(ids: readonly LeaseId[]): Promise<number[]> {
    return Promise.all(ids.map((id) => this.renewLease(id)));
  }

  async leaseTimeToLive(_id: LeaseId, withKeys: boolean): Promise<LeaseTimeToLive> {
    if (this.lease instanceof EtcdFault) throw this.lease;
    return withKeys ? this.lease : { ...this.lease, keys: [] };
  }

  async hashKv(_revision: number, _cancellation?: Cancellation): Promise<PeerHash> {
    if (this.hash instanceof EtcdFault) throw this.hash;
    return this.hash;
  }

  async downgradeEnabled(): Promise<boolean> {
    if (this.downgrade instanceof EtcdFault) throw this.downgrade;
    return this.downgrade;
  }

  async holdings(range: EntryRange): Promise<Holdings> {
    const reach = { term: range.term, index: range.last };
    const entries = [
      { ...reach, type: 1, data: Buffer.of(0xfe) as Uint8Array } as Holdings["entries"][number],
    ];
    return {
      name: "m",
      isRebuilding: true,
      reach,
      command: "c",
      pieces: [{ ...range, previousTerm: 1 }],
      entries,
    };
  }

  async copies({ wanted }: CopyRequest): Promise<Copy[]> {
    return wanted.map(({ length }) => ({ state: "sound", bytes: new Uint8Array(length).fill(0xfe) }));
  }

  // --- Logger, and waiting for events

  debug(message: string, fields: Fields = {}): void {
    this.event(message, fields);
  }
  info(message: string, fields: Fields = {}): void {
    this.event(message, fields);
  }
  warn(message: string, fields: Fields = {}): void {
    this.event(message, fields);
  }
  error(message: string, fields: Fields = {}): void {
    this.event(message, fields);
  }

  event(what: string, fields: Fields): void {
    this.#events.push({ what, fields });
    for (const waiting of this.#waiting) {
      if (!waiting.check()) continue;
      this.#waiting.delete(waiting);
      waiting.done();
    }
  }

  count(what: string, fields: Fields = {}): number {
    const wanted = Object.entries(fields);
    return this.#events.filter(
      (event) => event.what === what && wanted.every(([name, value]) => event.fields[name] === value),
    ).length;
  }

  /** The fields of all log lines with this message, as JSON. */
  lines(what: string): string[] {
    const text = (_: string, value: unknown): unknown => (typeof value === "bigint" ? String(value) : value);
    return this.#events
      .filter((event) => event.what === what)
      .map((event) => JSON.stringify(event.fields, text));
  }

  /** Resolves when this line was logged `times` times. */
  logged(what: string, fields: Fields = {}, times = 1): Promise<void> {
    return this.until(() => this.count(what, fields) >= times);
  }

  received(count: number): Promise<void> {
    return this.until(() => this.messages.length >= count);
  }

  until(check: () => boolean): Promise<void> {
    if (check()) return Promise.resolve();
    return new Promise((done) => this.#waiting.add({ check, done }));
  }

  metric(line: string): string | undefined {
    return this.metrics
      .text()
      .split("\n")
      .find((each) => each.startsWith(line))
      ?.slice(line.length + 1);
  }
}

export type TestMemberOptions = {
  readonly clusterId?: ClusterId;
  readonly serverVersion?: string;
  readonly tls?: PeerTlsOptions;
  readonly unix?: boolean;
  readonly peerUrls?: readonly string[];
  readonly timings?: PeerTimings;
  readonly resolver?: Resolver;
  readonly audit?: AuditSink;
  readonly clock?: Clock;
  readonly lineage?: LineageCheck;
  /** Set by MemoryNetwork. */
  readonly memory?: { readonly url: string } & Pick<DialerOptions, "openSocket">;
};

/** Two members that know each other, with all streams connected. */
export async function connectedPair(
  options: TestMemberOptions = {},
): Promise<readonly [TestMember, TestMember]> {
  const a = await new TestMember(0xan, options).start();
  const b = await new TestMember(0xbn, options).start();
  a.knows(b);
  b.knows(a);
  await Promise.all([a.connected(b), b.connected(a)]);
  return [a, b];
}

export function message(
  type: MessageType,
  from: TestMember,
  to: TestMember,
  fields: Partial<Message> = {},
): Message {
  return Object.assign(newMessage(type, to.localId), { from: from.localId, term: 1 }, fields);
}

/** An append of entries after `index`, as a leader sends it in term 1. */
export function append(from: TestMember, to: TestMember, index: number, ...data: readonly string[]): Message {
  const entries = data.map((text, i) => newEntry(1, index + 1 + i, 0, Buffer.from(text)));
  return message(MessageType.MsgApp, from, to, { logTerm: 1, index, commit: index, entries });
}
