// A cluster of etcd-compatible processes; each member can be Cairn, etcd 3.7 or etcd 3.6. Members can be
// started, killed, frozen, replaced and added, using etcd's flags and the real etcdctl. No process outlives
// the cluster.
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import type { Certificates } from "./certificates.ts";
import type { Network } from "./network.ts";
import { peer } from "./peers/go-programs.ts";
import { freePort } from "./ports.ts";
import { type CommandResult, mustRun, runCommand } from "./process/command.ts";
import { type Discovery, Server, type ServerCommand, type ServerOptions } from "./server.ts";
import { until } from "./until.ts";

export interface ClusterMember {
  readonly name: string;
  readonly server: Server;
}

/** From `etcdctl endpoint status`. IDs are decimal strings, because they do not fit in a double. */
export interface MemberStatus {
  readonly memberId: string;
  readonly leader: string;
  readonly revision: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly isLearner: boolean;
}

const RECONFIGURE_LIMIT_MILLIS = 60_000;

export interface ClusterOptions {
  /** Additional flags for every member. */
  readonly extra?: readonly string[];
  readonly logLevel?: string;
  /** For members that share the CPUs with many others. */
  readonly readyTimeoutMs?: number;
  /** NAME:PASSWORD, with which etcdctl logs in. The case creates the user. */
  readonly user?: string;
  /** TLS for clients. */
  readonly tls?: Certificates;
  /** Gives each member a port for HTTP, so that its client port serves only gRPC. */
  readonly hasHttpPort?: boolean;
  /** TLS between members; none by default. */
  readonly peerTls?: (name: string) => Certificates | "auto";
  /** Starts a proxy on a member's advertised peer port, and returns the port to which it forwards. */
  readonly peerProxy?: (port: number) => Promise<number>;
  /** Discovery through a registry; by default every member gets the list of members. */
  readonly discovery?: Discovery;
  /** Consecutive ports (client, peer, client, ...) instead of free ones. Equal ports give equal member ids. */
  readonly firstPort?: number;
  /** Loopback by default. */
  readonly network?: Pick<Network, "add" | "exec">;
  /** A member's data directory, if it is outside the cluster's directory. */
  readonly dataDir?: (name: string) => string | undefined;
}

export class Cluster {
  readonly #dir: string;
  readonly #options: ClusterOptions;
  readonly members: ClusterMember[] = [];
  #made = 0;

  private constructor(dir: string, options: ClusterOptions) {
    this.#dir = dir;
    this.#options = options;
  }

  /** Starts a new cluster with one member per command. Resolves when all of them are healthy. */
  static async start(
    dir: string,
    commands: readonly ServerCommand[],
    options: ClusterOptions = {},
  ): Promise<Cluster> {
    const cluster = new Cluster(dir, options);
    for (const command of commands) cluster.members.push(await cluster.#plan(command));
    const initial = cluster.initialCluster();
    for (const { server } of cluster.members)
      server.cluster = options.discovery === undefined ? { state: "new", initial } : options.discovery;
    try {
      for (const { server } of cluster.members) server.spawn();
      for (const { server } of cluster.members) await server.waitReady(options.readyTimeoutMs);
    } catch (error) {
      const logs = cluster.logs();
      await cluster.stop();
      throw new Error(`${errorText(error)}\n${logs}`);
    }
    return cluster;
  }

  async #plan(command: ServerCommand): Promise<ClusterMember> {
    const name = `m${++this.#made}`;
    const { extra, logLevel, tls, peerTls, peerProxy, network, dataDir, firstPort, user } = this.#options;
    const clientPort = firstPort === undefined ? await freePort() : firstPort + 2 * (this.#made - 1);
    const peerPort = firstPort === undefined ? await freePort() : clientPort + 1;
    const options: ServerOptions = {
      dataDir: dataDir?.(name) ?? join(this.#dir, name),
      name,
      ...(extra === undefined ? {} : { extra }),
      ...(logLevel === undefined ? {} : { logLevel }),
      ...(user === undefined ? {} : { user }),
      ...(tls === undefined ? {} : { tls }),
      ...(this.#options.hasHttpPort === true ? { httpPort: await freePort() } : {}),
      ...(peerTls === undefined ? {} : { peerTls: peerTls(name) }),
      ...(peerProxy === undefined ? {} : { peerListenPort: await peerProxy(peerPort) }),
      ...(network === undefined ? {} : { namespace: { ...(await network.add()), clients: network.exec } }),
    };
    return { name, server: Server.plan(command, options, clientPort, peerPort) };
  }

  initialCluster(more: readonly ClusterMember[] = []): string {
    return [...this.members, ...more].map(({ name, server }) => `${name}=${server.peerUrl}`).join(",");
  }

  /** The command prefix that runs a client inside the cluster's network. */
  get exec(): readonly string[] {
    return this.#options.network?.exec ?? [];
  }

  get endpoints(): string {
    return this.members.map(({ server }) => server.endpoint).join(",");
  }

  /** The flags with which etcd's clients reach all members. */
  get clientFlags(): string[] {
    return this.#clientFlags("");
  }

  #clientFlags(without: string): string[] {
    const [, , ...security] = this.members[0]!.server.clientFlags;
    const urls = this.members
      .filter(({ name }) => name !== without)
      .map(({ server }) => (security.length === 0 ? server.endpoint : server.clientUrl));
    return ["--endpoints", urls.join(","), ...security];
  }

  member(name: string): ClusterMember {
    const found = this.members.find((member) => member.name === name);
    if (found === undefined) throw new Error(`no member ${name}`);
    return found;
  }

  /** Adds a member with the real etcdctl and starts it with an empty directory. */
  async add(command: ServerCommand, learner = false): Promise<ClusterMember> {
    const member = await this.announce(command, learner);
    await member.server.restart();
    return member;
  }

  /** Chooses the name, ports and directory of a new member, which the case adds to the cluster by its own means. */
  async plan(command: ServerCommand): Promise<ClusterMember> {
    const member = await this.#plan(command);
    this.members.push(member);
    return member;
  }

  /** Adds a member without starting it. */
  async announce(command: ServerCommand, learner: boolean): Promise<ClusterMember> {
    const member = await this.#plan(command);
    const initial = this.initialCluster([member]);
    const flags = learner ? ["--learner"] : [];
    await this.reconfigure(["member", "add", member.name, "--peer-urls", member.server.peerUrl, ...flags]);
    member.server.cluster = { state: "existing", initial };
    this.members.push(member);
    return member;
  }

  /** Removes a member with the real etcdctl and stops its process. */
  async remove(name: string): Promise<void> {
    const member = this.member(name);
    const id = await this.idOf(name);
    this.members.splice(this.members.indexOf(member), 1);
    await this.reconfigure(["member", "remove", id]);
    await member.server.stop();
  }

  /** Replaces a member with a new one that runs a different binary. */
  async replace(name: string, command: ServerCommand): Promise<ClusterMember> {
    await this.remove(name);
    return this.add(command);
  }

  /**
   * Removes a member, deletes its data, adds it again with the same name and URLs, and starts it (with `start`, if
   * given).
   */
  async wipe(name: string, start?: () => Promise<void>): Promise<void> {
    const { server } = this.member(name);
    const id = await this.idOf(name);
    await server.kill();
    await this.reconfigure(["member", "remove", id], name);
    rmSync(server.options.dataDir, { recursive: true, force: true });
    await this.reconfigure(["member", "add", name, "--peer-urls", server.peerUrl], name);
    server.cluster = { state: "existing", initial: this.initialCluster() };
    await (start?.() ?? server.restart());
  }

  async idOf(name: string): Promise<string> {
    const found = (await this.list()).find(({ server }) => server === this.member(name).server.peerUrl);
    if (found === undefined) throw new Error(`${name} is not a member`);
    return found.id;
  }

  /** Id (hex) and first peer URL of each member. */
  async list(): Promise<{ readonly id: string; readonly server: string; readonly learner: boolean }[]> {
    const lines = (await this.etcdctl(["member", "list"])).trim().split("\n");
    return lines.map((line) => {
      const [id, , , server, , learner] = line.split(", ");
      return { id: id!, server: server!, learner: learner === "true" };
    });
  }

  /** Waits for a leader and returns it. */
  async leader(limitMs = 30_000): Promise<ClusterMember> {
    const find = async () => {
      for (const member of this.members) {
        const status = await this.status(member);
        if (status !== undefined && status.leader !== "0" && status.leader === status.memberId) return member;
      }
      return undefined;
    };
    return until(find, "a leader", limitMs);
  }

  /** Transfers leadership to `member`, unless it already leads. */
  async moveLeaderTo(member: ClusterMember): Promise<void> {
    if ((await this.leader()) !== member) await this.etcdctl(["move-leader", await this.idOf(member.name)]);
  }

  /** Returns undefined if the member does not respond. */
  async status({ server }: ClusterMember): Promise<MemberStatus | undefined> {
    const { stdout, code } = await runCommand(
      [
        ...this.exec,
        await peer("etcdctl"),
        ...server.clientFlags,
        "--command-timeout=1s",
        "--dial-timeout=1s",
        ...["endpoint", "status", "-w", "fields"],
      ],
      { timeoutMs: 5_000 },
    );
    if (code !== 0) return undefined;
    const field = (name: string): string => new RegExp(`^"${name}" : (.*)$`, "m").exec(stdout)?.[1] ?? "0";
    return {
      memberId: field("MemberID"),
      leader: field("Leader"),
      revision: Number(field("Revision")),
      raftTerm: Number(field("RaftTerm")),
      raftAppliedIndex: Number(field("RaftAppliedIndex")),
      isLearner: field("IsLearner") === "true",
    };
  }

  /** Waits until all members have the newest revision and returns its hash. Throws when the hashes differ. */
  async equalHashes(limitMs = 60_000): Promise<{ readonly hash: number; readonly revision: number }> {
    let newest = 0;
    for (const member of this.members) newest = Math.max(newest, (await this.status(member))?.revision ?? 0);
    for (const member of this.members) {
      const caughtUp = async () => ((await this.status(member))?.revision ?? 0) >= newest;
      await until(caughtUp, `${member.name} at revision ${newest}`, limitMs, 50);
    }
    const hashes: string[] = [];
    for (const { server, name } of this.members) {
      const etcdctl = [...this.exec, await peer("etcdctl"), ...server.clientFlags];
      // etcd can need more than etcdctl's default of 5 s for a million keys.
      const argv = [...etcdctl, "endpoint", "hashkv", `--rev=${newest}`, `--command-timeout=${limitMs}ms`];
      const [{ HashKV }] = JSON.parse(await mustRun([...argv, "-w", "json"])) as [
        { HashKV: { hash: number; compact_revision?: number } },
      ];
      hashes.push(`${HashKV.hash} compacted ${HashKV.compact_revision ?? -1}`);
      if (hashes[0] !== hashes.at(-1)) {
        const label = `${this.members[0]!.name} (${this.members[0]!.server.command.label})`;
        throw new Error(
          `HashKV at ${newest}: ${label} ${hashes[0]}, ${name} (${server.command.label}) ${hashes.at(-1)}`,
        );
      }
    }
    return { hash: Number.parseInt(hashes[0]!, 10), revision: newest };
  }

  /** For cases that damage no file: self-repair would hide from the hashes that a member writes wrong bytes. */
  checkUndamaged(): void {
    for (const { name, server } of this.members) {
      const report = /found damaged data.*/.exec(server.log());
      if (report !== null) throw new Error(`no fault has damaged a file, but ${name} ${report[0]}`);
    }
  }

  /**
   * Runs a membership command with retries, because such commands are rejected until the members have been connected
   * for a few seconds. If a response was lost, a retry may find the change already applied.
   */
  async reconfigure(args: readonly string[], without = ""): Promise<void> {
    const what = args.join(" ");
    let refusal: string | undefined;
    const accepted = async () => {
      const result = await this.tryEtcdctl(["--command-timeout=5s", ...args], without);
      if (result.code === 0) return true;
      if (refusal !== undefined && /member not found|Peer URLs already exists/.test(result.stderr))
        return true;
      refusal = result.stderr.trim().split("\n").at(-1);
      const passing = /unhealthy cluster|not enough started members|leader|deadline|timed out|Unavailable/;
      if (!passing.test(result.stderr)) throw new Error(`${what}: ${refusal}`);
      return false;
    };
    await until(accepted, { what, logs: () => refusal ?? "" }, RECONFIGURE_LIMIT_MILLIS, 200);
  }

  /** Runs the real etcdctl against one member. */
  async etcdctlAt({ server }: ClusterMember, args: readonly string[]): Promise<CommandResult> {
    return runCommand([...this.exec, await peer("etcdctl"), ...server.clientFlags, ...args]);
  }

  /** Runs the real etcdctl against all members except `without`. */
  async etcdctl(args: readonly string[], without = ""): Promise<string> {
    return mustRun(await this.#argv(["--dial-timeout=30s", "--command-timeout=30s", ...args], without));
  }

  async tryEtcdctl(args: readonly string[], without = ""): Promise<CommandResult> {
    return runCommand(await this.#argv(args, without));
  }

  async #argv(args: readonly string[], without: string): Promise<string[]> {
    return [...this.exec, await peer("etcdctl"), ...this.#clientFlags(without), ...args];
  }

  async stop(): Promise<void> {
    // Frozen processes must be resumed before they can exit.
    for (const { server } of this.members) server.signal("SIGCONT");
    await Promise.all(this.members.map(({ server }) => server.kill()));
  }

  /** The last log lines of every member, for the message of a failed case. */
  logs(): string {
    return this.members
      .filter(({ server }) => existsSync(server.logFile))
      .map(({ name, server }) => {
        const lines = server.log().trimEnd().split("\n").slice(-6);
        return `log of ${name} (${server.command.label}):\n${lines.map((line) => line.slice(0, 400)).join("\n")}`;
      })
      .join("\n");
  }
}
