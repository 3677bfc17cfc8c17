// Gives another member the values and entries that it has lost. It needs no leader, and never waits for this member's own
// repair, because that may be waiting for the other member.

import type { Index } from "../../../base/brand.ts";
import { copyBytes, EMPTY } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { errors } from "../../../base/errors.ts";
import { decodeSummary, findFork, type LogSummary } from "../../../core/cluster/term-history.ts";
import { type FileNumber, NO_SLOT } from "../../../core/mvcc/contract.ts";
import type { Digest } from "../../../ports/digest.ts";
import { CorruptionError } from "../../../storage/log/errors.ts";
import type { Span } from "../../../storage/log/files/file-damage.ts";
import { readFromRecord } from "../../../storage/log/repair/bad-page.ts";
import { readRaw } from "../../../storage/log/repair/verify.ts";
import type { Copy, CopyRequest, Wanted } from "../../network/transport.ts";
import { repeatWhileCold } from "../../reads/retry-later.ts";
import type { Replica } from "../../replica.ts";
import { EtcdFault } from "../../requests/fault.ts";

type Holder = Pick<Replica, "log" | "store" | "engine" | "membership" | "stopped">;
type ValueLocation = Span & { readonly file: FileNumber; readonly key?: Uint8Array };

/** Undefined on a journal, whose replicas compare their databases when they connect. */
export function appliedHistory({
  engine,
  membership,
}: Pick<Holder, "engine" | "membership">): LogSummary | undefined {
  const { terms } = membership;
  return terms.length === 0
    ? undefined
    : { terms, last: engine.appliedIndex, committed: engine.appliedIndex };
}

export async function serveCopies(
  holder: Holder,
  { history, wanted }: CopyRequest,
  digest: Digest,
): Promise<Copy[]> {
  const [own, other] = [appliedHistory(holder), decodeSummary(history)];
  // After a fork, the same revision of a key can have a different value.
  if (own !== undefined && other !== undefined && findFork(own, other, own.last) !== undefined)
    throw new EtcdFault(errors.corrupt);
  const copies: Copy[] = [];
  for (const item of wanted) copies.push(await repeatWhileCold(() => copyOf(holder, item, digest)));
  return copies;
}

async function copyOf(holder: Holder, item: Wanted, digest: Digest): Promise<Copy> {
  if (holder.stopped) throw new EtcdFault(errors.stopped);
  const location = locationOf(holder, item);
  if (typeof location === "string") return { state: location, bytes: EMPTY };
  if (location.length !== item.length) return { state: "compacted", bytes: EMPTY };
  const copy = await readCopy(holder, location, digest);
  return location.key === undefined ? copy : { ...copy, key: location.key };
}

async function readCopy(holder: Holder, location: ValueLocation, digest: Digest): Promise<Copy> {
  const { values } = holder.log;
  const bytes = new Uint8Array(location.length);
  try {
    values.copyValue(location.file, location.offset, location.length, bytes, 0);
    return { state: "sound", bytes };
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    const file = values.fileOf(location.file);
    const sound = file && (await readFromRecord(file, location, digest));
    if (sound !== undefined) return { state: "sound", bytes: sound };
    return { state: "damaged", bytes: (file && (await readRaw(file, location, bytes))) ?? EMPTY };
  }
}

function locationOf({ log, store }: Holder, item: Wanted): ValueLocation | "behind" | "compacted" {
  if (item.kind === "entry") {
    if (item.index < log.raft.firstIndex()) return "compacted";
    if (log.raft.term(item.index as Index) !== item.term) return "behind";
    const entry = log.repair.entryAt(item.index);
    return entry.type === item.type ? entry : "compacted";
  }
  if (item.main > store.currentRevision) return "behind";
  const slot = store.slotAt(item.main, item.sub);
  if (slot === NO_SLOT || crc32c(store.keyOf(slot)) !== item.keyCrc) return "compacted";
  return {
    file: store.fileOf(slot),
    offset: store.offsetOf(slot),
    length: store.valueLengthOf(slot),
    key: copyBytes(store.keyOf(slot)),
  };
}
