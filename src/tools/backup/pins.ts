// Pins protect the last good restore point before an accident from clean-ups. Only an operator can remove a pin.
import { printable } from "../../base/printable.ts";
import { type Shell, sh } from "../../base/shell.ts";
import type { Catalog } from "./catalog.ts";
import { BackupError } from "./errors.ts";
import { type Pin, recordName, type Stored, timeText } from "./format/records.ts";

/**
 * Limits the snapshots that pins retain. At the limit no more pins are created: the alarm is already raised, and the
 * first accident matters most.
 */
const PINS_MAX = 32;

/** Idempotent. Returns all pins that are not released. */
export async function addPin(
  catalog: Catalog,
  wanted: Omit<Pin, "base">,
  time: number,
): Promise<Stored<Pin>[]> {
  const { timeline, until } = wanted;
  const fullSnapshots = catalog
    .fullSnapshotsOf(timeline)
    .filter((each) => catalog.hasLog(each) && each.revision <= until && catalog.sizes.has(each.snapshot));
  const full = fullSnapshots.findLast((each) => each.revision <= wanted.revision) ?? fullSnapshots[0];
  const isKnown = catalog.records.pins.some((pin) => pin.timeline === timeline && pin.until === until);
  if (full !== undefined && !isKnown && catalog.pins.length < PINS_MAX) {
    const number = Math.max(catalog.nextNumber("pins"), catalog.nextNumber("releases"));
    const pin = {
      ...wanted,
      revision: Math.max(wanted.revision, full.revision),
      base: full.number,
      number,
      time,
    };
    catalog.records.pins.push(await catalog.repository.writeRecord("pins", pin));
  }
  return catalog.pins;
}

/** Also works for a pin whose record is damaged, and in a store that forbids deletion. */
export async function releasePin(catalog: Catalog, number: number): Promise<void> {
  if (!catalog.sizes.has(recordName("pins", number)))
    throw new BackupError("there is no pin with this number; cairn backup status lists them");
  if (!catalog.isReleased(number))
    await catalog.repository.writeRecord("releases", { number, time: Date.now() });
}

/** `store` has the flags that open the store. */
export function pinText(pin: Stored<Pin>, store: Shell = sh`--store=STORE`): string {
  return `${accidentText(pin)} To restore all of it, run "cairn restore ${store} ${pointFlags(pin)}"; for some keys, give cairn restore-keys these flags and a --prefix. When it is no longer needed, run "cairn backup unpin ${pin.number} ${store}"`;
}

function accidentText({ reason, time }: Stored<Pin>): string {
  return `${reason} (${timeText(time)}). The last good point is pinned.`;
}

function pointFlags({ timeline, revision }: Stored<Pin>): string {
  return `--timeline ${timeline} --revision ${revision}`;
}

/**
 * Rejects a restore without an explicit restore point while a pin exists, because the newest point includes the
 * accident.
 */
export function refuseIfPinned({ pins, records }: Catalog): void {
  if (pins.length === 0) return;
  const lines = pins.map(
    (pin) => `${accidentText(pin)} To use it, repeat your command with ${pointFlags(pin)}`,
  );
  throw new BackupError(
    `nothing was changed, because the newest restore point was taken after a suspected data loss:\n  ${lines.map((line) => printable(line)).join("\n  ")}\nTo restore the newest point anyway, add --timeline ${records.bases.at(-1)?.timeline}`,
  );
}
