// The host's end of `cairn cluster`: runs one task, whose request arrives on stdin because it may have secrets.
import { readAllInput } from "../../../cli/terminal.ts";
import { outliveTerminal } from "../../host/procedure/hang-up.ts";
import { install } from "../../host/procedure/install.ts";
import type { Print } from "../../host/procedure/plan.ts";
import type { Recording } from "../../host/procedure/result.ts";

const [member, backup, trials] = [
  () => import("./member-unit.ts"),
  () => import("./backup-unit.ts"),
  () => import("./trials.ts"),
] as const;

/** Each is imported when it runs, because a command runs many of them, and most need little. */
const TASKS = {
  survey: async () => (await import("./survey.ts")).survey,
  tryHost: async () => (await trials()).tryHost,
  tryLinks: async () => (await trials()).tryLinks,
  tryExecutable: async () => (await trials()).tryExecutable,
  tryStore: async () => (await backup()).tryStore,
  install: async () => (request: { readonly executable: string }) => install(request.executable),
  prepare: async () => (await member()).prepare,
  configure: async () => (await member()).configure,
  start: async () => (await member()).start,
  setFlags: async () => (await member()).setFlags,
  retire: async () => (await member()).retire,
  configureBackup: async () => (await backup()).configureBackup,
  startBackup: async () => (await backup()).startBackup,
  stopBackup: async () => (await backup()).stopBackup,
};

export type Tasks = { readonly [Name in keyof typeof TASKS]: Awaited<ReturnType<(typeof TASKS)[Name]>> };

export async function runTask({ args: [name], print, record }: Recording): Promise<void> {
  outliveTerminal();
  // sudo may have a stricter one, but the member's user must read most of what is written.
  process.umask(0o022);
  const task = (await TASKS[name as keyof Tasks]()) as (request: unknown, report: Print) => Promise<unknown>;
  record({ value: await task(JSON.parse(`${await readAllInput()}`), print) });
}
