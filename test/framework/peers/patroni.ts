// A real Patroni cluster on loopback, with PostgreSQL 18 and a real etcd as its DCS. Each node has its own PID
// namespace, because Patroni detaches PostgreSQL, which must not outlive its node.
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Client } from "pg";
import { errorText } from "../../../src/base/error-text.ts";
import { check, equal } from "../case.ts";
import { noResponse, request } from "../http.ts";
import { makeRunDir, removeRunDir } from "../paths.ts";
import { freePort } from "../ports.ts";
import { killOnExit } from "../process/children.ts";
import { buildClient, type ClientProgram } from "../process/client-program.ts";
import { tail } from "../process/command.ts";
import { processTree } from "../process/process-usage.ts";
import { realEtcd, Server } from "../server.ts";
import { until } from "../until.ts";

export type PatroniMode = "asynchronous" | "synchronous" | "quorum";
/** `standby` is one that Patroni may promote. */
export type Roles = { readonly primary: PatroniNode; readonly standby: PatroniNode };
type Member = { readonly name: string; readonly role: string; readonly state: string };

/** PostgreSQL refuses to run as root. In a user namespace it has another id, and can still read the caller's cache. */
const UNSHARE =
  "unshare --map-user=65534 --map-group=65534 --pid --ipc --mount-proc --fork --kill-child".split(" ");
const SOFTWARE: ClientProgram = {
  folder: "patroni",
  build: `rm -rf env venv
micromamba create --quiet --yes --prefix "$PWD/env" --file environment.yml
python3 -m venv venv
venv/bin/pip install -q --disable-pip-version-check -r requirements.txt`,
  run: [],
};
/** In seconds. Patroni accepts no lower `ttl`; its defaults are 30, 10 and 10. */
const TIMINGS = { ttl: 20, loop_wait: 2, retry_timeout: 9 };
const MODES = {
  asynchronous: { standbys: 1, setting: false, role: "replica", candidates: 1 },
  synchronous: { standbys: 2, setting: true, role: "sync_standby", candidates: 1 },
  quorum: { standbys: 2, setting: "quorum", role: "quorum_standby", candidates: 2 },
} as const;
const SETTLE_LIMIT_MS = 240_000;
let installed: Promise<string> | undefined;

/** Connects as the superuser. A connection that breaks rejects its queries. */
export async function connectTo({ port }: PatroniNode): Promise<Client> {
  const client = new Client({ host: "127.0.0.1", port, user: "postgres", connectionTimeoutMillis: 2_000 });
  client.on("error", () => {
    // The next query reports it.
  });
  await client.connect();
  return client;
}

/** One machine: Patroni and its PostgreSQL. */
export class PatroniNode {
  readonly name: string;
  readonly port: number;
  readonly apiPort: number;
  /** The data directory. The configuration and the log are beside it. */
  readonly data: string;
  readonly #software: string;
  #child: ChildProcess | undefined;

  constructor(name: string, ports: readonly [number, number], dir: string, software: string) {
    this.name = name;
    [this.port, this.apiPort] = ports;
    this.data = join(dir, name);
    this.#software = software;
  }

  start(): void {
    const log = openSync(`${this.data}.log`, "a");
    const argv = [...UNSHARE, join(this.#software, "venv/bin/patroni"), `${this.data}.yml`];
    // The caller's PG* variables are omitted, because they may point to a real database.
    const env = { PATH: `${this.#software}/env/bin:/usr/bin:/bin`, LC_ALL: "C" };
    this.#child = spawn(argv[0]!, argv.slice(1), { env, stdio: ["ignore", log, log] });
    closeSync(log);
    killOnExit(this.#child);
  }

  /** Kills Patroni and PostgreSQL at once. The node's keys stay in the DCS until they expire. */
  async kill(): Promise<void> {
    const pids = this.#pids();
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
    await until(() => pids.every((pid) => titleOf(pid) === ""), `the end of ${this.name}`);
  }

  /** Signals the processes of the node whose command line matches. */
  signal(title: RegExp, signal: NodeJS.Signals): void {
    const pids = this.#pids().filter((pid) => title.test(titleOf(pid)));
    check(pids.length > 0, `${this.name} has no process ${title}`);
    for (const pid of pids) process.kill(pid, signal);
  }

  /** Returns the first column of each row. */
  async sql(text: string): Promise<unknown[]> {
    const client = await connectTo(this);
    const { rows } = await client.query({ text, rowMode: "array" }).finally(() => client.end());
    return rows.map(([first]) => first);
  }

  log(): string {
    return existsSync(`${this.data}.log`) ? readFileSync(`${this.data}.log`, "utf8") : "";
  }

  #pids(): number[] {
    return this.#child?.pid === undefined ? [] : processTree(this.#child.pid);
  }
}

export class Patroni {
  readonly mode: PatroniMode;
  readonly nodes: readonly PatroniNode[];

  constructor(mode: PatroniMode, nodes: readonly PatroniNode[]) {
    this.mode = mode;
    this.nodes = nodes;
  }

  /** Waits until every standby streams and has its role. */
  settled(): Promise<Roles> {
    const { standbys, role, candidates } = MODES[this.mode];
    const roles = async () => {
      const { status, text } = await this.#call(this.nodes[0]!, "/cluster");
      const members: Member[] = status === 200 ? JSON.parse(text).members : [];
      const having = (wanted: string, state: string): PatroniNode[] =>
        this.nodes.filter(({ name }) =>
          members.some((one) => one.name === name && one.role === wanted && one.state === state),
        );
      const [primary] = having("leader", "running");
      const ready = having(role, "streaming");
      if (primary === undefined || ready.length !== candidates) return undefined;
      // The DCS may still describe a node that was killed, so the primary must confirm it.
      const streaming = await primary
        .sql("select application_name from pg_stat_replication where state = 'streaming'")
        .catch((): unknown[] => []);
      const count = this.nodes.filter(({ name }) => streaming.includes(name)).length;
      return count === standbys && { primary, standby: ready[0]! };
    };
    return until(roles, "a primary with all its standbys", SETTLE_LIMIT_MS, 500);
  }

  /** Makes the request of `patronictl switchover`. */
  async switchOver(from: PatroniNode, to: PatroniNode): Promise<void> {
    const { status, text } = await this.#call(from, "/switchover", { leader: from.name, candidate: to.name });
    equal(status, 200, `the switchover (${text})`);
  }

  #call({ apiPort }: PatroniNode, path: string, message?: unknown) {
    const body = JSON.stringify(message);
    const options = { method: message === undefined ? "GET" : "POST", body, timeout: 60_000 };
    return request(`http://127.0.0.1:${apiPort}${path}`, options).catch(noResponse);
  }
}

/** Runs `body` with a new cluster. In the synchronous modes, a primary without a standby acknowledges nothing. */
export async function withPatroni(
  mode: PatroniMode,
  body: (patroni: Patroni) => Promise<void>,
): Promise<void> {
  installed ??= buildClient(SOFTWARE);
  const software = await installed;
  const dir = makeRunDir("patroni");
  const dcs = await Server.start(await realEtcd(), { dataDir: join(dir, "dcs") });
  const nodes: PatroniNode[] = [];
  try {
    for (let n = 0; n <= MODES[mode].standbys; n++) {
      const node = new PatroniNode(`db${n + 1}`, [await freePort(), await freePort()], dir, software);
      writeFileSync(`${node.data}.yml`, JSON.stringify(configuration(node, mode, dcs)));
      nodes.push(node);
      node.start();
    }
    await body(new Patroni(mode, nodes));
  } catch (error) {
    const logs = nodes.map((node) => `log of ${node.name}:\n${tail(node.log(), 12)}`);
    throw new Error([errorText(error), ...logs].join("\n"), { cause: error });
  } finally {
    await Promise.all(nodes.map((node) => node.kill()));
    await dcs.kill();
    removeRunDir(dir);
  }
}

function configuration({ name, port, apiPort, data }: PatroniNode, mode: PatroniMode, dcs: Server) {
  const addresses = (at: number) => ({ listen: `127.0.0.1:${at}`, connect_address: `127.0.0.1:${at}` });
  return {
    scope: "interop",
    name,
    restapi: addresses(apiPort),
    etcd3: { hosts: dcs.endpoint },
    watchdog: { mode: "off" },
    bootstrap: {
      initdb: [{ encoding: "UTF8" }, { locale: "C" }, "no-sync"],
      dcs: {
        ...TIMINGS,
        synchronous_mode: MODES[mode].setting,
        synchronous_mode_strict: mode !== "asynchronous",
        // With the default of 1 MiB, Patroni might refuse to promote a standby that a case has left behind.
        maximum_lag_on_failover: 1024 ** 3,
        postgresql: { use_pg_rewind: true },
      },
    },
    postgresql: {
      ...addresses(port),
      data_dir: data,
      pgpass: `${data}.pgpass`,
      authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
      basebackup: [{ checkpoint: "fast" }, "no-sync"],
      // With the default type of shared memory, a killed server would leave files outside its directory.
      parameters: { unix_socket_directories: "", dynamic_shared_memory_type: "mmap", shared_buffers: "32MB" },
    },
  };
}

/** Empty if the process has exited. */
function titleOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8");
  } catch {
    return "";
  }
}
