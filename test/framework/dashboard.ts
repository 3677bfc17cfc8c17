// Runs `cairn dashboard` for the duration of a case.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { equal, match } from "./case.ts";
import { killOnExit } from "./process/children.ts";

/** `argv` ends with the flags of the command. `body` gets the link that it prints. */
export async function withDashboard(
  [command, ...args]: readonly string[],
  body: (link: URL) => Promise<void>,
): Promise<void> {
  const child = spawn(command!, args, { detached: true });
  killOnExit(child);
  const exit = once(child, "exit");
  try {
    const output = await Promise.race([once(child.stdout, "data"), once(child.stderr, "data"), exit]);
    await body(new URL(match(`${output}`, /https?:\S+/, "the link")[0]));
  } finally {
    child.kill("SIGINT");
  }
  equal(await exit, [0, null], "the command's end");
}
