// What surrounds the machines of a trial: their cgroups, and the programs that load the cluster or disturb its
// network. All of it must disappear when this process exits.
import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { Cgroup } from "../../../test/framework/cgroup.ts";
import type { Node } from "../../../test/framework/machines/installation/node.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";

/** Removes the cgroup $0 when its input closes, so that none is left even after a crash. */
const CLEANER = `trap '' INT TERM; echo ready; cat; exec 2> /dev/null
for _ in $(seq 600); do find "$0" -depth -type d -delete; [ -d "$0" ] || exit; sleep 0.1; done`;

export class Hub {
  readonly #children: ChildProcess[] = [];
  readonly #cgroup = Cgroup.named(`incident-${randomUUID()}`, ["cpu"]);

  static async create(): Promise<Hub> {
    const hub = new Hub();
    await hub.spawn(["sh", "-c", CLEANER, ...hub.#cgroup.directories], {});
    return hub;
  }

  /** Returns the CPU cgroup `name`, such as "cp1" or "cp1/etcd", which is created if necessary. It has one directory. */
  cgroup(name: string): Cgroup {
    return name.split("/").reduce((parent, each) => parent.child(each), this.#cgroup.create());
  }

  /** Limits the CPU time of all cgroups together, as a small host would. */
  limitCpu(millicores: number): void {
    this.#cgroup.create().limitCpu(millicores);
  }

  /** Starts a command of interop/go/incident, on a machine or beside them. Resolves with its process id. */
  async start(
    command: string,
    settings: object,
    on?: Node,
    onLine?: (line: string) => void,
  ): Promise<number> {
    return await this.spawn(
      [...(on?.box.enter ?? []), await realPeer("incident"), command],
      settings,
      onLine,
    );
  }

  /** Starts a program that exits when its input closes. Resolves with its process id at its first line of output. */
  spawn(argv: readonly string[], settings: object, onLine?: (line: string) => void): Promise<number> {
    const child = spawn(argv[0]!, argv.slice(1));
    this.#children.push(child);
    let errors = "";
    child.stderr.on("data", (bytes) => {
      errors = String(bytes);
    });
    child.stdin.on("error", () => child.kill()).write(`${JSON.stringify(settings)}\n`);
    return new Promise((resolve, reject) => {
      createInterface(child.stdout)
        .once("line", () => resolve(child.pid!))
        .on("line", (line) => onLine?.(line));
      child.once("error", reject).once("close", () => reject(new Error(`${argv.at(-1)}: ${errors}`)));
    });
  }

  /** Returns a function that ends the programs which are started from now on. */
  checkpoint(): () => void {
    const { length } = this.#children;
    return () => {
      for (const child of this.#children.slice(length)) child.stdin!.end();
    };
  }

  async close(): Promise<void> {
    const running = this.#children.filter((child) => (child.exitCode ?? child.signalCode) === null);
    for (const child of running) child.stdin!.end();
    await Promise.all(running.map((child) => once(child, "exit")));
  }
}
