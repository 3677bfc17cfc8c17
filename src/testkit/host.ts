// The host of one test member: a disk and a port that persist across restarts, and the currently running server. A
// fatal error stops that server, never the test process.
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { errorText } from "../base/error-text.ts";
import type { Config } from "../config/config.ts";
import type { Member } from "../member/member.ts";
import type { InitialCluster } from "../member/membership/initial-cluster.ts";
import { openMember } from "../member/open/open.ts";
import { nodeDigest } from "../node/digest.ts";
import { createLogger, type NodeLogger } from "../node/logger/logger.ts";
import type { MetricsRegistry } from "../node/metrics/registry.ts";
import { urlTexts } from "../node/net/urls.ts";
import type { MethodTable } from "../ports/call.ts";
import type { Passwords } from "../ports/credentials.ts";
import type { Disk } from "../ports/disk.ts";
import { ClientEdge } from "../server/embed/client-edge.ts";
import { memberOptions } from "../server/embed/networked-member.ts";
import { serverMetrics, signedTokens } from "../server/embed/server.ts";
import { type NodeWorld, nodeWorld } from "../server/embed/world.ts";
import { publicNames } from "../server/metrics/key-labels.ts";
import { registerMember, registerTransport } from "../server/metrics/member.ts";
import { HealthService } from "../service/health.ts";
import { LOG_LIMITS, type LogLimits } from "../storage/log/disk-budget.ts";
import type { PeerLinks } from "./peer-links.ts";
import { Sandbox } from "./sandbox.ts";
import { SlowFlushes } from "./slow-flushes.ts";
import type { Timeline } from "./timeline.ts";

/** Small files, so that many members fit in one process. All fsyncs are asynchronous, so that a test can delay them. */
const TEST_LOG_LIMITS: LogLimits = {
  ...LOG_LIMITS,
  supersededMillis: 0,
  segmentBytesFirst: 64 << 10,
  segmentBytesMax: 8 << 20,
  cacheBytesMax: 4 << 20,
  reserveBytes: 16 << 10,
  inlineFlushBytesMax: -1,
};
/** A member that has not stopped after this time is killed, as a service manager would do, and the stop fails. */
const STOP_MILLIS_MAX = 30_000;

export type HostPlan = {
  readonly name: string;
  readonly cluster: InitialCluster;
  /** Undefined for the real disk. */
  readonly disk: Disk | undefined;
  /** True if the kit has made the directory. Nobody else knows it, so it needs no lock, which some hosts lack. */
  readonly isPrivate: boolean;
  readonly config: (port: number) => Config;
};
export type HostEnvironment = {
  readonly timeline: Timeline;
  readonly links: PeerLinks;
  /** All members share one thread for hashes, because starting it costs more than a test's few logins. */
  readonly passwords: Passwords;
  readonly methods: (table: MethodTable) => MethodTable;
};
type Run = {
  readonly sandbox: Sandbox;
  readonly logger: NodeLogger;
  member?: Member;
  edge?: ClientEdge | undefined;
};

export class Host {
  readonly plan: HostPlan;
  readonly flushes: SlowFlushes;
  readonly #around: HostEnvironment;
  readonly #sockets = new Set<Duplex>();
  #run: Run | undefined;
  #ended: Promise<void> = Promise.resolve();
  port = 0;
  /** The first fatal error of this member, across restarts. */
  failure: Error | undefined;

  constructor(plan: HostPlan, around: HostEnvironment) {
    this.plan = plan;
    this.#around = around;
    this.flushes = new SlowFlushes(around.timeline);
  }

  /** Undefined while the member is down. */
  get member(): Member | undefined {
    return this.#run?.member;
  }

  /** Whether the member is running and can reach a majority. */
  get hasQuorum(): boolean {
    if (this.member === undefined) return false;
    const { membership, localId } = this.member.replica;
    const voters = membership.voters.map(({ id }) => id);
    const ids = voters.length > 0 ? voters : this.plan.cluster.members.map(({ id }) => id);
    return 2 * ids.filter((id) => this.#around.links.reaches(localId, id)).length > ids.length;
  }

  /** Resolves when the member listens. It may not have joined the others yet. */
  async start(): Promise<void> {
    await this.#ended;
    if (this.#run !== undefined) return;
    this.flushes.set(0);
    const config = this.plan.config(this.port);
    const logger = createLogger(config.logging, "testkit/host.ts");
    const run: Run = {
      logger,
      sandbox: new Sandbox(this.#around.timeline, (error) => this.#failed(run, error)),
    };
    this.#run = run;
    try {
      // Also wait for a fatal error, because the disk operations of a failed server never complete.
      await Promise.race([this.#open(run, config), run.sandbox.ended]);
      if (!run.sandbox.isAlive)
        throw this.failure ?? new Error(`${this.plan.name} was removed from the cluster`);
    } catch (error) {
      await this.kill();
      throw error;
    }
  }

  /** Rejects if the member has ended without a clean shutdown. */
  async stop(): Promise<void> {
    const run = this.#run;
    if (run === undefined) return;
    const { edge, member } = run;
    run.edge = undefined;
    let isStopped = false;
    const close = async (): Promise<void> => {
      await edge?.close();
      await member?.close();
      isStopped = true;
    };
    close().catch((error: unknown) => this.#failed(run, error));
    const earlier = this.failure;
    const hasEnded = await this.#around.timeline.finish(
      STOP_MILLIS_MAX,
      () => isStopped || !run.sandbox.isAlive,
    );
    await this.kill();
    if (this.failure !== earlier) throw this.failure;
    if (hasEnded) return;
    throw new Error(
      `${this.plan.name} did not stop in ${STOP_MILLIS_MAX} simulated ms, and was killed; call faults.heal() first, or use kill()`,
    );
  }

  kill(): Promise<void> {
    const run = this.#run;
    if (run === undefined) return this.#ended;
    this.#run = undefined;
    this.disconnect();
    this.#ended = run.sandbox.end().then(async () => {
      await run.logger.flush();
      run.logger.close();
    });
    void run.edge?.close();
    void run.member?.replica.network.transport.close();
    run.member?.stop();
    return this.#ended;
  }

  /** Accepts a connection that bypasses the port. Returns false while the member is not listening. */
  accept(socket: Duplex): boolean {
    const edge = this.#run?.edge;
    if (edge === undefined) return false;
    this.#remember(socket);
    edge.grpc.accept(socket as Socket, Buffer.alloc(0));
    return true;
  }

  disconnect(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  readonly #remember = (socket: Duplex): void => {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
  };

  async #open(run: Run, config: Config): Promise<void> {
    const { metrics, processMetrics } = serverMetrics(config);
    // Stop sampling the event loop: it belongs to the test, and one sampler per member would keep it busy.
    processMetrics.stop();
    const world = await this.#world(run, config, metrics);
    const member = await openMember(memberOptions(config, this.plan.cluster), world);
    run.member = member;
    member.departure.announced.add(() => void this.kill());
    registerMember(metrics, member, world.clientMemory);
    world.shedCounts.register(metrics, publicNames(member.replica.applyContext.access));
    const intercept = { methods: this.#around.methods, connection: this.#remember };
    const parts = { config, member, metrics, processMetrics, intercept, logger: run.logger };
    const edge = new ClientEdge({
      ...parts,
      memory: world.clientMemory,
      health: new HealthService(),
      tls: undefined,
      tracing: undefined,
      args: [],
    });
    run.edge = edge;
    await edge.listen();
    this.port = edge.clientPorts[0]!;
    registerTransport(metrics, edge.grpc.stats);
    void edge.publish();
  }

  async #world(run: Run, config: Config, metrics: MetricsRegistry): Promise<NodeWorld> {
    const { sandbox, logger } = run;
    const tokens = await signedTokens(config, logger, sandbox.clock.wall);
    const real = nodeWorld(config, logger, metrics, tokens && sandbox.signedTokens(tokens));
    const disk = this.plan.isPrivate
      ? { ...real.disk, lock: async () => ({ unlock: async () => {} }) }
      : real.disk;
    return {
      ...real,
      clock: sandbox.clock,
      digest: nodeDigest(),
      disk: sandbox.disk(this.plan.disk ?? disk, this.flushes.wait),
      passwords: sandbox.passwords(this.#around.passwords),
      connect: this.#around.links.connector(urlTexts(config.advertisePeerUrls), sandbox.clock),
      logLimits: TEST_LOG_LIMITS,
      onFatal: (error) => this.#failed(run, error),
    };
  }

  #failed(run: Run, cause: unknown): void {
    if (this.#run !== run) return;
    this.failure ??= new Error(`${this.plan.name} exited with a fatal error: ${errorText(cause)}`, { cause });
    run.logger.error(this.failure.message);
    void this.kill();
  }
}
