// Runs many command lines of a program in few processes, because one process per line would take
// minutes. For tests only.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { moduleUrl } from "../../node/process/module-url.ts";
import { builtFile } from "../../node/testing/project-files.ts";
import type { Command } from "../command.ts";

export type LineResult = {
  readonly args: readonly string[];
  /**
   * The value "runs on" means that the command did not finish, because it waits for a server, a signal or an event.
   * "unexpected" means an uncaught error.
   */
  readonly code: number | "runs on" | "unexpected";
  readonly stdout: string;
  readonly stderr: string;
};

const CHILD = moduleUrl("./lines-child.ts", import.meta.url).pathname;

/** The timeout when all command lines are expected to finish. Only a command that hangs reaches it. */
const TIMEOUT_MILLIS_MAX = 60_000;

/**
 * Runs the command lines and returns their results in order. `program` names both a bundle and the function that it
 * exports. A command that takes longer than `timeoutMillis` gets the result "runs on".
 */
export function runLines(
  program: readonly [string, string],
  lines: readonly (readonly string[])[],
  timeoutMillis: number = TIMEOUT_MILLIS_MAX,
): LineResult[] {
  const scratch = mkdtempSync(join(tmpdir(), "cairn-lines-"));
  const path = join(scratch, "results");
  const isScript = program[0] === "etcdctl" || program[0] === "etcdutl";
  const bundle = builtFile(`dist/bin/${program[0]}.${isScript ? "cjs" : "js"}`);
  const results: LineResult[] = [];
  while (results.length < lines.length) {
    const fd = openSync(path, "w");
    const input = JSON.stringify(lines.slice(results.length));
    const stdio = ["pipe", "inherit", "inherit", fd] as const;
    const run = spawnSync(process.execPath, [CHILD, bundle, program[1], String(timeoutMillis)], {
      input,
      cwd: scratch,
      stdio: [...stdio],
    });
    closeSync(fd);
    const answered = readFileSync(path, "utf8")
      .split("\n")
      .filter((line) => line !== "");
    assert.ok(
      answered.length > 0,
      `no result for ${JSON.stringify(lines[results.length])}: ${run.signal ?? run.status}`,
    );
    results.push(...answered.map((line) => JSON.parse(line) as LineResult));
  }
  rmSync(scratch, { recursive: true });
  return results;
}

/** Fails if the output contains a stack trace, or if the command failed without an error message. */
export function assertReadable({ args, code, stdout, stderr }: LineResult): void {
  const line = args.join(" ");
  assert.notEqual(code, "unexpected", `${line}\n${stderr}`);
  assert.doesNotMatch(stdout + stderr, /\n\s+at .*:\d+:\d+/, line);
  if (typeof code === "number" && code > 0) assert.notEqual(stderr, "", line);
}

/** Returns the first line of stderr that is not a log line. */
export function firstError({ stderr }: LineResult): string {
  return stderr.split("\n").find((line) => line !== "" && !line.startsWith("{")) ?? "";
}

export function leaves(command: Command): Command[] {
  return [...(command.runnable ? [command] : []), ...command.commands.flatMap(leaves)];
}
