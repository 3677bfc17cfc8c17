// Keeps the results of `.ci/run` and `npm run long` outside the repository, and reports them. A step that passes
// after it has failed must never look as if it had always passed.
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

  constructor(parent = RESULTS_DIR) {
    this.commit = currentCommit();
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

/** The cells "Result", "Tests passed" and "Minutes" for steps of which some may not have run. */
function cellsOf(steps: readonly (Result | undefined)[]): string {
  const known = steps.filter((one): one is Result => one !== undefined && one.outcome !== "not run");
  if (known.length === 0) return "not run | |";
  const sum = (field: "passed" | "seconds"): number => known.reduce((all, one) => all + one[field], 0);
  const passed = known.length === steps.length ? "passed" : `${known.length} of ${steps.length} steps passed`;
  const rerun = known.some((one) => one.hasFailedBefore) ? ", **after a failure**" : "";
  const outcome = known.some((one) => one.outcome === "FAILED") ? "**failed**" : passed + rerun;
  return `${outcome} | ${sum("passed") || ""} | ${(sum("seconds") / 60).toFixed(1)}`;
}

export function reportOf(
  results: Pick<Results, "commit" | "get">,
  stages: readonly string[],
  parts: readonly Part[],
): string {
  const cellsOfStages = (...names: string[]): string =>
    cellsOf(names.map((name) => results.get(`stage-${name}`)));
  const rowOf = ({ name, schedule, steps, needs }: Part): string => {
    const whole = steps.map((_, at) => results.get(`${name}-${at + 1}`));
    const sample = whole.some(Boolean) ? undefined : results.get(`${name}-sample`);
    const cells = sample === undefined ? cellsOf(whole) : `sample ${cellsOf([sample])}`;
    return `| \`${name}\` | ${schedule}${needs.includes(CGROUP_V1) ? ", needs cgroup v1" : ""} | ${cells} |`;
  };
  return `# Test report

The tests of commit \`${results.commit}\`, on ${availableParallelism()} CPUs. A sample is a single case or seed of a part.

| Stage of \`.ci/run\` | Result | Tests passed | Minutes |
|---|---|---|---|
${stages.map((name) => `| \`${name}\` | ${cellsOfStages(name)} |`).join("\n")}
| all | ${cellsOfStages(...stages)} |

| Part of \`npm run long\` | Schedule | Result | Tests passed | Minutes |
|---|---|---|---|---|
${parts.map(rowOf).join("\n")}`;
}
