// Throw-away PostgreSQL servers on loopback: one alone, or a primary with a synchronous standby. They trust
// every local connection, so they must never hold real data. PostgreSQL refuses to run as root; root's servers
// run as the user `nobody`.

import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import {
  chownSync,
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { execFile, spawn } from "../../node/programs.ts";
import { readText } from "../../node/read-text.ts";

export const POSTGRES_MISSING =
  "PostgreSQL's server is not installed. Install it (Debian: apt-get install postgresql), or add the directory of initdb to PATH.";

const DEBIAN_VERSIONS = "/usr/lib/postgresql";
const NOBODY = 65534;
const WAIT_MILLIS_MAX = 120_000;
const POLL_MILLIS = 20;

export type PostgresOptions = {
  /** The parent of the server's directory. It must be accessible to every user. */
  readonly parent?: string;
  /** Lines of postgresql.conf. ALTER SYSTEM overrides them. */
  readonly settings?: Readonly<Record<string, string>>;
  /** Called with every server process, so that the caller can stop it when interrupted. */
  readonly onSpawn?: (child: ChildProcess) => void;
};

/** The directory of PostgreSQL's server binaries: on PATH, or Debian's newest. */
export function findPostgres(): string | undefined {
  const versions = existsSync(DEBIAN_VERSIONS) ? readdirSync(DEBIAN_VERSIONS) : [];
  const debian = versions
    .sort((a, b) => Number(b) - Number(a))
    .map((one) => join(DEBIAN_VERSIONS, one, "bin"));
  const initdb = [...(process.env["PATH"] ?? "").split(delimiter), ...debian]
    .map((folder) => join(folder, "initdb"))
    .find((path) => existsSync(path));
  return initdb === undefined ? undefined : dirname(realpathSync(initdb));
}

/** A URL for the superuser that names the servers in this order. */
export function postgresUrl(servers: readonly { readonly port: number }[], database = "postgres"): string {
  const hosts = servers.map(({ port }) => `127.0.0.1:${port}`).join(",");
  return `postgres://postgres@${hosts}/${database}?sslmode=disable`;
}

export class Postgres {
  readonly port: number;
  /** Holds `data` and the log; `remove` deletes it. */
  readonly dir: string;
  readonly #data: string;
  readonly #programs: string;
  readonly #options: PostgresOptions;
  readonly #user = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : undefined;
  #child: ChildProcess | undefined;

  /** Call `create` or `follow` next, and `remove` when done. */
  constructor(port: number, options: PostgresOptions = {}) {
    const programs = findPostgres();
    if (programs === undefined) throw new Error(POSTGRES_MISSING);
    this.#programs = programs;
    this.port = port;
    this.#options = options;
    // Unlike the usual temporary directory, this one is on disk and accessible to all users.
    this.dir = mkdtempSync(join(options.parent ?? "/var/tmp", "cairn-postgres-"));
    this.#data = join(this.dir, "data");
    this.own(this.dir);
  }

  get url(): string {
    return postgresUrl([this]);
  }

  /** Undefined unless the server is running. */
  get pid(): number | undefined {
    return this.#child?.exitCode === null && this.#child.signalCode === null ? this.#child.pid : undefined;
  }

  /** Makes the server's user the owner of a file, as PostgreSQL requires for keys and tablespaces. */
  own(path: string): void {
    if (this.#user !== undefined) chownSync(path, this.#user.uid, this.#user.gid);
  }

  /** Starts as an empty primary. */
  async create(): Promise<void> {
    const flags = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync"];
    await this.#run("initdb", ["-D", this.#data, ...flags]);
    await this.start();
  }

  /** Discards the data, and starts as a standby with a new copy of `primary`. */
  async follow(primary: Postgres): Promise<void> {
    await this.crash();
    rmSync(this.#data, { recursive: true, force: true });
    const flags = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync", "--no-manifest"];
    await this.#run("pg_basebackup", ["-D", this.#data, "-d", primary.url, ...flags]);
    await this.start();
  }

  /** Starts the server with its existing data and its previous role. */
  async start(): Promise<void> {
    if (this.pid !== undefined) return;
    const settings = {
      port: `${this.port}`,
      listen_addresses: "127.0.0.1",
      unix_socket_directories: "",
      // With the default setting, a killed server would leave files outside `dir`.
      dynamic_shared_memory_type: "mmap",
      ...this.#options.settings,
    };
    const lines = Object.entries(settings).map(([name, value]) => `${name} = '${value}'\n`);
    writeFileSync(join(this.#data, "postgresql.conf"), lines.join(""));
    // A killed server leaves its pid file behind, with the stale status "ready".
    const pidFile = join(this.#data, "postmaster.pid");
    const log = openSync(join(this.dir, "log"), "a");
    const child = spawn(join(this.#programs, "postgres"), ["-D", this.#data], {
      ...this.#processOptions(),
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    await once(child, "spawn");
    this.#child = child;
    this.#options.onSpawn?.(child);
    const ready = new RegExp(`^${child.pid}\\n.*\\nready`, "s");
    await this.#until("start", () => ready.test(readText(pidFile)));
  }

  /** Kills every process immediately, without a checkpoint and without waiting for a standby. */
  async crash(): Promise<void> {
    const child = this.#child;
    if (child === undefined || this.pid === undefined) return;
    const ended = once(child, "exit");
    child.kill("SIGQUIT");
    child.kill("SIGCONT");
    await ended;
  }

  async promote(): Promise<void> {
    await this.sql("select pg_promote(false)");
    await this.waitFor("select not pg_is_in_recovery()");
  }

  /** Runs each statement as the superuser. Returns a line per row, with `|` between columns. */
  async sql(...statements: string[]): Promise<string> {
    const flags = ["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"];
    return this.#run("psql", [...flags, "-d", this.url, ...statements.flatMap((one) => ["-c", one])]);
  }

  /** Waits until a query returns true. */
  waitFor(query: string): Promise<void> {
    return this.#until(`answer "${query}" with true`, async () => (await this.sql(query)) === "t");
  }

  log(): string {
    return readText(join(this.dir, "log"));
  }

  async remove(): Promise<void> {
    await this.crash();
    rmSync(this.dir, { recursive: true, force: true });
  }

  async #until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    for (const end = performance.now() + WAIT_MILLIS_MAX; !(await condition()); await delay(POLL_MILLIS)) {
      if (this.pid === undefined || performance.now() > end)
        throw new Error(`PostgreSQL on port ${this.port} did not ${what}:\n${this.log().slice(-2000)}`);
    }
  }

  async #run(program: string, args: readonly string[]): Promise<string> {
    const options = { ...this.#processOptions(), timeout: WAIT_MILLIS_MAX };
    return (await promisify(execFile)(join(this.#programs, program), args, options)).stdout.trim();
  }

  /** Omits the caller's PG* variables, which may point to a real database. */
  #processOptions() {
    return { ...this.#user, cwd: this.dir, env: { PATH: process.env["PATH"], HOME: this.dir, LC_ALL: "C" } };
  }
}

/** A primary that acknowledges a commit only when its standby has fsynced it. */
export class PostgresPair {
  primary: Postgres;
  standby: Postgres;
  /** Lists both servers, starting with the initial primary. */
  readonly url: string;

  /** Call `create` next, and `remove` when done. */
  constructor(ports: readonly [number, number], options: PostgresOptions = {}) {
    const settings = {
      // Not "*", which would count the stream of pg_basebackup as a standby.
      synchronous_standby_names: "walreceiver",
      wal_keep_size: "256MB",
      wal_retrieve_retry_interval: "100ms",
      ...options.settings,
    };
    this.primary = new Postgres(ports[0], { ...options, settings });
    this.standby = new Postgres(ports[1], { ...options, settings });
    this.url = postgresUrl([this.primary, this.standby]);
  }

  async create(): Promise<void> {
    await this.primary.create();
    await this.rebuildStandby();
  }

  /** Promotes the standby and exchanges the roles. Commits wait until `rebuildStandby` has run. */
  async promote(): Promise<void> {
    await this.standby.promote();
    [this.primary, this.standby] = [this.standby, this.primary];
  }

  async rebuildStandby(): Promise<void> {
    await this.standby.follow(this.primary);
    await this.primary.waitFor(
      "select count(*) = 1 from pg_stat_replication where state = 'streaming' and sync_state = 'sync'",
    );
  }

  async remove(): Promise<void> {
    await Promise.all([this.primary.remove(), this.standby.remove()]);
  }
}
