// A running lab, for lessons and commands: members, network, helper processes, certificates and clients.

import { closeSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../../base/error-text.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { ownCommand } from "../../../node/process/own-files.ts";
import { isRunning, signalGroup } from "../../../node/process/process-mark.ts";
import { execFile, spawn } from "../../../node/programs.ts";
import { lastLines } from "../../lab-state/files.ts";
import {
  clientSocket,
  endpointOf,
  type LabState,
  MEMBER_NAMES,
  memberPaths,
  NODE_PATHS,
  type NodePaths,
  paths,
  readState,
} from "../../lab-state/layout.ts";
import { type FlagChanges, type Flags, flagsText, parseFlags } from "../../lab-state/member-flags.ts";
import { ask, type MemberStatus, type MemberVerb, type Reply, type Request } from "./control.ts";
import { createLab, type LabOptions } from "./create-lab.ts";
import { controlDatabase, databaseCommand } from "./database.ts";
import { type Environment, nodeEnvironment } from "./environment.ts";
import { markUsed } from "./idle.ts";
import { acknowledged } from "./ledger.ts";
import type { LinkRule } from "./link-rules.ts";
import { AS_ROUTER, amongProcessesOf, onNode } from "./namespaces.ts";
import type { PacketFilter } from "./packet-filter.ts";
import type { Work } from "./work-kinds.ts";

const START_MILLIS = 60_000;
const COMMAND_MILLIS = 90_000;
const OUTPUT_BYTES_MAX = 64 << 20;
const MORE_WRITES = 5;
const POLL_MILLIS = 200;
/** The system limits the path of a Unix socket: 103 bytes on macOS, 107 on Linux. */
const SOCKET_PATH_MAX = 100;

export type Executed = { readonly code: number; readonly text: string; readonly error: string };

export class Lab {
  readonly directory: string;
  readonly state: LabState;

  private constructor(directory: string, state: LabState) {
    this.directory = directory;
    this.state = state;
  }

  /** Returns the lab that runs in this directory. */
  static open(directory: string): Lab {
    const state = readState(directory);
    const [supervisor] = state?.processes ?? [];
    if (state === undefined || supervisor === undefined || !isRunning(supervisor))
      throw new Error(
        "no lab is running; start one with: cairn lab start NAME (cairn lab list shows the lessons)",
      );
    return new Lab(directory, state);
  }

  /** Starts three members and waits until they are healthy. */
  static async start(options: LabOptions): Promise<Lab> {
    const { directory } = options;
    const old = readState(directory)?.processes[0];
    if (old !== undefined && isRunning(old))
      throw new Error("a lab is already running; stop it with: cairn lab stop");
    await Lab.stop(directory);
    if (memberPaths(directory, "m1").unitSocket.length > SOCKET_PATH_MAX)
      throw new Error(`the path of ${directory} is too long for a socket; choose a shorter one with --dir`);
    const lab = new Lab(directory, await createLab(options));
    supervise(options);
    try {
      await lab.until(
        async () => (await lab.ask({ op: "status" }).catch(() => undefined)) !== undefined,
        "the lab's supervisor",
      );
      if ("journal-url" in options.flags) {
        await lab.ask({ op: "run", id: "database", command: databaseCommand(directory) });
        await lab.until(async () => (await controlDatabase(directory, "status")) !== "", "PostgreSQL");
      }
      await Promise.all(MEMBER_NAMES.map((name) => lab.member("start", name)));
      await lab.until(() => lab.isHealthy(), "three healthy members");
      // As operators should, set "existing", so that a member that loses its directory does not create a new cluster.
      for (const name of MEMBER_NAMES) lab.changeFlags(name, { "initial-cluster-state": "existing" });
      return lab;
    } catch (error) {
      const log = lastLines(memberPaths(directory, "m1").log, 3) || lastLines(paths(directory).log, 3);
      await Lab.stop(directory);
      throw new Error(`${errorText(error)}\nlast lines of the log:\n${log}`);
    }
  }

  /** Stops all processes of the lab, even if its supervisor has crashed, and deletes its directory. */
  static async stop(directory: string): Promise<boolean> {
    const state = readState(directory);
    if (state === undefined) return false;
    await ask(paths(directory).socket, { op: "shutdown" }).catch(() => undefined);
    for (const mark of readState(directory)?.processes ?? []) {
      signalGroup(mark, "SIGCONT");
      signalGroup(mark, "SIGKILL");
      while (isRunning(mark)) await pause(POLL_MILLIS);
    }
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
    return true;
  }

  async ask(request: Request): Promise<Reply> {
    return await ask(paths(this.directory).socket, request);
  }

  async member(verb: MemberVerb, name: string): Promise<string> {
    return (await this.ask({ op: "member", verb, name })).text ?? "";
  }

  async members(): Promise<readonly MemberStatus[]> {
    return (await this.ask({ op: "status" })).members ?? [];
  }

  async links(rules: readonly LinkRule[], filters: readonly PacketFilter[] = []): Promise<void> {
    await this.ask({ op: "links", rules, filters });
  }

  /** Starts a helper process of the lab: `cairn lab work …` (see work.ts). */
  async work(id: string, what: Work, visibleOn = ""): Promise<void> {
    const node = readState(this.directory)?.nodes[visibleOn];
    const command = [
      ...(node ? amongProcessesOf(node.pid) : []),
      ...ownCommand("cairn"),
      "lab",
      "work",
      `--dir=${this.directory}`,
    ];
    await this.ask({ op: "run", id, command: [...command, JSON.stringify(what)] });
  }

  readFlags(name: string): Flags {
    return parseFlags(readFileSync(memberPaths(this.directory, name).flags, "utf8"));
  }

  /** Changes a member's flags from its next start on. */
  changeFlags(name: string, changes: FlagChanges): void {
    const flags = Object.entries({ ...this.readFlags(name), ...changes }).filter(
      ([, value]) => value !== undefined,
    );
    writeFileSync(memberPaths(this.directory, name).flags, flagsText(Object.fromEntries(flags) as Flags));
  }

  endpoint(name: string): string {
    return endpointOf(this.state, name);
  }

  /** Returns a client of all members, or of the named ones. The caller must close it. */
  client(...names: readonly string[]): ServiceClient {
    const endpoints = (names.length === 0 ? MEMBER_NAMES : names).map(
      (name) => `unix:${clientSocket(this.directory, name)}`,
    );
    const tls = this.tls();
    return new ServiceClient({ endpoints, timeoutMillis: 3000, ...(tls === undefined ? {} : { tls }) });
  }

  async with<T>(run: (client: ServiceClient) => Promise<T>, ...names: readonly string[]): Promise<T> {
    const client = this.client(...names);
    try {
      return await run(client);
    } finally {
      client.close();
    }
  }

  tls(): Record<"ca" | "cert" | "key" | "serverName", string> | undefined {
    if (!this.state.tls) return undefined;
    const read = (name: string): string => readFileSync(join(paths(this.directory).pki, name), "utf8");
    return { ca: read("ca.crt"), cert: read("client.crt"), key: read("client.key"), serverName: "localhost" };
  }

  /** Compacts the history and defragments all members. */
  async compactAndDefragment(): Promise<void> {
    await this.with(async ({ kv }) => {
      const { header } = await kv.get("/lab");
      await kv.compact(header!.revision, { physical: true, timeoutMillis: 30_000 });
    });
    for (const name of MEMBER_NAMES)
      await this.with(({ maintenance }) => maintenance.defragment({ timeoutMillis: 30_000 }), name);
  }

  /** Kills a member and deletes its data directory. */
  async wipe(name: string): Promise<void> {
    await this.member("kill", name);
    rmSync(memberPaths(this.directory, name).data, { recursive: true, force: true });
  }

  /** Replaces a member by a new one with the same name and an empty directory. */
  async replaceMember(name: string, isLearner = false): Promise<void> {
    await this.member("kill", name);
    const others = MEMBER_NAMES.filter((other) => other !== name);
    const peerUrls = [this.readFlags(name)["initial-advertise-peer-urls"]!];
    await this.with(
      async ({ cluster }) => {
        const { members } = await cluster.memberList();
        const old = members.find((member) => member.name === name || member.peerUrls[0] === peerUrls[0]);
        // etcd rejects the removal until the members have been connected for a few seconds.
        if (old !== undefined)
          await this.until(
            async () => (await cluster.memberRemove(old.id)) !== undefined,
            "the member to be removed",
          );
        await this.until(
          async () => (await cluster.memberAdd(peerUrls, { isLearner })) !== undefined,
          "the member to be added",
        );
      },
      ...others,
    );
    rmSync(memberPaths(this.directory, name).data, { recursive: true, force: true });
    await this.member("start", name);
  }

  /** The id of process 1 of an isolated node. */
  node(name: string): number {
    const mark = readState(this.directory)?.nodes[name];
    if (mark === undefined || !isRunning(mark))
      throw new Error(`the lab has no node ${JSON.stringify(name)}`);
    return mark.pid;
  }

  /** Returns the paths of a member's files, as seen by commands that run on its node. */
  pathsOn(name: string): NodePaths {
    return this.state.isIsolated ? NODE_PATHS : memberPaths(this.directory, name);
  }

  /** Returns the process to spawn in order to run a shell command on a member's node. */
  shell(name: string, script: string): { command: string; args: string[]; env: Environment } {
    const prefix = this.state.isIsolated ? onNode(this.node(name), "host") : [];
    const [command, ...args] = [...prefix, "/bin/sh", "-c", `cd || exit\n${script}`];
    return { command: command!, args, env: nodeEnvironment(this.directory, this.state, name) };
  }

  execute(name: string, script: string): Promise<Executed> {
    const { command, args, env } = this.shell(name, script);
    const options = { env, timeout: COMMAND_MILLIS, maxBuffer: OUTPUT_BYTES_MAX };
    return new Promise((resolve) => {
      execFile(command, args, options, (failure, text, error) =>
        resolve({ code: failure === null ? 0 : Number(failure.code) || 1, text, error }),
      ).stdin?.end();
    });
  }

  /** Waits for a condition that the cluster will reach without further action. */
  async until(reached: () => Promise<boolean>, what: string, millis: number = START_MILLIS): Promise<void> {
    const end = performance.now() + millis;
    while (!(await reached().catch(() => false))) {
      if (performance.now() > end)
        throw new Error(`timed out after ${millis / 1000} s while waiting for ${what}`);
      markUsed(this.directory);
      await pause(POLL_MILLIS);
    }
  }

  /** The name of the leader, according to any member. */
  async leader(): Promise<string> {
    for (const name of MEMBER_NAMES) {
      const found = await this.with(async ({ maintenance, cluster }) => {
        const [{ leader }, { members }] = await Promise.all([
          maintenance.status({ timeoutMillis: 1000 }),
          cluster.memberList({ serializable: true, timeoutMillis: 1000 }),
        ]);
        return members.find(({ id }) => id === leader)?.name;
      }, name).catch(() => undefined); // Another member may know the leader.
      if (found !== undefined && found !== "") return found;
    }
    throw new Error("no member has a leader");
  }

  /** The name of a member that is not the leader. */
  async follower(): Promise<string> {
    const leader = await this.leader();
    return MEMBER_NAMES.find((name) => name !== leader)!;
  }

  async makeLeader(name: string): Promise<void> {
    const moved = async (): Promise<boolean> => {
      const leader = await this.leader();
      if (leader === name) return true;
      await this.with(async ({ cluster, maintenance }) => {
        const { members } = await cluster.memberList();
        await maintenance.moveLeader(members.find((member) => member.name === name)!.id);
      }, leader);
      return false;
    };
    await this.until(moved, `${name} to become the leader`);
  }

  /** Waits until the ordinary client has made some more writes, so that data loss would be detected. */
  async moreWrites(): Promise<void> {
    const count = (): number => acknowledged(paths(this.directory).ledger).length;
    const wanted = count() + MORE_WRITES;
    await this.until(async () => count() >= wanted, "acknowledged writes");
  }

  async isHealthy(): Promise<boolean> {
    return (await this.whyUnhealthy()) === undefined;
  }

  /** Undefined if all members respond, agree on the leader and serve a linearizable read. */
  async whyUnhealthy(): Promise<string | undefined> {
    const views = await Promise.all(
      MEMBER_NAMES.map((name) =>
        this.with(async ({ maintenance, kv }) => {
          const { leader, errors } = await maintenance.status({ timeoutMillis: 2000 });
          if (leader === 0n) return `${name} has no leader`;
          if (errors.length > 0) return `${name} reports ${errors.join(", ").trim()}`;
          await kv.get("/lab", { timeoutMillis: 2000 });
          return leader;
        }, name).catch((error: unknown) => `${name} does not serve reads (${errorText(error)})`),
      ),
    );
    const problems = views.filter((view) => typeof view === "string");
    if (problems.length > 0) return problems.join("; ");
    return new Set(views).size > 1 ? "the members disagree about the leader" : undefined;
  }
}

function supervise({ directory, owner, isIsolated }: LabOptions): void {
  const log = openSync(paths(directory).log, "a");
  const [command, ...args] = [
    ...(isIsolated ? AS_ROUTER : []),
    ...ownCommand("cairn"),
    "lab",
    "supervise",
    `--dir=${directory}`,
    `--owner=${owner}`,
  ];
  const child = spawn(command!, args, { detached: true, stdio: ["ignore", log, log] });
  closeSync(log);
  child.unref();
}
