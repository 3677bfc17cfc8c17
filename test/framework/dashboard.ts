// Runs `cairn dashboard` for the duration of a case, and uses its page.

import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Page } from "playwright-core";
import { equal, match } from "./case.ts";
import { press, withPage } from "./peers/browser.ts";
import { killOnExit } from "./process/children.ts";
import { ownProgram } from "./process/own-programs.ts";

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

export function inBrowser(endpoints: string, body: (page: Page) => Promise<void>): Promise<void> {
  const flags = [`--cluster=c=${endpoints}`, "--listen=127.0.0.1:0", "--allow-writes"];
  return withDashboard([ownProgram("cairn"), "dashboard", ...flags], (link) => withPage(link.href, body));
}

export const see = (page: Page, text: string | RegExp): Promise<void> => press(page, "", text);
export const click = (page: Page, name: string): Promise<void> =>
  page.getByRole("button", { name, exact: true }).click();

export async function visit(page: Page, route: Record<string, string>): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(`${new URLSearchParams(route)}`)}`);
}
