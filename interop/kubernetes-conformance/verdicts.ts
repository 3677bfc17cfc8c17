// Keeps the outcomes of the conformance tests on both servers, and decides what each test says about Cairn.
import { appendFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Store } from "./cluster.ts";
import type { Outcome } from "./shards.ts";

export const VERDICTS = ["passed", "failed on both", "failed only on Cairn", "not runnable"] as const;
export type Verdict = (typeof VERDICTS)[number];

export interface Run extends Outcome {
  readonly store: Store;
}

/** Runs are only ever added, so a later success cannot hide a failure. */
export class Runs {
  readonly #file: string;
  readonly #runs: Run[];

  constructor(directory: string) {
    mkdirSync(directory, { recursive: true });
    this.#file = join(directory, "runs.jsonl");
    const lines = existsSync(this.#file) ? readFileSync(this.#file, "utf8").split("\n").slice(0, -1) : [];
    this.#runs = lines.map((line) => JSON.parse(line));
  }

  add(run: Run): void {
    this.#runs.push(run);
    appendFileSync(this.#file, `${JSON.stringify(run)}\n`);
  }

  of(title: string, store: Store): Run[] {
    return this.#runs.filter((run) => run.title === title && run.store === store);
  }

  /** The server that the test still has to run on. etcd runs only what has not passed on Cairn. */
  nextStore(title: string): Store | undefined {
    if (this.of(title, "cairn").length === 0) return "cairn";
    return this.#has(title, "cairn", "passed") || this.of(title, "etcd").length > 0 ? undefined : "etcd";
  }

  /** The verdict on a test that has no next store. */
  verdict(title: string): Verdict {
    if (this.#has(title, "cairn", "passed")) return "passed";
    if (this.#has(title, "etcd", "failed")) return "failed on both";
    const isSkipped = this.#has(title, "cairn", "skipped") && this.#has(title, "etcd", "skipped");
    return isSkipped ? "not runnable" : "failed only on Cairn";
  }

  #has(title: string, store: Store, state: Outcome["state"]): boolean {
    const runs = this.of(title, store);
    return runs.length > 0 && runs.every((run) => run.state === state);
  }
}

export const sigOf = (title: string): string => /^\[sig-([a-z-]+)\]/.exec(title)![1]!;

/** A Markdown table of the verdicts, with a row for each SIG. */
export function tableOf(verdicts: ReadonlyMap<string, Verdict>): string {
  const row = (name: string, titles: readonly string[]): string => {
    const counts = VERDICTS.map(
      (verdict) => titles.filter((title) => verdicts.get(title) === verdict).length,
    );
    return `| ${[name, ...counts].join(" | ")} |`;
  };
  const titles = [...verdicts.keys()];
  const sigs = [...new Set(titles.map(sigOf))].sort();
  return [
    `| SIG | ${VERDICTS.join(" | ")} |`,
    `|---${"|---".repeat(VERDICTS.length)}|`,
    ...sigs.map((sig) =>
      row(
        sig,
        titles.filter((title) => sigOf(title) === sig),
      ),
    ),
    row("all", titles),
  ].join("\n");
}
