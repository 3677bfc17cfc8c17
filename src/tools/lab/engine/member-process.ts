// The process of one member: starts it as its unit specifies, stops it, and waits until it listens. Its output goes to
// a file.
import type { ChildProcess } from "node:child_process";
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { family } from "../../../node/host/socket-owner.ts";
import { markOf, type ProcessMark, signalGroup } from "../../../node/process/process-mark.ts";
import { spawn } from "../../../node/programs.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import { UnitFiles } from "../../host/settings/systemd/unit-files.ts";
import { launchOfUnit } from "../../host/settings/units.ts";
import { type MemberPlan, NODE_PATHS, type NodePaths } from "../../lab-state/layout.ts";
import { onNode } from "./namespaces.ts";

/** After this time the member is killed, which loses no acknowledged write. */
const GRACE_MILLIS = 5000;
/** Without a quorum, a member may not listen yet. `start` then reports this and returns. */
const LISTEN_MILLIS = 4000;
const POLL_MILLIS = 50;

export class MemberProcess {
  readonly plan: MemberPlan;
  readonly #files: NodePaths;
  /** Process 1 of its node, if it is isolated. */
  readonly #node: ProcessMark | undefined;
  prefix: readonly string[] = [];
  #child: ChildProcess | undefined;
  mark: ProcessMark | undefined;
  #turns: NodeJS.Timeout | undefined;
  #exitedAt = performance.now();

  constructor(plan: MemberPlan, files: NodePaths, node: ProcessMark | undefined) {
    this.plan = plan;
    this.#files = files;
    this.#node = node;
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  /** Zero while it runs. */
  get downMillis(): number {
    return this.isRunning ? 0 : performance.now() - this.#exitedAt;
  }

  get isStarved(): boolean {
    return this.#turns !== undefined;
  }

  start(ended: () => void): void {
    const unit = launchOfUnit("etcd.service", new UnitFiles(new MachineFiles(this.#files.root)));
    if (unit === undefined)
      throw new Error(`the unit of ${this.plan.name} does not start etcd; correct its ExecStart`);
    const { bin, log } = this.#node === undefined ? this.#files : NODE_PATHS;
    // Set the node's variables and paths after entering the node, because they are valid only there.
    const [command, ...args] = [
      ...(this.#node === undefined ? [] : onNode(this.#node.pid, "router")),
      ...["env", ...Object.entries(unit.variables).map((pair) => pair.join("="))],
      ...["sh", "-c", 'exec "$@" >> "$0" 2>&1', log, ...this.prefix, `${bin}/etcd`, ...unit.args],
    ];
    const child = spawn(command!, args, {
      detached: true,
      stdio: "ignore",
      env: { PATH: process.env["PATH"] },
    });
    this.#child = child;
    const gone = (): void => {
      if (this.#child !== child) return;
      this.#child = undefined;
      this.mark = undefined;
      this.#exitedAt = performance.now();
      this.freeze(0, 0);
      ended();
    };
    child.once("exit", gone).once("error", gone);
    if (child.pid !== undefined) this.mark = markOf(child.pid);
  }

  async stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const { mark } = this;
    const child = this.#child;
    if (child === undefined || mark === undefined) return;
    this.freeze(0, 0);
    const exit = new Promise<void>((resolve) => child.once("exit", () => resolve()));
    this.#signal(mark, signal);
    const timer = setTimeout(() => this.#signal(mark, "SIGKILL"), GRACE_MILLIS);
    await exit;
    clearTimeout(timer);
  }

  /**
   * Signals the member but not its parent nsenter, so that nsenter's exit shows that the member has released its ports
   * and files.
   */
  #signal(mark: ProcessMark, signal: NodeJS.Signals): void {
    const inside = this.#node === undefined ? [] : family(mark.pid).slice(1);
    // Send SIGCONT to nsenter, which suspends itself whenever its child is suspended.
    signalGroup(mark, inside.length === 0 ? signal : "SIGCONT");
    for (const pid of inside.reverse()) {
      try {
        process.kill(pid, signal);
      } catch {
        // The process has already exited.
      }
    }
  }

  /**
   * Stops the process for `stopMillis` and lets it run for `runMillis`, alternately. With a `stopMillis` of 0 it runs
   * continuously.
   */
  freeze(stopMillis: number, runMillis: number): void {
    clearTimeout(this.#turns);
    this.#turns = undefined;
    if (this.mark === undefined) return;
    if (stopMillis === 0) {
      signalGroup(this.mark, "SIGCONT");
      return;
    }
    signalGroup(this.mark, "SIGSTOP");
    if (runMillis === 0) return;
    this.#turns = setTimeout(() => {
      if (this.mark !== undefined) signalGroup(this.mark, "SIGCONT");
      this.#turns = setTimeout(() => this.freeze(stopMillis, runMillis), runMillis);
    }, stopMillis);
  }

  /** Describes the result of a start. Throws if the process has exited. */
  async settled(): Promise<string> {
    const { name, linkAddress, clientPort } = this.plan;
    const end = performance.now() + LISTEN_MILLIS;
    while (this.#child !== undefined && performance.now() < end) {
      if (await listens(linkAddress, clientPort)) return `${name} is running (process ${this.mark?.pid}).`;
      await pause(POLL_MILLIS);
    }
    if (this.#child === undefined)
      throw new Error(`${name} exited immediately; see its log: cairn lab member logs ${name}`);
    return `${name} has started but is not listening yet (process ${this.mark?.pid}).`;
  }
}

function listens(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host });
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
