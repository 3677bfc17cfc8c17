// The background process of a lab: runs the members, the proxies of their ports and the helper processes, and executes
// the requests of control.ts. Stops all of them on request, on a signal, or when its owner process exits.
import type { ChildProcess } from "node:child_process";
import { closeSync, openSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { socketOwner } from "../../../node/host/socket-owner.ts";
import { isRunning, markOf, type ProcessMark, signalGroup } from "../../../node/process/process-mark.ts";
import { spawn } from "../../../node/programs.ts";
import { shortenLog } from "../../lab-state/files.ts";
import {
  clientSocket,
  endpointOf,
  type LabState,
  memberPaths,
  paths,
  readState,
  writeState,
} from "../../lab-state/layout.ts";
import { callApi, readAccess } from "./api-client.ts";
import { type MemberVerb, type Reply, type Request, serveControl } from "./control.ts";
import { pauseWhenIdle } from "./idle.ts";
import { type LinkRule, linkState } from "./link-rules.ts";
import { MemberProcess } from "./member-process.ts";
import { startNode, stopNodes } from "./namespaces.ts";
import { realPrograms } from "./node-files.ts";
import { filterPackets, type PacketFilter } from "./packet-filter.ts";
import { PortProxy } from "./port-proxy.ts";

const OWNER_POLL_MILLIS = 1000;
/**
 * After an outage of this length the API server is restarted, as its liveness probe would have it. Otherwise gRPC's
 * backoff would keep it from etcd for up to two minutes after the repair.
 */
const OUTAGE_MILLIS = 20_000;
const LOG_POLL_MILLIS = 10_000;
/** A member that cannot reach a peer logs that for as long as the lab exists. */
const LOG_BYTES_MAX = 1 << 20;

type Launch = Extract<Request, { op: "run" }>;

export class Supervisor {
  readonly #directory: string;
  readonly #state: LabState;
  readonly #members = new Map<string, MemberProcess>();
  readonly #proxies = new Map<string, readonly PortProxy[]>();
  readonly #helpers = new Map<
    string,
    { readonly child: ChildProcess; readonly mark: ProcessMark; readonly launch: Launch }
  >();
  #rules: readonly LinkRule[] = [];
  #filters: readonly PacketFilter[] = [];

  private constructor(directory: string, state: LabState) {
    this.#directory = directory;
    this.#state = state;
    for (const plan of state.members) {
      this.#members.set(
        plan.name,
        new MemberProcess(plan, memberPaths(directory, plan.name), state.nodes[plan.name]),
      );
      const link = (from: string, to: string) => linkState(this.#rules, from, to);
      const common = { member: plan.name, link };
      const client = {
        ...common,
        target: { host: plan.linkAddress, port: plan.clientPort },
        whoIs: () => "client",
      };
      const ofLab = new PortProxy({ ...client, listen: { path: clientSocket(directory, plan.name) } });
      const ofNodes = [
        new PortProxy({ ...client, listen: { host: plan.address, port: plan.clientProxyPort } }),
        new PortProxy({
          ...common,
          listen: { host: plan.address, port: plan.peerProxyPort },
          target: { host: plan.linkAddress, port: plan.peerPort },
          whoIs: (socket) => this.#whoIs(socket),
        }),
      ];
      this.#proxies.set(plan.name, state.isRouted ? [ofLab] : [ofLab, ...ofNodes]);
    }
  }

  /** Runs until the lab is stopped, or until the process `owner` exits (0 for none). */
  static async run(directory: string, owner: number): Promise<void> {
    const state = readState(directory);
    if (state === undefined) throw new Error(`${paths(directory).state} cannot be read`);
    const nodes = state.isIsolated ? await startNodes(directory, state) : {};
    const supervisor = new Supervisor(directory, { ...state, nodes });
    const stop = (): void => void supervisor.#shutdown().then(() => process.exit(0));
    for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) process.on(signal, stop);
    if (owner !== 0) {
      const mark = markOf(owner);
      const poll = setInterval(() => {
        if (isRunning(mark)) return;
        clearInterval(poll);
        void supervisor.#shutdown().then(() => {
          rmSync(directory, { recursive: true, force: true });
          process.exit(0);
        });
      }, OWNER_POLL_MILLIS);
    }
    supervisor.#remember();
    pauseWhenIdle(directory);
    const logs = [paths(directory).log, ...state.members.map(({ name }) => memberPaths(directory, name).log)];
    setInterval(() => {
      for (const log of logs) shortenLog(log, LOG_BYTES_MAX);
    }, LOG_POLL_MILLIS);
    for (const name of Object.keys(nodes))
      await serveControl(memberPaths(directory, name).unitSocket, (request) =>
        supervisor.#controlUnit(request.op === "unit" ? request.verb : "", supervisor.#member(name)),
      );
    await serveControl(paths(directory).socket, (request) => supervisor.#handle(request));
  }

  async #handle(request: Request): Promise<Reply> {
    switch (request.op) {
      case "status":
        return this.#status();
      case "member":
        return await this.#controlMember(request.verb, this.#member(request.name));
      case "wrap":
        this.#member(request.name).prefix = request.prefix;
        return {};
      case "links":
        if (this.#state.isRouted) filterPackets(request.filters);
        this.#filters = request.filters;
        this.#rules = request.rules;
        for (const proxy of [...this.#proxies.values()].flat()) proxy.rulesChanged();
        return {};
      case "run":
        return this.#run(request);
      case "end":
        await this.#end(request.id);
        return {};
      case "freeze":
        this.#member(request.name).freeze(request.stopMillis, request.runMillis);
        return {};
      case "api":
        await callApi(readAccess(this.#directory), "admin", request.request);
        return {};
      case "unit":
      case "database":
        throw new Error(`${request.op} requests use a separate socket`);
      case "shutdown":
        await this.#shutdown();
        setTimeout(() => process.exit(0), 20);
        return {};
    }
  }

  #member(name: string): MemberProcess {
    const member = this.#members.get(name);
    if (member === undefined)
      throw new Error(
        `the lab has no member ${JSON.stringify(name)}; it has ${[...this.#members.keys()].join(", ")}`,
      );
    return member;
  }

  async #controlUnit(verb: string, member: MemberProcess): Promise<Reply> {
    if (verb === "status" || verb === "is-active")
      return member.isRunning ? { text: "active\n" } : { error: "inactive" };
    if (verb !== "start" && verb !== "stop" && verb !== "restart" && verb !== "kill")
      throw new Error(
        "the lab's systemctl supports only start, stop, restart, kill, status, is-active and cat",
      );
    await this.#controlMember(verb, member);
    return {};
  }

  async #controlMember(verb: MemberVerb, member: MemberProcess): Promise<Reply> {
    const { name } = member.plan;
    if (verb !== "start") await member.stop(verb === "kill" ? "SIGKILL" : "SIGTERM");
    if (verb === "stop" || verb === "kill") return { text: `${name} is stopped.` };
    if (member.isRunning) return { text: `${name} is already running (process ${member.mark?.pid}).` };
    const stranded = [...this.#helpers.values()].filter(
      ({ launch: { uses = [] } }) =>
        uses.includes(name) && uses.every((used) => this.#member(used).downMillis > OUTAGE_MILLIS),
    );
    const proxies = this.#proxies.get(name)!;
    await Promise.all(proxies.map((proxy) => proxy.open()));
    member.start(() => {
      for (const proxy of proxies) proxy.close();
      this.#remember();
    });
    this.#remember();
    const text = await member.settled();
    for (const { launch } of stranded) {
      await this.#end(launch.id);
      this.#run(launch);
    }
    return { text };
  }

  #run(launch: Launch): Reply {
    const { id } = launch;
    const [command, ...args] = launch.command;
    if (this.#helpers.has(id)) throw new Error(`${id} is already running`);
    const log = openSync(paths(this.#directory).log, "a");
    const child = spawn(command!, args, { detached: true, stdio: ["ignore", log, log] });
    closeSync(log);
    if (child.pid === undefined) throw new Error(`${command} cannot be started`);
    this.#helpers.set(id, { child, mark: markOf(child.pid), launch });
    this.#remember();
    return { helpers: [{ id, pid: child.pid, isRunning: true }] };
  }

  async #end(id: string): Promise<void> {
    const helper = this.#helpers.get(id);
    this.#helpers.delete(id);
    if (helper === undefined || helper.child.exitCode !== null || helper.child.signalCode !== null) return;
    const exit = new Promise((resolve) => helper.child.once("exit", resolve));
    if (signalGroup(helper.mark, "SIGKILL")) await exit;
    this.#remember();
  }

  #status(): Reply {
    return {
      brokenLinks: this.#rules.length + this.#filters.length,
      members: [...this.#members.values()].map(({ plan, isRunning, mark, prefix, isStarved }) => ({
        name: plan.name,
        isRunning,
        pid: mark?.pid ?? 0,
        endpoint: endpointOf(this.#state, plan.name),
        isStarved,
        isWrapped: prefix.length > 0,
      })),
      helpers: [...this.#helpers].map(([id, { child, mark }]) => ({
        id,
        pid: mark.pid,
        isRunning: child.exitCode === null && child.signalCode === null,
      })),
    };
  }

  #whoIs({ remoteAddress, remotePort = 0, localPort = 0 }: Socket): string {
    const { isIsolated, members } = this.#state;
    if (isIsolated)
      return members.find(({ linkAddress }) => linkAddress === remoteAddress)?.name ?? "unknown";
    const running = [...this.#members.values()].flatMap(({ plan, mark }) =>
      mark === undefined ? [] : [{ name: plan.name, pid: mark.pid }],
    );
    return socketOwner(remotePort, localPort, running) ?? "unknown";
  }

  /** Stores the list of processes, so that `stop` works even if this process has crashed. */
  #remember(): void {
    const members = [...this.#members.values()].flatMap(({ mark }) => (mark === undefined ? [] : [mark]));
    const helpers = [...this.#helpers.values()].map(({ mark }) => mark);
    writeState(this.#directory, { ...this.#state, processes: [markOf(process.pid), ...members, ...helpers] });
  }

  async #shutdown(): Promise<void> {
    await Promise.all([
      ...[...this.#members.values()].map((member) => member.stop("SIGKILL")),
      ...[...this.#helpers.keys()].map((id) => this.#end(id)),
    ]);
    await stopNodes(Object.values(this.#state.nodes));
  }
}

async function startNodes(directory: string, state: LabState): Promise<LabState["nodes"]> {
  const programs = Object.values(realPrograms(state));
  const nodes = state.members.map(async ({ name }) => {
    const pid = await startNode(name, memberPaths(directory, name).root, programs, state.isRouted);
    return [name, markOf(pid)] as const;
  });
  return Object.fromEntries(await Promise.all(nodes));
}
