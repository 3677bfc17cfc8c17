// Says in one line why a trial failed.
import { constants } from "node:os";
import type { Flags } from "../../host/settings/member-settings.ts";

const QUOTE_CHARACTERS_MAX = 300;
/** The most informative first. */
const ERRORS = [
  /"level":"(fatal|panic)"|Check failed|Assertion failed/,
  /^[^{]*(error|failed|denied|not found)/i,
  /"level":"error"/,
];

/** `state` has the properties that `systemctl show` prints. `problem` is for a member that has not exited. */
export function failureText(state: Flags, log: string, problem = "it did not start"): string {
  const lines = log.split("\n");
  const quote = ERRORS.map((form) => lines.find((line) => form.test(line))).find(Boolean);
  const end = exitText(state) ?? problem;
  return quote === undefined ? end : `${end}: ${quote.replace(/^[#\s]+/, "").slice(0, QUOTE_CHARACTERS_MAX)}`;
}

/** ExecMainCode is the si_code of waitid(2): 1 for an exit, and 2 or 3 for a signal. */
function exitText({ Result: result, ExecMainCode: code, ExecMainStatus: status }: Flags): string | undefined {
  if (result === "oom-kill") return "it ran out of memory";
  if (result === "resources") return "systemd could not prepare its environment";
  if (code === "1")
    return status === "203" ? "systemd could not execute the program" : `it exited with code ${status}`;
  if (code !== "2" && code !== "3") return undefined;
  const signal = Object.entries(constants.signals).find(([, number]) => number === Number(status))?.[0];
  return `it was killed by ${signal ?? `signal ${status}`}`;
}
