// What a join and a restore say about the keys that they give up: which they are, and how to get them back.

import { resolve } from "node:path";
import { sh } from "../../../base/shell.ts";
import { bool, uint } from "../../../cli/specs.ts";
import { argv, commandOn, flagOf } from "../command.ts";
import { fullLines, summaryLines } from "../copies/lost-keys.ts";
import { clientFilesOf } from "../settings/client-access.ts";
import { type LossFacts, plannedLoss } from "./loss.ts";
import { asDryRun, type Plan, Refusal } from "./plan.ts";
import type { Procedure } from "./procedure.ts";

export const LIST_KEYS = bool("list-keys", "list every key that would be lost, instead of a summary");

export const LOSS_UP_TO = uint(
  "accept-loss-up-to",
  "with --accept-loss: the newest revision of the old cluster that may be given up",
);

/** Refuses to give up data that has been written to since its loss was accepted. */
export function requireAccepted(
  { invocation: { flags }, local, again }: Procedure,
  revision: number | undefined,
): void {
  const limit = flags.lookup(LOSS_UP_TO.name) === undefined ? 0 : flags.number(LOSS_UP_TO.name);
  if (limit === 0 || revision === undefined || revision <= limit) return;
  const { on, words } = asDryRun(again());
  throw new Refusal(
    `${local.name} has revision ${revision}, but a loss was accepted only up to revision ${limit}`,
    commandOn(
      on,
      words.filter((word) => flagOf(word) !== LOSS_UP_TO.name),
    ),
  );
}

/** The part of a plan that says what it gives up. */
export function lossOfPlan(
  procedure: Procedure,
  facts: LossFacts,
): Pick<Plan, "loss" | "lostKeys" | "lossLines" | "unknownLoss" | "isLossless"> {
  const loss = plannedLoss(facts);
  return { ...loss, lossLines: lostKeyLines(procedure, loss.lostKeys) };
}

function lostKeyLines({ invocation, again }: Procedure, keys: readonly string[]): Iterable<string> {
  // A command without the flag has no other way to show them all.
  if (invocation.flags.lookup(LIST_KEYS.name)?.value !== false) return fullLines(keys);
  return summaryLines(keys, asDryRun(again(argv`--list-keys`)).command);
}

/** `paths` are the new places of an intact copy. The line is no "Next", because the operator may not want the keys. */
export function printWayBack(
  { local, invocation: { flags }, print }: Procedure,
  paths: readonly string[],
  endpoint: string | undefined,
): void {
  if (paths.length === 0) return;
  const typed = { cacert: flags.string("cacert"), cert: flags.string("cert"), key: flags.string("key") };
  const files = Object.values(typed).some(Boolean) ? typed : clientFilesOf(local.settings, "");
  const connection = Object.entries({
    endpoints: endpoint,
    ...files,
    user: flags.string("user").split(":")[0],
  });
  const words = [
    ...paths.map((path) => sh`--set-aside=${resolve(path)}`),
    ...connection.flatMap(([name, value]) => (value ? [sh`--${name}=${value}`] : [])),
  ];
  print(
    "\nThe lost keys are still in the old data. To bring them back once the cluster serves, begin with this dry run here:",
    "progress",
  );
  print(`  ${sh`cairn restore-keys ${words}`}`, "progress");
}
