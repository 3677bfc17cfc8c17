// The background process of a lab: runs the members, the proxies of their ports and the helper processes, and
// executes the requests of control.ts. Ends all of them when it is told to stop, receives a signal, or the
// process that owns it has ended.
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, rmSync } from "node:fs";
import { hostProcesses, processVariables } from "../../../node/host/processes.ts";
import { socketOwner } from "../../../node/host/socket-owner.ts";
import { ownCommand } from "../../../node/own-files.ts";
import { isRunning, markOf, type ProcessMark, signalGroup } from "../../../node/process-mark.ts";
import { type LabState, memberPaths, paths, readState, writeState } from "../../lab-state/layout.ts";
import { type Answer, type MemberVerb, type Request, serveControl } from "./control.ts";
import { RUN_VARIABLE } from "./environment.ts";
import { type LinkRule, linkState } from "./link-rules.ts";
import { MemberProcess } from "./member-process.ts";
import { PortProxy } from "./port-proxy.ts";

const OWNER_POLL_MILLIS = 1000;

export class Supervisor {
  readonly #directory: string;
  readonly #state: LabState;
  readonly #members = new Map<string, MemberProcess>();
  readonly #proxies = new Map<string, readonly PortProxy[]>();
  readonly #helpers = new Map<string, { readonly child: ChildProcess; readonly mark: ProcessMark }>();
  #rules: readonly LinkRule[] = [];

  private constructor(directory: string, state: LabState) {
    this.#directory = directory;
    this.#state = state;
    const program = state.etcd === "" ? ownCommand("etcd") : [state.etcd];
    for (const plan of state.members) {
      this.#members.set(plan.name, new MemberProcess(plan, memberPaths(directory, plan.name), program));
      const link = (from: string, to: string) => linkState(this.#rules, from, to);
      const common = { member: plan.name, link };
      this.#proxies.set(plan.name, [
        new PortProxy({
          ...common,
          port: plan.clientProxyPort,
          target: plan.clientPort,
          whoIs: () => "client",
        }),
        new PortProxy({
          ...common,
          port: plan.peerProxyPort,
          target: plan.peerPort,
          whoIs: (port) => this.#whoIs(port, plan.peerProxyPort),
        }),
      ]);
    }
  }

  /** Runs until the lab is stopped. The lab also ends with the process `owner`; 0 = none. */
  static async run(directory: string, owner: number): Promise<void> {
    const state = readState(directory);
    if (state === undefined) throw new Error(`${paths(directory).state} cannot be read`);
    const supervisor = new Supervisor(directory, state);
    const stop = (): void => void supervisor.#shutdown().then(() => process.exit(0));
    for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) process.on(signal, stop);
    if (owner !== 0) {
      const mark = markOf(owner);
      const poll = setInterval(() => {
        if (isRunning(mark)) return;
        clearInterval(poll);
        void supervisor.#shutdown().then(() => {
          endCommands(owner);
          rmSync(directory, { recursive: true, force: true });
          process.exit(0);
        });
      }, OWNER_POLL_MILLIS);
    }
    supervisor.#remember();
    await serveControl(paths(directory).socket, (request) => supervisor.#handle(request));
  }

  async #handle(request: Request): Promise<Answer> {
    switch (request.op) {
      case "status":
        return this.#status();
      case "member":
        return await this.#controlMember(request.verb, this.#member(request.name));
      case "wrap":
        this.#member(request.name).prefix = request.prefix;
        return {};
      case "links":
        this.#rules = request.rules;
        for (const proxy of [...this.#proxies.values()].flat()) proxy.rulesChanged();
        return {};
      case "run":
        return this.#run(request.id, request.command);
      case "end":
        await this.#end(request.id);
        return {};
      case "freeze":
        this.#member(request.name).freeze(request.stopMillis, request.runMillis);
        return {};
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

  async #controlMember(verb: MemberVerb, member: MemberProcess): Promise<Answer> {
    const { name } = member.plan;
    if (verb !== "start") await member.stop(verb === "kill" ? "SIGKILL" : "SIGTERM");
    if (verb === "stop" || verb === "kill") return { text: `${name} is stopped.` };
    if (member.isRunning) return { text: `${name} runs already (process ${member.mark?.pid}).` };
    const proxies = this.#proxies.get(name)!;
    await Promise.all(proxies.map((proxy) => proxy.open()));
    member.start(() => {
      for (const proxy of proxies) proxy.close();
      this.#remember();
    });
    this.#remember();
    return { text: await member.settled() };
  }

  #run(id: string, [command, ...words]: readonly string[]): Answer {
    if (this.#helpers.has(id)) throw new Error(`${id} runs already`);
    const log = openSync(paths(this.#directory).log, "a");
    const child = spawn(command!, words, { detached: true, stdio: ["ignore", log, log] });
    closeSync(log);
    if (child.pid === undefined) throw new Error(`${command} cannot be started`);
    this.#helpers.set(id, { child, mark: markOf(child.pid) });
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

  #status(): Answer {
    const scheme = this.#state.tls ? "https" : "http";
    return {
      brokenLinks: this.#rules.length,
      members: [...this.#members.values()].map(({ plan, isRunning, mark, prefix, isStarved }) => ({
        name: plan.name,
        isRunning,
        pid: mark?.pid ?? 0,
        endpoint: `${scheme}://127.0.0.1:${plan.clientProxyPort}`,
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

  #whoIs(port: number, to: number): string {
    const running = [...this.#members.values()].flatMap(({ plan, mark }) =>
      mark === undefined ? [] : [{ name: plan.name, pid: mark.pid }],
    );
    return socketOwner(port, to, running) ?? "unknown";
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
  }
}

/** Ends the commands of `cairn lab run` that it has left behind, because it was killed. */
function endCommands(owner: number): void {
  for (const { pid } of hostProcesses()) {
    if (processVariables(pid, RUN_VARIABLE)[RUN_VARIABLE] !== String(owner)) continue;
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // It has ended in the meantime.
    }
  }
}
