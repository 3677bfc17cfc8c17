// Runs a program that works until its standard input ends, such as a load generator, for as long as a function runs.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { killOnExit } from "./children.ts";

/** Returns the program's standard output. Throws with its standard error if it fails. */
export async function runAlongside(argv: readonly string[], body: () => Promise<void>): Promise<string> {
  const child = spawn(argv[0]!, argv.slice(1));
  killOnExit(child);
  const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  try {
    await body();
    child.stdin.end();
    const [output, problem] = await ended;
    if (child.exitCode !== 0) throw new Error(`${argv[0]} failed: ${problem}`);
    return output;
  } finally {
    child.kill("SIGKILL");
  }
}
