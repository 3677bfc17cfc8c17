// Keeps the results of `.ci/run` and `npm run long` outside the repository, and writes docs/test-report.md from them. The
// report shows a result of an earlier commit only if it names that commit, and the check covers nothing that has changed.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { currentCommit, RESULTS_DIR } from "../../test/framework/current-commit.ts";
import { CGROUP_V1 } from "../../test/framework/needs.ts";
import type { Part } from "./long-parts.ts";

export interface Result {
  /** The command, or the name of a stage. */
  readonly step: string;
  readonly seed: string;
  readonly outcome: "passed" | "FAILED" | "not run";
  readonly seconds: number;
  /** The sum of the closing lines `N passed, N failed`. */
  readonly passed: number;
  /** Set if an earlier run on the same commit failed, so that a rerun cannot hide a flaky test. */
  readonly hasFailedBefore?: boolean;
}

/** The results of one commit. Each has a name: `stage-check`, `api-1` for a part's first step, or `api-sample`. */
export class Results {
  readonly commit: string;
  readonly directory: string;

  /** `earlier` is the short hash of another commit than the checked-out one. */
  constructor(parent = RESULTS_DIR, earlier?: string) {
    this.commit = earlier ?? currentCommit();
    this.directory = join(parent, this.commit);
    mkdirSync(this.directory, { recursive: true });
  }

  get(name: string): Result | undefined {
    const path = join(this.directory, `${name}.json`);
    return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;
  }

  set(name: string, result: Result): void {
    const before = this.get(name);
    const hasFailedBefore = before?.outcome === "FAILED" || before?.hasFailedBefore;
    writeFileSync(join(this.directory, `${name}.json`), JSON.stringify({ ...result, hasFailedBefore }));
  }
}

/** A commit's results, and the stages and parts for which they no longer count. */
export interface Revision {
  readonly results: Pick<Results, "commit" | "get">;
  readonly outdated: ReadonlySet<string>;
}

type Found = Result & { readonly commit: string; readonly failedOn: readonly string[] };

/** The newest result of a step, unless a later change has made it void. */
function find(history: readonly Revision[], row: string, name: string): Found | undefined {
  const runs = history.flatMap(({ results, outdated }) => {
    const result = results.get(name);
    if (result === undefined || result.outcome === "not run") return [];
    return { ...result, commit: results.commit, isVoid: outdated.has(row) };
  });
  const failedOn = runs
    .filter((run) => run.outcome === "FAILED" || run.hasFailedBefore)
    .map((run) => run.commit);
  return runs[0] === undefined || runs[0].isVoid ? undefined : { ...runs[0], failedOn };
}

const listOf = (commits: readonly string[]): string =>
  [...new Set(commits)].map((one) => `\`${one}\``).join(", ");

/** The cells "Result", "Tests", "Minutes" and "Commit" for steps of which some may not have run. */
function cellsOf(steps: readonly (Found | undefined)[]): string {
  const known = steps.filter((one) => one !== undefined);
  if (known.length === 0) return "not run | | |";
  const sum = (field: "passed" | "seconds"): number => known.reduce((all, one) => all + one[field], 0);
  const passed = known.length === steps.length ? "passed" : `${known.length} of ${steps.length} steps passed`;
  const failedOn = listOf(known.flatMap((one) => one.failedOn));
  const rerun = failedOn && `, **after a failure** on ${failedOn}`;
  const outcome = known.some((one) => one.outcome === "FAILED") ? "**failed**" : passed + rerun;
  const commits = listOf(known.map(({ commit }) => commit));
  return `${outcome} | ${sum("passed") || ""} | ${(sum("seconds") / 60).toFixed(1)} | ${commits}`;
}

/** `history` begins with the commit that the report is about, and goes back from there. */
export function reportOf(
  history: readonly Revision[],
  stages: readonly string[],
  parts: readonly Part[],
): string {
  const ofStages = stages.map((name) => find(history, `stage-${name}`, `stage-${name}`));
  const rowOf = ({ name, schedule, steps, needs }: Part): string => {
    const whole = steps.map((_, at) => find(history, name, `${name}-${at + 1}`));
    const sample = whole.some(Boolean) ? undefined : find(history, name, `${name}-sample`);
    const cells = sample === undefined ? cellsOf(whole) : `sample ${cellsOf([sample])}`;
    return `| \`${name}\` | ${schedule}${needs.includes(CGROUP_V1) ? ", needs cgroup v1" : ""} | ${cells} |`;
  };
  const earlier =
    "\nA row with an earlier commit did not run again, because none of the files that it declares to cover has changed since.";
  return `# Test report

This page records the tests of commit \`${history[0]!.results.commit}\`, on ${availableParallelism()} CPUs. \`npm run long -- --report\` writes it from your own runs.${history.length > 1 ? earlier : ""}
A sample is a single case or seed of a part, and says nothing about the others. [The test suite](test-suite.md) describes the checks.

| Stage of \`.ci/run\` | Result | Tests passed | Minutes | Commit |
|---|---|---|---|---|
${stages.map((name, at) => `| \`${name}\` | ${cellsOf([ofStages[at]])} |`).join("\n")}
| all | ${cellsOf(ofStages)} |

| Part of \`npm run long\` | Schedule | Result | Tests passed | Minutes | Commit |
|---|---|---|---|---|---|
${parts.map(rowOf).join("\n")}
`;
}
