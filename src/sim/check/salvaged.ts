// Checks that a salvaged member serves the state of the revision that the salvage has named, without the keys that it has
// named as unreadable.
import { latin1FromBytes } from "../../base/bytes.ts";
import type { Loss } from "../../member/damage/salvage/loss.ts";
import type { Audit } from "../audit.ts";
import { type History, showRow, showValue } from "../history.ts";
import { putsOf } from "./damage.ts";

export function checkSalvaged(
  history: History,
  served: Audit,
  loss: Pick<Loss, "revision" | "unreadableKeys" | "laterKeys" | "gap">,
): void {
  if (loss.revision === 1 && loss.gap?.isCrossed) {
    checkLaterWrites(history, served, loss.laterKeys);
    return;
  }
  const expected = new Map<string, string>();
  let isComplete = true;
  for (let revision = 2; revision <= loss.revision; revision++) {
    // The last writes before the outage may have had no observer.
    const changes = history.revisions.get(revision) ?? served.changes.get(revision);
    if (changes === undefined) isComplete = false;
    for (const { key, row } of changes ?? []) {
      if (row === undefined) expected.delete(key);
      else expected.set(key, showRow(row));
    }
  }
  for (const key of loss.unreadableKeys) expected.delete(key);
  const rows = new Set(expected.values());
  for (const row of served.rows) {
    const modified = Number(row.slice(row.lastIndexOf("@")).split("/")[1]);
    const isUnobserved = !isComplete && modified <= loss.revision && !history.revisions.has(modified);
    if (!rows.delete(row) && !isUnobserved)
      history.violation(
        `the salvage of revision ${loss.revision} has ${row}, which that revision did not have`,
      );
  }
  if (isComplete && rows.size > 0)
    history.violation(`the salvage of revision ${loss.revision} silently lacks ${[...rows].join(" ")}`);
}

/**
 * If the store's first write is lost, the salvage applies the later ones, and warns that the state may never have
 * existed. It must then name every key, and each must have a value that a client has sent for it.
 */
function checkLaterWrites(history: History, served: Audit, named: readonly string[]): void {
  const allowed = history.records
    .flatMap(({ type, request }) => (type === "put" || type === "txn" ? putsOf(request) : []))
    .filter(({ key }) => named.includes(latin1FromBytes(key)))
    .map(({ key, value }) => `${latin1FromBytes(key)}=${showValue(latin1FromBytes(value))}`);
  for (const row of served.rows)
    if (!allowed.includes(row.slice(0, row.lastIndexOf("@"))))
      history.violation(`the salvage across a gap has ${row}, which it does not name, or no client has sent`);
}
