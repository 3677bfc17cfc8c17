// Simulated members whose work is counted. Raft's messages cross the simulated network. All other requests between
// members use the real peer client, dialer and handlers on sockets in memory, so that their connections can be counted.
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import type { TransportReceiver } from "../../../src/member/network/transport.ts";
import { nodeDigest } from "../../../src/node/digest.ts";
import { ETCD_METRICS } from "../../../src/node/metrics/catalog.ts";
import { MetricsRegistry } from "../../../src/node/metrics/registry.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { type Fields, type Logger, silentLogger } from "../../../src/ports/logger.ts";
import { Metronome } from "../../../src/ports/metronome.ts";
import { PeerNetwork } from "../../../src/server/peer/network.ts";
import { MemorySocket, systemError } from "../../../src/server/peer/testing/memory-link.ts";
import { NO_TLS } from "../../../src/server/peer/testing/no-tls.ts";
import { VirtualTime } from "../../../src/server/peer/testing/virtual-time.ts";
import type { SimClock } from "../../../src/sim/clock.ts";
import { drawEtcdMembers } from "../../../src/sim/etcd-member.ts";
import { SimDatabase } from "../../../src/sim/journal/database.ts";
import { Machine, SIM_MEMBER_OPTIONS } from "../../../src/sim/machine.ts";
import { SimNetwork } from "../../../src/sim/network.ts";
import { SeededRandom } from "../../../src/sim/random.ts";
import { clusterOptions } from "../../../src/sim/settings.ts";
import { Stepper } from "../../../src/sim/stepper.ts";
import { LOG_LIMITS } from "../../../src/storage/log/disk-budget.ts";
import { EventLoop, Work } from "./event-loop.ts";

/** Taken before VirtualTime replaces it. */
const nextRealTurn = setImmediate;
export const TOKEN_TTL_MILLIS = 5000;

export type ClusterSettings = {
  readonly seed: number;
  readonly members: number;
  readonly journal: boolean;
  /** Whether some members behave like etcd. */
  readonly isMixed: boolean;
  readonly log: ((line: string) => void) | undefined;
};

/** The running process of a machine. */
export type Process = {
  readonly loop: EventLoop;
  readonly receiver: TransportReceiver;
  readonly peers: PeerNetwork;
  readonly sockets: Set<MemorySocket>;
};

export class CountedCluster {
  readonly clock: SimClock;
  readonly stepper: Stepper;
  readonly work: Work = new Work();
  readonly machines: readonly Machine[];
  /** The most connections that one member has had open to others at the same time. */
  connectionsMax = 0;
  readonly #network: SimNetwork;
  /** By the host and port of the peer URL. */
  readonly #processes = new Map<string, Process>();
  #restoreTime = async (): Promise<void> => {};

  constructor({ seed, members, journal, isMixed, log }: ClusterSettings) {
    const after = (restore: () => Promise<void>): void => {
      this.#restoreTime = restore;
    };
    const { clock } = new VirtualTime({ after }, async () => {});
    const random = new SeededRandom(seed);
    this.clock = clock;
    this.stepper = new Stepper(clock, async () => {
      await new Promise((resolve) => nextRealTurn(resolve));
      this.work.settle();
    });
    this.#network = new SimNetwork(clock, random.fork());
    const database = new SimDatabase(random.fork());
    const authentication = { ...SIM_MEMBER_OPTIONS.authentication, tokenTtlMillis: TOKEN_TTL_MILLIS };
    // A checkpoint that only the larger crowd causes would look like a growth of the work.
    const settings = { ...SIM_MEMBER_OPTIONS, authentication, checkpointEntries: 1_000_000 };
    const kindOf = drawEtcdMembers(seed, members, isMixed);
    this.machines = clusterOptions(settings, members, nodeDigest()).map(
      (member, n) =>
        new Machine({
          clock,
          member: kindOf(member),
          random: random.fork(),
          digest: nodeDigest(),
          logLimits: { ...LOG_LIMITS, segmentBytesFirst: 1 << 20, reserveBytes: 16 << 10 },
          logger: loggerFor(member.name, clock, log),
          journal: journal ? { database, snapshotBytes: 1 << 30, timeoutMillis: 2000 } : undefined,
          wrapClock: (processClock) =>
            new EventLoop(processClock, this.work, () => this.machines[n]!.memberIfAny !== undefined),
          network: { attach: this.#attach },
        }),
    );
  }

  /** Undefined until the member serves. */
  processOf(machine: Machine): Process | undefined {
    return machine.memberIfAny && this.#processes.get(authorityOf(machine.memberOptions.peerUrls));
  }

  /** The leader of `machine`, if both of them and a quorum are running and agree on it. */
  leaderOf(machine: Machine): Machine | undefined {
    if (!machine.up) return undefined;
    const id = machine.member.replica.engine.leader;
    const agreed = this.machines.filter((each) => each.up && each.member.replica.engine.leader === id);
    if (2 * agreed.length <= this.machines.length) return undefined;
    return agreed.find((each) => each.id === id && each.leadsTerm > 0);
  }

  async close(): Promise<void> {
    for (const machine of this.machines) machine.kill();
    await new Promise((resolve) => nextRealTurn(resolve));
    await this.#restoreTime();
  }

  readonly #attach: SimNetwork["attach"] = (receiver, service, peerUrls, clock) => {
    const loop = clock as EventLoop;
    const metrics = new MetricsRegistry();
    metrics.declare(ETCD_METRICS);
    const dialled = new Set<MemorySocket>();
    const peers = new PeerNetwork({
      listen: [],
      peerUrls,
      tls: NO_TLS,
      dialTimeoutMillis: 2000,
      clock,
      metronome: new Metronome(clock),
      logger: silentLogger,
      metrics,
      onRemoved: () => {},
      openSocket: (authority) => this.#dial(process, authority, dialled),
    });
    const process: Process = { loop, receiver, peers, sockets: new Set() };
    this.#processes.set(authorityOf(peerUrls), process);
    const simulated = this.#network.attach(receiver, service, peerUrls, peerInput(loop));
    const close = (): void => {
      simulated.close();
      this.#processes.delete(authorityOf(peerUrls));
      for (const socket of process.sockets) for (const end of [socket, socket.other]) end.reset();
      void peers.close();
    };
    return { ...simulated, peers: peers.connect(receiver, service).peers, close };
  };

  #dial(from: Process, authority: string, dialled: Set<MemorySocket>): Socket {
    const to = this.#processes.get(authority);
    // A socket delivers through its clock, so each end has that of the process that reads its bytes.
    const client = new MemorySocket(peerInput((to ?? from).loop), false);
    const server = new MemorySocket(peerInput(from.loop), true);
    client.other = server;
    server.other = client;
    client.connecting = true;
    const track = (socket: MemorySocket, open: Set<MemorySocket> | undefined): void => {
      open?.add(socket);
      socket.on("error", () => {}).once("close", () => open?.delete(socket));
    };
    track(client, dialled);
    track(client, from.sockets);
    track(server, to?.sockets);
    this.connectionsMax = Math.max(this.connectionsMax, dialled.size);
    from.loop.input("peers", () => {
      if (client.destroyed) return;
      if (to === undefined) return void client.destroy(systemError("ECONNREFUSED"));
      to.peers.accept(server.socket);
      client.connecting = false;
      client.allow();
      client.emit("connect");
    });
    return client.socket;
  }
}

const authorityOf = (peerUrls: readonly string[]): string => new URL(peerUrls[0]!).host;

/** The clock through which a network delivers bytes to a process. */
function peerInput(loop: EventLoop): Clock {
  return { ...loop, endOfTurn: (read) => loop.input("peers", read) };
}

function loggerFor(name: string, clock: SimClock, log: ClusterSettings["log"]): Logger {
  if (log === undefined) return silentLogger;
  const write = (message: string, fields: Fields = {}): void =>
    log(`${clock.now().toFixed(0)} ${name} ${message} ${Object.entries(fields).join(" ")}`);
  return { ...silentLogger, info: write, warn: write, error: write };
}
