// The copies of this node, from which `cairn restore --ssh` makes one table for all nodes. It changes nothing.

import { statSync } from "node:fs";
import { bool } from "../../cli/specs.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import type { Copies } from "../fleet/restore-hosts.ts";
import type { Data } from "../host/copies/choice.ts";
import { inventoryOf } from "../host/copies/inventory.ts";
import { requireKnownFormat, requireOwner, requireRightDirectory } from "../host/data-directory/guards.ts";
import { inspectLocalHistory, isUsable } from "../host/procedure/local-data.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { readinessOf } from "./readiness.ts";
import { readReceipt } from "./receipt.ts";

/** With a source, the result describes that instead. Its checksums of rows would bloat every other result. */
export const EVIDENCE = {
  ...bool("evidence", "add the evidence that --ssh compares to the result"),
  hidden: true,
};

export function recordSource(
  { invocation, record }: Procedure,
  source: Data & { readonly path: string },
): void {
  if (!invocation.flags.bool(EVIDENCE.name)) return;
  record({ source: { modified: unlessRefused(() => statSync(source.path).mtime.toISOString()), ...source } });
}

export async function recordCopies(procedure: Procedure): Promise<void> {
  const { local, record } = procedure;
  const [{ copies, skipped }, { facts, history }] = await Promise.all([
    inventoryOf(local),
    inspectLocalHistory(procedure),
  ]);
  // A join would refuse such a directory, after the old cluster has stopped.
  requireKnownFormat(facts);
  requireRightDirectory(facts);
  if (!facts.isSalvageable) requireOwner(facts);
  const hasData = facts.condition !== "absent" && facts.condition !== "empty";
  const written =
    facts.use.state === "in-use"
      ? undefined
      : unlessRefused(() => statSync(facts.logDirectory ?? local.dataDirectory).mtime);
  const own = {
    ...history,
    path: local.dataDirectory,
    modified: (written ?? new Date()).toISOString(),
    intact: isUsable(facts),
    isDirectory: true,
  };
  const clusterId = facts.clusterId === undefined ? undefined : hexId(facts.clusterId);
  const receipt = readReceipt(local.dataDirectory);
  const restoredFrom = receipt?.clusterId === clusterId ? receipt?.source : undefined;
  record({
    copies: hasData ? [own, ...copies] : copies,
    skipped,
    hasData,
    clusterId,
    restoredFrom,
    readiness: readinessOf(procedure, facts),
  } satisfies Copies);
}
