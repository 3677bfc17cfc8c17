// Runs a program that starts other processes, and cleans up after it however it exits.

import { removeRunDirs } from "../paths.ts";
import { killAll } from "./children.ts";

/** Exits the process when `main` has finished, without waiting for sockets that are still open. */
export async function runProgram(main: () => Promise<void>): Promise<never> {
  process.on("exit", () => {
    killAll();
    removeRunDirs();
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(130));
  await main();
  // process.exit() would discard output that a slow reader of the pipe has not consumed yet.
  await new Promise((resolve) => process.stdout.write("", resolve));
  process.exit();
}
