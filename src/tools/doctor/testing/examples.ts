// What the findings report during their tests. The script that generates the runbook runs these tests and records it.
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { moduleUrl } from "../../../node/process/module-url.ts";
import type { Step } from "../model/finding.ts";

/** A step or a verification (with an empty text), and the id of its finding. */
export type PrintedCommand = Step & { readonly id: string; readonly command: string };

export type Examples = {
  /** The ids of the findings that reported something. */
  readonly fired: readonly string[];
  readonly commands: readonly PrintedCommand[];
  /** The series in the tests' observations, with their labels. */
  readonly memberSeries: readonly string[];
  readonly apiSeries: readonly string[];
  /** The lines of each report of these incidents, the shortest first, and the rules that they break. */
  readonly reports: { readonly lengths: readonly number[]; readonly broken: readonly string[] };
  /** What the doctor says only when parts of these incidents are not observed. */
  readonly claims: readonly string[];
  /** What the doctor prints if the strings of these incidents are hostile. */
  readonly hostile?: {
    readonly count: number;
    readonly commands: readonly string[];
    readonly unescaped: readonly string[];
  };
};

/** `status` and `stderr` say whether the runbook is up to date. */
export function recordExamples(
  ...flags: string[]
): Examples & { readonly status: number | null; readonly stderr: string } {
  const script = fileURLToPath(moduleUrl("../../../../scripts/generate/runbook.ts", import.meta.url));
  // With this variable, the child's node:test would write the test runner's protocol to its output.
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const directory = mkdtempSync(join(tmpdir(), "cairn-examples-"));
  try {
    const path = join(directory, "examples.json");
    const { status, stderr } = spawnSync(
      process.execPath,
      [script, "--check", `--examples=${path}`, ...flags],
      {
        env,
        encoding: "utf8",
      },
    );
    return { ...(JSON.parse(readFileSync(path, "utf8")) as Examples), status, stderr };
  } finally {
    rmSync(directory, { recursive: true });
  }
}
