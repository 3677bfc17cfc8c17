// Checks raft.pml with Spin. The correct model must be searched to the end without an error. Within the same bounds,
// each variant must violate the property that it names. A search that was cut short never counts as passed.
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { projectRoot } from "../../test/framework/paths.ts";

type Property = "neverReplaced" | "readIsFresh" | "neverTaken";
type Instance = { readonly bounds: string; readonly variants?: Readonly<Record<string, Property>> };

const SMALL: readonly Instance[] = [
  {
    bounds: "TERMS=2 ENTRIES=3 READS=1",
    variants: {
      ANNOUNCE_BEFORE_FLUSH: "neverReplaced",
      COUNT_EARLIER_TERM: "neverReplaced",
      OLD_READ_INDEX: "readIsFresh",
      READ_SHORTCUT: "neverTaken",
      APPLY_AHEAD_OF_DISK: "neverTaken",
      COMMIT_BEFORE_LEADER: "neverTaken",
    },
  },
  { bounds: "TERMS=3 ENTRIES=2 READS=1" },
];
const LARGE: readonly Instance[] = [
  // This error is figure 8 of the Raft paper, which takes four terms.
  { bounds: "TERMS=4 ENTRIES=2 READS=0", variants: { COUNT_MATCHING_EARLIER_TERM: "neverReplaced" } },
  { bounds: "TERMS=3 ENTRIES=3 READS=1" },
];
const DEPTH_MAX = 10_000;
const MEMORY_MIB_MAX = 4096;

const USAGE = `npm run campaign -- model [--large]   checks the model of raft; needs spin and gcc

  --large  the large instances, which take minutes and up to ${MEMORY_MIB_MAX} MiB of memory`;

const { values } = readCommandLine(USAGE, { options: { large: { type: "boolean" } } });

/** Builds and runs Spin's verifier in `cwd`, and returns its report. */
function search(cwd: string, defines: readonly string[], isShort: boolean): string {
  const run = (program: string, ...args: string[]): string =>
    execFileSync(program, args, { cwd, encoding: "utf8" });
  copyFileSync(join(projectRoot, "scripts/check/raft.pml"), join(cwd, "raft.pml"));
  run("spin", ...defines, "-a", "raft.pml");
  // Every step uses global state, so partial order reduction would save nothing.
  const options = ["-DSAFETY", "-DNOREDUCE", `-DMEMLIM=${MEMORY_MIB_MAX}`];
  run("gcc", "-w", isShort ? "-O0" : "-O1", ...options, "-o", "pan", "pan.c");
  return run("./pan", "-n", `-m${DEPTH_MAX}`, values.large ? "-w25" : "-w21");
}

/** The verifier also reports no errors, and exits with 0, when it reaches its limit of depth or memory. */
function isExhausted(report: string): boolean {
  return (
    report.includes("Full statespace search") &&
    /, errors: 0$/m.test(report) &&
    !/Search not completed|max search depth too small/.test(report)
  );
}

function check(bounds: string, variant: string, violates?: Property): boolean {
  const directory = mkdtempSync(join(tmpdir(), "model-"));
  const defines = [...bounds.split(" "), `VARIANT=${variant}`].map((define) => `-D${define}`);
  const report = search(directory, defines, violates !== undefined && !values.large);
  const goal = `${bounds} ${variant} ${violates === undefined ? "is exhausted" : `violates ${violates}`}`;
  if (violates === undefined ? isExhausted(report) : report.includes(`assertion violated ${violates} `)) {
    console.log(`ok      ${goal}: ${/\S+ states(?=, stored)/.exec(report)?.[0]}`);
    rmSync(directory, { recursive: true });
    return true;
  }
  console.log(`FAILED  ${goal}\n${report}`);
  if (report.includes("raft.pml.trail"))
    console.log(`To see the counterexample: cd ${directory} && spin ${defines.join(" ")} -t -p -g raft.pml`);
  return false;
}

const results = (values.large ? LARGE : SMALL).flatMap(({ bounds, variants = {} }) => [
  check(bounds, "CORRECT"),
  ...Object.entries(variants).map(([variant, property]) => check(bounds, variant, property)),
]);
const failed = results.filter((hasPassed) => !hasPassed).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exitCode = failed > 0 ? 1 : 0;
