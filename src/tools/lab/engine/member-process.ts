// The process of one member: starts it with the flags in its file, stops it, and waits until it listens. Its
// output goes to a file.
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { markOf, type ProcessMark, signalGroup } from "../../../node/process-mark.ts";
import type { MemberPlan } from "../../lab-state/layout.ts";
import { commandLine, parseFlags } from "../../lab-state/member-flags.ts";

/** After this time the member is killed, which loses no acknowledged write. */
const GRACE_MILLIS = 5000;
/** Without a quorum, a member may not listen yet. `start` then reports this and returns. */
const LISTEN_MILLIS = 4000;
const POLL_MILLIS = 50;

export type MemberFiles = { readonly flags: string; readonly log: string };

export class MemberProcess {
  readonly plan: MemberPlan;
  readonly #files: MemberFiles;
  readonly #program: readonly string[];
  prefix: readonly string[] = [];
  #child: ChildProcess | undefined;
  mark: ProcessMark | undefined;
  #turns: NodeJS.Timeout | undefined;

  constructor(plan: MemberPlan, files: MemberFiles, program: readonly string[]) {
    this.plan = plan;
    this.#files = files;
    this.#program = program;
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  get isStarved(): boolean {
    return this.#turns !== undefined;
  }

  start(ended: () => void): void {
    const flags = parseFlags(readFileSync(this.#files.flags, "utf8"));
    const [command, ...words] = [...this.prefix, ...this.#program, ...commandLine(flags)];
    const log = openSync(this.#files.log, "a");
    const child = spawn(command!, words, { detached: true, stdio: ["ignore", log, log] });
    closeSync(log);
    this.#child = child;
    const gone = (): void => {
      if (this.#child !== child) return;
      this.#child = undefined;
      this.mark = undefined;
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
    signalGroup(mark, signal);
    const timer = setTimeout(() => signalGroup(mark, "SIGKILL"), GRACE_MILLIS);
    await exit;
    clearTimeout(timer);
  }

  /**
   * Stops the process for `stopMillis` and lets it run for `runMillis`, alternately. With a `stopMillis` of 0
   * it runs on.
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

  /** Describes the result of a start. Throws if the process has ended. */
  async settled(): Promise<string> {
    const { name, clientPort } = this.plan;
    const end = performance.now() + LISTEN_MILLIS;
    while (this.#child !== undefined && performance.now() < end) {
      if (await listens(clientPort)) return `${name} runs (process ${this.mark?.pid}).`;
      await pause(POLL_MILLIS);
    }
    if (this.#child === undefined)
      throw new Error(`${name} ended at once; its log says why: cairn lab member logs ${name}`);
    return `${name} has started and does not listen yet (process ${this.mark?.pid}).`;
  }
}

function listens(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: "127.0.0.1" });
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
