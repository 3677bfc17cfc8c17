// Runs the Go program interop/go/clusterload: a load through etcd's own client that checks the cluster's responses.
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Cluster } from "../cluster.ts";
import { peer } from "../peers/go-programs.ts";
import { killOnExit } from "../process/children.ts";

export interface LoadReport {
  readonly puts: number;
  readonly gets: number;
  readonly retries: number;
  readonly events: number;
  readonly revision: number;
  /** The longest time without an acknowledged write since the last call of `mark()`. */
  readonly longestGapMillis: number;
  readonly problems: readonly string[];
}

const RESPONSE_TIMEOUT_MILLIS = 200_000;

export class ClusterLoad {
  readonly #child: ChildProcess;
  readonly #waiting: ((report: LoadReport) => void)[] = [];
  #closed = false;

  private constructor(child: ChildProcess) {
    this.#child = child;
    createInterface({ input: child.stdout! }).on("line", (line) => {
      this.#waiting.shift()?.(JSON.parse(line) as LoadReport);
    });
  }

  static async start(
    cluster: Pick<Cluster, "exec" | "endpoints">,
    more: readonly string[] = [],
  ): Promise<ClusterLoad> {
    const argv = [...cluster.exec, await peer("clusterload"), "--endpoints", cluster.endpoints, ...more];
    const child = spawn(argv[0]!, argv.slice(1), {
      stdio: ["pipe", "pipe", "inherit"],
    });
    killOnExit(child);
    const load = new ClusterLoad(child);
    await load.report();
    return load;
  }

  setEndpoints(endpoints: string): Promise<LoadReport> {
    return this.#send(`endpoints ${endpoints}`);
  }

  mark(): Promise<LoadReport> {
    return this.#send("mark");
  }

  /** Resolves when no call is in progress any more. */
  pause(): Promise<LoadReport> {
    return this.#send("pause");
  }

  resume(): Promise<LoadReport> {
    return this.#send("resume");
  }

  report(): Promise<LoadReport> {
    return this.#send("report");
  }

  /**
   * Stops the load, which then reads every key once more and checks that the watch has seen all events. Throws if there
   * was any error.
   */
  async finish(): Promise<LoadReport> {
    const last = this.#response();
    this.#closed = true;
    this.#child.stdin!.end();
    const report = await last;
    if (report.problems.length > 0) throw new Error(`the load found:\n${report.problems.join("\n")}`);
    return report;
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }

  #send(line: string): Promise<LoadReport> {
    if (this.#closed) throw new Error("the load generator exited");
    const response = this.#response();
    this.#child.stdin!.write(`${line}\n`);
    return response;
  }

  #response(): Promise<LoadReport> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => reject(new Error("the load generator does not respond: a call is hanging")),
        RESPONSE_TIMEOUT_MILLIS,
      );
      this.#waiting.push((report) => {
        clearTimeout(timer);
        resolve(report);
      });
    });
  }
}
