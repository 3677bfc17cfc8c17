// Refuses a command that would start the local member with settings that are dangerous, or that differ from what runs.
import { basename } from "node:path";
import { filesOpenForWriting } from "../../../node/host/processes.ts";
import { useOf } from "../data-directory/use.ts";
import { type Blocker, startBlockersOf, unsafeFlagsOf } from "../settings/hazards.ts";
import type { LocalMember } from "./local-member.ts";
import { Refusal } from "./plan.ts";

/** A start would use the wrong data, or would fail after the old member is gone. The commands repair the other blockers. */
const BLOCKING: readonly Blocker["reason"][] = ["mount", "volume", "manifest-twice", "masked", "certificate"];

/** Checks the settings of the next start, which may have been edited since the member started. */
export function requireSafeSettings({ name, settings, dataDirectory, walDirectory }: LocalMember): void {
  const flags = settings.nextFlags ?? settings.flags;
  const unsafe = unsafeFlagsOf(flags).find(({ severity }) => severity === "critical");
  if (unsafe !== undefined)
    throw new Refusal(
      `the settings of ${name} have --${unsafe.flag}, so ${unsafe.why}. Remove it from ${settings.file?.path ?? settings.source}`,
    );
  const blocker = [dataDirectory, walDirectory]
    .filter((directory) => directory !== "")
    .flatMap((directory) => startBlockersOf({ ...settings, flags }, directory, ""))
    .find(({ reason }) => BLOCKING.includes(reason));
  if (blocker === undefined) return;
  const text = blocker.reason === "masked" ? `${blocker.text} is masked` : blocker.text;
  throw new Refusal(
    `${name} cannot be started safely: ${text}${blocker.command === undefined ? "" : `. To correct that, run: ${blocker.command}`}`,
  );
}

/** A member whose files were moved or whose --data-dir was edited would come back with other data than it serves. */
export async function requireSameDirectory(local: LocalMember): Promise<void> {
  const { pid } = local.settings;
  if (pid === undefined) return;
  const open = filesOpenForWriting(pid).find(({ path }) => ["db", "LOCK"].includes(basename(path)));
  if (open === undefined || (await useOf(local)).pids.includes(pid)) return;
  throw new Refusal(
    `${local.name} (process ${pid}) has ${open.path} open, but its next start would use ${local.dataDirectory}. Correct its settings, or stop it with "cairn member stop" if that change is intended`,
  );
}
