// Gives the client and the members of a cluster their steps, one at a time and in a fixed order. So what each finds in
// its sockets, and which timers are due, must never depend on the speed of the machine.
import { setImmediate as nextTurn } from "node:timers/promises";
import { Connection } from "../../test/framework/load/connection.ts";
import { readTls, type Server } from "../../test/framework/server.ts";
import { SteppedMember } from "./stepped-member.ts";

const HEARTBEAT_MILLIS = 100;
/** An election takes a random time. Waiting until this one gives the periodic timers the same phase in every run. */
const ELECTED_MILLIS = 3000;
const START_HEARTBEATS = 5;
/** The flush mark is written and fsynced within this time after the last flush. */
const REST_MILLIS = 5000;
/** A wait ends after about 20 s of the members' time. */
const WAITS_MAX = 200;
/** Members that need more rounds than this while their clocks are stopped would never finish. */
const ROUNDS_MAX = 1000;
/** The client reads in one turn of its event loop, and writes at the end of the same or the next. */
const CLIENT_TURNS = 3;

export class SteppedCluster {
  /** In the order of their steps. The first is the leader. */
  readonly members: SteppedMember[];
  readonly #program: string;
  readonly #connections: Connection[] = [];
  #now = 0;

  constructor(servers: readonly Server[], program: string, nodeFlags: readonly string[]) {
    this.#program = program;
    this.members = servers.map((server) => new SteppedMember(server, program, nodeFlags));
  }

  async elect(): Promise<void> {
    const isReady = ({ server }: SteppedMember) => server.log().includes("ready to serve client requests");
    await this.runUntil(() => this.members.every(isReady), "a leader");
    while (this.#now < ELECTED_MILLIS)
      await this.settle(Math.min(HEARTBEAT_MILLIS, ELECTED_MILLIS - this.#now));
    const { server } = this.members[0]!;
    if (!server.log().includes("became leader")) throw new Error(`${server.options.name} is not the leader`);
  }

  /** Kills the last member, and gives its next process half a second. */
  async restartFollower(nodeFlags: readonly string[]): Promise<SteppedMember> {
    const old = this.members.pop()!;
    await old.kill();
    await this.settle(HEARTBEAT_MILLIS);
    const member = new SteppedMember(old.server, this.#program, nodeFlags);
    this.members.push(member);
    await this.settle();
    for (let i = 0; i < START_HEARTBEATS; i++) await this.settle(HEARTBEAT_MILLIS);
    return member;
  }

  /** Lets the periodic writes to the disk end, for a request that cannot be repeated. */
  async rest(): Promise<void> {
    for (let left = REST_MILLIS; left > 0; left -= HEARTBEAT_MILLIS) await this.settle(HEARTBEAT_MILLIS);
  }

  async connect({ server }: SteppedMember): Promise<Connection> {
    const target = { host: "127.0.0.1", port: server.clientPort, tls: readTls(server.options.tls!) };
    const connection = await this.finish(Connection.open(target), "a connection");
    this.#connections.push(connection);
    return connection;
  }

  call(connection: Connection, path: string, request: Buffer): Promise<Buffer> {
    const response = new Promise<Buffer>((resolve, reject) => {
      const onEnd = (failure: string | undefined) => reject(new Error(`${path} failed: ${failure}`));
      connection.unary(path, request, { onMessage: (body) => resolve(Buffer.from(body)), onEnd }, true);
    });
    return this.finish(response, `the response to ${path}`);
  }

  /** Advances all clocks, and runs rounds of steps until no member has work left. */
  async settle(millis = 0): Promise<void> {
    this.#now += millis;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      for (let turn = 0; turn < CLIENT_TURNS; turn++) await nextTurn();
      const worked = this.members.map((member) => member.step(round === 0 ? millis : 0));
      if (!worked.includes(true)) return;
    }
    throw new Error(`the members still exchange messages after ${ROUNDS_MAX} rounds`);
  }

  /** Time passes only while nothing else can happen, and at first in small steps. */
  async runUntil(isDone: () => boolean, what: string): Promise<void> {
    await this.settle();
    for (let waits = 0; !isDone(); waits++) {
      if (waits === WAITS_MAX) throw new Error(`timed out waiting for ${what}`);
      await this.settle(Math.min(2 ** waits, HEARTBEAT_MILLIS));
    }
  }

  async stop(): Promise<void> {
    for (const connection of this.#connections) connection.close();
    for (const member of this.members) await member.kill();
  }

  /** Runs the members until the promise is settled. */
  async finish<T>(promise: Promise<T>, what: string): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    await this.runUntil(() => isSettled, what);
    return promise;
  }
}
