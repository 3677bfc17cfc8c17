// `.ci/run --changed`: chooses the stages and interop cases that declare to cover the changed paths. A path that nothing
// covers must get every stage.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import type { DeclaredCase } from "../../interop/catalog.ts";
import { CGROUP_V1 } from "../../test/framework/needs.ts";
import { CAMPAIGNS } from "./long-parts.ts";

type Covering = { readonly covers: readonly string[] };

export interface Plan {
  readonly stages: string[];
  /** The files of interop/cases to run in their full form, because the stage `interop` leaves out many variants. */
  readonly files: string[];
  /** Commands that take too long to be run for every change. */
  readonly byHand: string[];
}

/** A folder does not cover its documents, which change nothing that runs. */
function isCovered(path: string, { covers }: Covering): boolean {
  return covers.some(
    (one) => one === path || (one.endsWith("/") && path.startsWith(one) && !path.endsWith(".md")),
  );
}

const isSeeded = (path: string): boolean =>
  existsSync(path) && /FUZZ_SEED|fuzz-runs|forEachSeed/.test(readFileSync(path, "utf8"));

/** `paths` are relative to the root of the repository. */
export function planFor(
  paths: readonly string[],
  stages: readonly (Covering & { readonly name: string })[],
  cases: readonly DeclaredCase[],
): Plan {
  const tests = paths.filter((path) => path.endsWith(".test.ts"));
  const sources = paths.filter((path) => !tests.includes(path));
  const isAffected = (one: Covering): boolean => sources.some((path) => isCovered(path, one));
  const hasUnknown = sources.some(
    (path) =>
      !path.endsWith(".md") && ![...stages, ...cases, ...CAMPAIGNS].some((one) => isCovered(path, one)),
  );
  const always = ["check", "slow", ...(tests.some(isSeeded) ? ["fuzz"] : [])];
  // The cases on kubeadm nodes take hours.
  const filesOf = (onNodes: boolean): string[] => {
    const chosen = cases.filter((one) => isAffected(one) && one.needs.includes(CGROUP_V1) === onNodes);
    return [...new Set(chosen.map(({ file }) => file))];
  };
  const parts = CAMPAIGNS.filter(isAffected).map(({ schedule }) => schedule.split("/")[1]);
  const byHand = Object.entries({ interop: filesOf(true), long: parts })
    .filter(([, words]) => words.length > 0)
    .map(([script, words]) => `npm run ${script} -- ${words.join(" ")}`);
  const needed = stages.filter((stage) => hasUnknown || always.includes(stage.name) || isAffected(stage));
  return { stages: needed.map(({ name }) => name), files: filesOf(false), byHand };
}

/** The paths that have changed since the current branch left `base`, committed or not. Throws if git fails. */
export function changedPaths(base: string): string[] {
  const git = (...args: string[]): string => execFileSync("git", args, { encoding: "utf8", stdio: "pipe" });
  const tracked = git("diff", "--name-only", "--no-renames", "-z", git("merge-base", base, "HEAD").trim());
  return (tracked + git("ls-files", "--others", "--exclude-standard", "-z")).split("\0").slice(0, -1);
}
