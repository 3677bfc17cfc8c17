// Keeps the results of `.ci/run` and `npm run long` outside the repository, and writes docs/test-report.md from them. The
// report shows a result of an earlier commit only if it names that commit, and no later change can affect it.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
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
    if (!existsSync(path)) return undefined;
    try {
      return JSON.parse(readFileSync(path, "utf8"));
    } catch (error) {
      throw new Error(`${path} is damaged (${errorText(error)}). Delete it, and run the step again.`);
    }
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

type Found = Result & { readonly commit: string };

/** The newest result of a step, unless a later change has made it void. */
function find(history: readonly Revision[], row: string, name: string): Found | undefined {
  for (const { results, outdated } of history) {
    const result = results.get(name);
    if (result === undefined || result.outcome === "not run") continue;
    return outdated.has(row) ? undefined : { ...result, commit: results.commit };
  }
  return undefined;
}

/** The commits on which one of these steps has failed, whatever has changed or passed since. */
function failuresOf(history: readonly Revision[], names: readonly string[]): string[] {
  const hasFailed = (result: Result | undefined) => result?.outcome === "FAILED" || result?.hasFailedBefore;
  return history
    .filter(({ results }) => names.some((name) => hasFailed(results.get(name))))
    .map(({ results }) => results.commit);
}

const listOf = (commits: readonly string[]): string =>
  [...new Set(commits)].map((one) => `\`${one}\``).join(", ");

/** The cells "Result", "Tests", "Minutes" and "Commit" for steps of which some may not have run. */
function cellsOf(steps: readonly (Found | undefined)[], failures: readonly string[]): string {
  const known = steps.filter((one) => one !== undefined);
  if (known.length === 0) return "not run | | |";
  const sum = (field: "passed" | "seconds"): number => known.reduce((all, one) => all + one[field], 0);
  const passed = known.length === steps.length ? "passed" : `${known.length} of ${steps.length} steps passed`;
  const failedOn = listOf(failures);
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
  const cellsOfStages = (...names: string[]): string => {
    const steps = names.map((name) => `stage-${name}`);
    return cellsOf(
      steps.map((step) => find(history, step, step)),
      failuresOf(history, steps),
    );
  };
  const rowOf = ({ name, schedule, steps, needs }: Part): string => {
    const names = steps.map((_, at) => `${name}-${at + 1}`);
    const failures = failuresOf(history, [...names, `${name}-sample`]);
    const whole = names.map((step) => find(history, name, step));
    const sample = whole.some(Boolean) ? undefined : find(history, name, `${name}-sample`);
    const cells = sample === undefined ? cellsOf(whole, failures) : `sample ${cellsOf([sample], failures)}`;
    return `| \`${name}\` | ${schedule}${needs.includes(CGROUP_V1) ? ", needs cgroup v1" : ""} | ${cells} |`;
  };
  const earlier =
    "\nA row with an earlier commit did not run again, because [the changes since then](test-suite.md#what-runs-when) do not reach it.";
  return `# Test report

This page records the tests of commit \`${history[0]!.results.commit}\`, on ${availableParallelism()} CPUs. \`npm run long -- --report\` writes it from your own runs.${history.length > 1 ? earlier : ""}
A sample is a single case or seed of a part, and says nothing about the others. [The test suite](test-suite.md) describes the checks.

| Stage of \`.ci/run\` | Result | Tests passed | Minutes | Commit |
|---|---|---|---|---|
${stages.map((name) => `| \`${name}\` | ${cellsOfStages(name)} |`).join("\n")}
| all | ${cellsOfStages(...stages)} |

| Part of \`npm run long\` | Schedule | Result | Tests passed | Minutes | Commit |
|---|---|---|---|---|---|
${parts.map(rowOf).join("\n")}
`;
}
