// What a restore over all hosts gives up, and whether the operator has accepted just that. The consent of a first run
// covers the old cluster as it was stopped, and never a later write.
import { argv, commandOn, type Words } from "../host/command.ts";
import { mayBeAhead, mayHaveData, relationOf } from "../host/copies/choice.ts";
import { fullLines, summaryLines } from "../host/copies/lost-keys.ts";
import { asDryRun, type Plan, Refusal } from "../host/procedure/plan.ts";
import { UNCHANGED } from "../host/procedure/procedure.ts";
import { STOP_FOR_OUTAGE } from "../host/procedure/stop-and-start.ts";
import type { Driver } from "./driver.ts";
import type { Answer } from "./host.ts";
import type { Node, Restoring } from "./restore-hosts.ts";

/** The flags with which a host's command may give up the old cluster's data. */
export function consentFlags(acceptsLoss: boolean, revision: number): Words {
  if (!acceptsLoss) return [];
  return argv`--accept-loss ${revision > 0 ? argv`--accept-loss-up-to=${revision}` : []}`;
}

export function ownRevision({ copies, member }: Node): number {
  return copies.find(({ path }) => path === member.dataDirectory)?.revision ?? 0;
}

/** The first host's plan knows neither the stopped members' data nor the files of other hosts. */
export function firstLoss(
  driver: Driver,
  { loss, lostKeys, possibleLoss, source, alternative }: Answer<Restoring>,
  rest: readonly Node[],
): Partial<Plan> {
  const newer = rest.flatMap(({ name, member, copies }) =>
    copies
      .filter((one) => mayHaveData(one) && !one.distrust && !one.isSetAside)
      // A file of another history stays where it is, but a join gives up its member's data.
      .filter(
        (one) =>
          source &&
          (mayBeAhead(one, source) ||
            (one.path === member.dataDirectory && relationOf(one, source) === "other")),
      )
      .map(({ path, revision }) => `${path} on ${name} (revision ${revision})`),
  );
  const more = newer.length === 0 ? null : `Any writes that are only in ${newer.join(", ")}.`;
  return {
    loss: [loss, more].filter(Boolean).join(" ") || undefined,
    ...keysOf(driver, lostKeys),
    unknownLoss: possibleLoss ?? undefined,
    alternative,
  };
}

/** `old` are the nodes that have not joined the restored cluster. `lostKeys` are those that their joins have named. */
export function laterLoss(
  driver: Driver,
  { oldRevision = 0 }: Answer<Restoring>,
  { old, running }: Readonly<Record<"old" | "running", readonly Node[]>>,
  lostKeys: readonly string[],
): Partial<Plan> {
  const later = old.filter((node) => ownRevision(node) > Math.max(oldRevision, 1));
  if (later.length === 0) return {};
  const newest = Math.max(...later.map(ownRevision));
  const where = later.map((node) => `${node.name} (revision ${ownRevision(node)})`).join(", ");
  const loss = `Any writes that are only on ${where}. The restore knew the old cluster only up to revision ${oldRevision}.`;
  if (driver.applies && driver.invocation.flags.number("accept-loss-up-to") < newest)
    throw new Refusal(
      `the old cluster has gone on after the restore, on ${where}. No plan has shown the loss of those writes. To keep them, restore on such a host with --from-member. ${UNCHANGED}`,
      asDryRun(driver.again()),
    );
  const stops = running.map(({ name, host }) =>
    commandOn(name, argv`cairn ${STOP_FOR_OUTAGE} ${driver.memberFlags} ${host.userFlag}`),
  );
  return {
    loss: running.length === 0 ? loss : `${loss} To give them up, stop those members first.`,
    ...keysOf(driver, lostKeys),
    confirmations: argv`--accept-loss-up-to=${newest}`,
    insteadOfApply: running.length === 0 ? undefined : [...stops, driver.again()],
  };
}

function keysOf({ invocation, again }: Driver, lostKeys: readonly string[]): Partial<Plan> {
  const listing = asDryRun(again(["--list-keys"])).command;
  return {
    lostKeys,
    lossLines: invocation.flags.bool("list-keys") ? fullLines(lostKeys) : summaryLines(lostKeys, listing),
  };
}
