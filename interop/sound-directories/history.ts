// Plays one seeded history on real servers. At each stop it copies the data directory, restarts the server on the same
// files, and records what that serves. The seed decides the requests; the moment of a kill cannot be repeated exactly.
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { compare, op } from "../../src/client/services/kv.ts";
import { SeededRandom } from "../../src/sim/random.ts";
import { makeRunDir, removeRunDir } from "../../test/framework/paths.ts";
import { mustRun, tail } from "../../test/framework/process/command.ts";
import { Server } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { copySparse, type Event, isFullSize, sampleName, shortenWal, writeSample } from "./corpus.ts";
import { expectNoAlarm } from "./judge.ts";
import {
  anyWrite,
  compaction,
  type Draw,
  disarm,
  enableAuth,
  expireLease,
  expireToken,
  KINDS,
  type Kind,
  put,
  putDefault,
  putIfAbsent,
  restrictedWrite,
  type Scene,
} from "./requests.ts";
import { attempt, refusalOf, Session } from "./session.ts";
import { expectState, type State, servedState } from "./state.ts";
import { WRITERS, type Writer, type WriterName, writerOf } from "./writers.ts";

export type Plan = {
  readonly writer: WriterName;
  readonly seed: number;
  readonly directories: number;
  /** The folder that gets the samples. */
  readonly corpus: string;
  /** Limits the history to restores, puts and this kind of request. */
  readonly focus?: Draw;
  /** Four free ports. */
  readonly ports: readonly number[];
};

const WAIT_MILLIS = 60_000;
const WAL_FILE_BYTES = 64e6;
const FILLER_BYTES = 1.4e6;
const FREQUENT_SNAPSHOTS = "--snapshot-count=10";

/** Returns the folders of the samples. */
export async function writeHistory(plan: Plan): Promise<string[]> {
  const dir = makeRunDir(`sound-${plan.writer}`);
  const history = new History(plan, await writerOf(plan.writer, plan.seed), dir);
  try {
    await history.play();
    return history.folders;
  } catch (error) {
    throw new Error(`${errorText(error)}\n${history.logs()}`, { cause: error });
  } finally {
    await history.close();
    removeRunDir(dir);
  }
}

class History {
  readonly folders: string[] = [];
  readonly #plan: Plan;
  readonly #writer: Writer;
  readonly #dir: string;
  readonly #events = new Set<Event>();
  readonly #recentEvents = new Set<Event>();
  readonly #started: Server[] = [];
  /** Forked for each episode, so that a draw which depends on timing leaves the later episodes as they are. */
  #random: SeededRandom;
  /** The member that gets the requests, and the other one while there are two. */
  #server: Server;
  #peer: Server | undefined;
  #session: Session;
  #kinds: readonly Kind[] = [];

  constructor(plan: Plan, writer: Writer, dir: string) {
    this.#plan = plan;
    this.#writer = writer;
    this.#dir = dir;
    this.#random = new SeededRandom(plan.seed * WRITERS.length + WRITERS.indexOf(plan.writer));
    this.#server = this.#newServer();
    this.#session = new Session(this.#server.endpoint);
  }

  async play(): Promise<void> {
    const episodes = this.#random.fork();
    await this.#start(this.#server);
    this.#chooseKinds();
    const { focus } = this.#plan;
    if (focus === undefined ? this.#random.once(2) : focus === restrictedWrite) await enableAuth(this.#scene);
    while (this.folders.length < this.#plan.directories) {
      this.#random = episodes.fork();
      const episode = weighted<{ weight: number; run(): Promise<void> }>(this.#random, [
        { weight: 8, run: () => this.#work().then(() => this.#restart()) },
        { weight: 6, run: () => this.#killDuringWrites() },
        { weight: 4, run: () => this.#restore() },
        { weight: 2, run: () => expireLease(this.#scene, () => this.#work()).then(() => this.#restart()) },
        { weight: 1, run: () => this.#expireToken() },
        { weight: 1, run: () => this.#fillQuota() },
        { weight: 1, run: () => this.#purgeWal() },
        { weight: 2, run: () => this.#replaceMember() },
      ]);
      await (focus === undefined ? episode.run() : this.#restore());
    }
    if (this.#plan.writer === "cairn") for (const server of this.#started) expectNoAlarm(server.log());
  }

  async close(): Promise<void> {
    this.#session.root.close();
    for (const server of this.#started) await server.kill();
  }

  logs(): string {
    return this.#started.map((server) => tail(server.log(), 6).replace(/^(.{400}).+$/gm, "$1")).join("\n");
  }

  get #scene(): Scene {
    const hasPeer = this.#peer !== undefined;
    return { random: this.#random, session: this.#session, hasPeer, note: (event) => this.#note(event) };
  }

  #note(event: Event): void {
    this.#events.add(event);
    this.#recentEvents.add(event);
  }

  /** A check may give up at the first unusual entry, so most stretches of a WAL get only some kinds of requests. */
  #chooseKinds(): void {
    const share = this.#random.pick([0.15, 0.4, 0.7, 1]);
    const { focus } = this.#plan;
    const isChosen = (draw: Draw): boolean => (focus ? draw === focus : this.#random.fraction() < share);
    this.#kinds = KINDS.filter(({ draw }) => isChosen(draw) || draw === put);
  }

  async #work(): Promise<void> {
    const [random, scene] = [this.#random, this.#scene];
    const hasDefaults = random.once(2) || this.#plan.focus === putDefault;
    if (hasDefaults) await putIfAbsent(scene, "/defaults/first");
    for (let left = random.pick([2, 20, 40, 70]); left > 0; left--)
      await weighted(random, this.#kinds).draw(scene);
    if (hasDefaults) await putIfAbsent(scene, "/defaults/last");
    if (random.once(2)) await put(scene);
  }

  #newServer(): Server {
    const count = this.#started.length;
    const [name, at] = [`m${count + 1}`, (count % 2) * 2];
    const { writer, seed, ports } = this.#plan;
    const extra = [
      ...this.#writer.flags,
      ...["--max-wals=1", "--bcrypt-cost=4", "--strict-reconfig-check=false"],
      `--initial-cluster-token=${writer}-${seed}`,
    ];
    const options = { dataDir: join(this.#dir, name), name, extra, logLevel: "info" };
    const server = Server.plan(this.#writer.server, options, ports[at]!, ports[at + 1]!);
    writeFileSync(server.logFile, "");
    this.#started.push(server);
    return server;
  }

  /** Draws the settings that decide how far the database lags behind the WAL. `flags` override them. */
  async #start(server: Server, flags: readonly string[] = []): Promise<void> {
    const random = this.#random;
    // Two voters on a busy machine need time to hear from each other.
    const heartbeatMillis = this.#peer === undefined ? 10 : 50;
    server.more = [
      `--heartbeat-interval=${heartbeatMillis}`,
      `--election-timeout=${heartbeatMillis * (this.#peer === undefined ? 5 : 10)}`,
      `--snapshot-count=${random.pick([10, 50, 10_000, 10_000])}`,
      `--backend-batch-interval=${random.pick(["5ms", "100ms", "100ms", "10s"])}`,
      `--auth-token=${this.#plan.seed % 3 === 0 ? "simple" : this.#jwt("1h")}`,
      ...flags,
    ];
    server.spawn();
    // /health fails under an alarm.
    const responds = async (): Promise<boolean> => {
      if (!server.running) throw new Error(`${server.options.name} exited at its start`);
      return (await server.httpStatus("/version")) === 200;
    };
    await until(responds, "a response", WAIT_MILLIS, 30);
    if (server !== this.#server) return;
    this.#connect();
    await this.#stateOf(server);
  }

  #connect(): void {
    this.#session.root.close();
    this.#session = new Session(this.#server.endpoint);
  }

  #jwt(ttl: string): string {
    const key = join(this.#dir, "jwt.key");
    writeFileSync(key, "a key for tests, long enough for HS256");
    return `jwt,priv-key=${key},sign-method=HS256,ttl=${ttl}`;
  }

  /** For the peer, this waits until it has caught up. A learner can neither log a user in nor read linearizably. */
  async #stateOf(server: Server): Promise<State> {
    const session = this.#session;
    const state = await until(() => attempt(servedState(session.root)), "the keys", WAIT_MILLIS);
    if (server === this.#server) return state;
    const caughtUp = async (): Promise<State | false> => {
      const token = await session.tokenOf("root");
      const own = await session.withToken(
        token,
        (client) => attempt(servedState(client, true)),
        server.endpoint,
      );
      return own?.revision === state.revision && own;
    };
    return await until(caughtUp, `${server.options.name} to catch up`, WAIT_MILLIS, 50);
  }

  async #stop(server: Server): Promise<void> {
    if (!server.running) throw new Error(`${server.options.name} has exited`);
    if (server === this.#server) this.#session.root.close();
    const isClean = this.#random.once(2);
    await (isClean ? server.stop() : server.kill());
    this.#note(isClean ? "clean stop" : "kill -9");
  }

  async #restart(flags: readonly string[] = [], server = this.#server): Promise<void> {
    const isChecked = this.#plan.writer === "cairn" || server === this.#peer;
    const before = isChecked ? await this.#stateOf(server) : undefined;
    await this.#stop(server);
    const after = await this.#sampleAndStart(server, flags);
    // Cairn must not be its own judge, and a follower must not have learnt anything since the copy.
    if (before !== undefined) expectState(after, before);
  }

  async #sampleAndStart(server: Server, flags: readonly string[] = []): Promise<State> {
    const { writer, seed, corpus, directories } = this.#plan;
    const identity = { writer, seed, position: this.folders.length + 1 };
    const folder = join(corpus, sampleName(identity));
    const isWanted = identity.position <= directories;
    if (isWanted) await copySparse(server.options.dataDir, join(folder, "data"));
    await this.#start(server, flags);
    const expected = await this.#stateOf(server);
    if (!isWanted) return expected;
    if (!isFullSize(identity)) shortenWal(join(folder, "data"));
    const hasPeers = this.#peer !== undefined;
    if (hasPeers) this.#note("several members");
    const events = { events: [...this.#events], recentEvents: [...this.#recentEvents] };
    writeSample(folder, { ...identity, memberName: server.options.name!, hasPeers, ...events, expected });
    this.#recentEvents.clear();
    this.folders.push(folder);
    return expected;
  }

  async #killDuringWrites(): Promise<void> {
    if (this.#random.once(2)) await this.#work();
    const kinds = this.#kinds.filter(({ isSerial }) => isSerial !== true);
    const scenes = Array.from({ length: 8 }, () => ({ ...this.#scene, random: this.#random.fork() }));
    let left = this.#random.between(5, 80);
    const write = async (scene: Scene): Promise<void> => {
      while (left > 0) {
        await weighted(scene.random, kinds).draw(scene);
        if (--left !== 0) continue;
        if (!this.#server.running) throw new Error("the server has exited");
        await this.#server.kill();
        this.#session.root.close();
      }
    };
    await Promise.all(scenes.map(write));
    this.#note("kill -9 during writes");
    await this.#sampleAndStart(this.#server);
  }

  async #restore(): Promise<void> {
    await this.#work();
    const [server, file] = [this.#server, join(this.#dir, "snapshot.db")];
    const parts: Uint8Array[] = [];
    for await (const { blob } of this.#session.root.maintenance.snapshot()) parts.push(blob.slice());
    writeFileSync(file, Buffer.concat(parts));
    await server.kill();
    const { dataDir, name } = server.options;
    rmSync(dataDir, { recursive: true });
    const isBumped = this.#random.once(2) && this.#plan.writer !== "3.4";
    await mustRun([
      ...[this.#writer.restorer, "snapshot", "restore", file, `--data-dir=${dataDir}`, `--name=${name}`],
      ...[`--initial-cluster=${name}=${server.peerUrl}`, `--initial-advertise-peer-urls=${server.peerUrl}`],
      ...(isBumped ? [`--bump-revision=${this.#random.pick([1, 1000, 1e9])}`, "--mark-compacted"] : []),
    ]);
    server.cluster = undefined;
    this.#note(isBumped ? "restore with --bump-revision" : "restore");
    if (this.#random.once(4)) {
      this.#note("restored and never started");
      await this.#sampleAndStart(server);
    } else await this.#start(server);
    this.#chooseKinds();
    await this.#work();
    await this.#restart();
  }

  async #expireToken(): Promise<void> {
    await enableAuth(this.#scene);
    await this.#restart(
      this.#plan.seed % 3 === 0 ? ["--auth-token-ttl=1"] : [`--auth-token=${this.#jwt("2s")}`],
    );
    await expireToken(this.#scene);
    await this.#restart();
  }

  async #fillQuota(): Promise<void> {
    await this.#work();
    const { dbSize } = await this.#session.root.maintenance.status();
    await this.#restart([`--quota-backend-bytes=${dbSize + 200_000}`, "--backend-batch-interval=5ms"]);
    const { root } = this.#session;
    const value = Buffer.concat([this.#random.bytes(100), new Uint8Array(60_000)]);
    let isFull = false;
    for (let count = 0; count < 200 && !isFull; count++)
      isFull = /space exceeded/.test(await refusalOf(root.kv.put(`/filler/${count}`, value)));
    if (isFull) this.#note("full quota");
    for (let count = 0; count < 8; count++) await attempt(anyWrite(this.#random, root));
    if ((await root.maintenance.alarmList()).alarms.length > 0) this.#note("stop under an alarm");
    await this.#restart();
    await attempt(anyWrite(this.#random, this.#session.root));
    await attempt(this.#session.root.kv.delete("/filler/", { prefix: true }));
    await compaction(this.#scene);
    await disarm(this.#scene);
  }

  /** etcd purges a WAL file at its start, once a snapshot in a later file has made it unnecessary. */
  async #purgeWal(): Promise<void> {
    await this.#work();
    await this.#restart([FREQUENT_SNAPSHOTS]);
    const isCairn = this.#plan.writer === "cairn";
    const oldest = (): string | undefined =>
      readdirSync(this.#server.options.dataDir, { recursive: true, encoding: "utf8" })
        .filter((name) => /\.(wal|segment)$/.test(name))
        .sort()[0];
    const first = oldest();
    // A branch that never runs fills the WAL, and leaves the database small. Zeros take no space in a sparse copy.
    const success = [op.put("/filler", new Uint8Array(FILLER_BYTES))];
    const filler = { compare: [compare.version("/absent", ">", 0)], success };
    for (let bytes = 0; bytes < WAL_FILE_BYTES; bytes += FILLER_BYTES)
      await this.#session.root.kv.txn(filler);
    this.#note("full WAL file");
    for (let count = 0; count < 25; count++) await put(this.#scene);
    await this.#stop(this.#server);
    // Such a directory takes the longest to judge.
    if (this.#random.once(6)) await this.#sampleAndStart(this.#server);
    else await this.#start(this.#server);
    // Cairn keeps a file for as long as enough of its values are in use.
    if (!isCairn) await until(() => oldest() !== first, "the purge of a WAL file", WAIT_MILLIS);
    if (oldest() !== first) this.#note("purged WAL");
    this.#chooseKinds();
    await this.#work();
    await this.#restart();
  }

  /** A learner joins, falls behind, gets a snapshot, is promoted, and is finally the only member. */
  async #replaceMember(): Promise<void> {
    const [old, joiner] = [this.#server, this.#newServer()];
    const { member, header } = await this.#session.root.cluster.memberAdd([joiner.peerUrl], {
      isLearner: true,
    });
    const initial = [old, joiner].map(({ options, peerUrl }) => `${options.name}=${peerUrl}`).join();
    joiner.cluster = { state: "existing", initial };
    this.#peer = joiner;
    await this.#restart([FREQUENT_SNAPSHOTS]);
    await this.#start(joiner);
    await this.#work();
    await this.#stateOf(joiner);
    await this.#stop(joiner);
    await this.#work();
    for (let count = 0; count < 25; count++) await put(this.#scene);
    // Before 3.6, only a restart makes a leader forget its last 5,000 entries.
    await this.#stop(old);
    await this.#start(old);
    await this.#start(joiner);
    await this.#stateOf(joiner);
    if (joiner.log().includes("applied snapshot")) this.#note("snapshot from a leader");
    if (this.#random.once(2)) await this.#work();
    await this.#restart([], joiner);
    const { cluster } = this.#session.root;
    const isPromoted = async () =>
      /^$|only promote a learner member$/.test(await refusalOf(cluster.memberPromote(member!.id)));
    await until(isPromoted, "the promotion", WAIT_MILLIS, 100);
    await this.#work();
    await this.#restart([], joiner);
    await attempt(this.#session.root.maintenance.moveLeader(member!.id));
    this.#server = joiner;
    this.#connect();
    const isAlone = async (): Promise<boolean> => {
      await attempt(this.#session.root.cluster.memberRemove(header!.memberId));
      return (await attempt(this.#session.root.cluster.memberList()))?.members.length === 1;
    };
    await until(isAlone, "the removal", WAIT_MILLIS, 100);
    await old.kill();
    this.#peer = undefined;
    await this.#work();
    await this.#restart();
  }
}

function weighted<T extends { readonly weight: number }>(random: SeededRandom, choices: readonly T[]): T {
  let point = random.below(choices.reduce((sum, { weight }) => sum + weight, 0));
  return choices.find(({ weight }) => {
    point -= weight;
    return point < 0;
  })!;
}
