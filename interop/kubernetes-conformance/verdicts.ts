// Keeps the outcomes of the conformance tests on both servers, and decides what each test says about Cairn.
import { appendFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Store } from "./cluster.ts";
import type { Outcome } from "./shards.ts";

const VERDICTS = ["passed", "failed on both", "failed only on Cairn", "not runnable"] as const;
export type Verdict = (typeof VERDICTS)[number];

/** The tests that fail on this rig with any store, by a part of their title, and why. */
const KNOWN_FAILURES = {
  "busybox container should not write to root filesystem":
    "It expects an error message in the words of BusyBox's shell, and the shell of our BusyBox image is Bash.",
};

/** Returns the reason if the test is known to fail. That excuses it only if it has failed with etcd too. */
export function excuseOf(title: string, verdict: Verdict): string | undefined {
  if (verdict !== "failed on both") return undefined;
  return Object.entries(KNOWN_FAILURES).find(([words]) => title.includes(words))?.[1];
}

interface Run extends Outcome {
  readonly store: Store;
}

/** A test has at most one run on each server, so a later success cannot hide a failure. */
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

  of(title: string, store: Store): Run | undefined {
    return this.#runs.find((run) => run.title === title && run.store === store);
  }

  /** The server that the test still has to run on. etcd runs only what has not passed on Cairn. */
  nextStore(title: string): Store | undefined {
    const ours = this.of(title, "cairn");
    if (ours === undefined) return "cairn";
    return ours.state === "passed" || this.of(title, "etcd") !== undefined ? undefined : "etcd";
  }

  /** The verdict on a test that has no next store. */
  verdict(title: string): Verdict {
    const { state } = this.of(title, "cairn")!;
    if (state === "passed") return "passed";
    if (state !== this.of(title, "etcd")!.state) return "failed only on Cairn";
    return state === "failed" ? "failed on both" : "not runnable";
  }
}

const sigOf = (title: string): string => /^\[sig-([a-z-]+)\]/.exec(title)![1]!;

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
