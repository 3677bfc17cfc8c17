// Salvages a damaged data directory for a command, and words what is lost. It never changes the directory.

import { latin1ToBytes } from "../../../base/bytes.ts";
import { countOf } from "../../../base/count-of.ts";
import { errorText } from "../../../base/error-text.ts";
import { escapeKey } from "../../../base/key-escape.ts";
import { bool } from "../../../cli/specs.ts";
import { NO_SLOT } from "../../../core/mvcc/contract.ts";
import type { Loss } from "../../../member/damage/salvage/loss.ts";
import { salvageMember } from "../../../member/damage/salvage/newest-state.ts";
import type { StoppedState } from "../../../member/snapshot/backup.ts";
import { nodeClock } from "../../../node/clock.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { argv, type Words } from "../command.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { salvageEtcd } from "./etcd-salvage/current-keys.ts";
import type { Contents, DirectoryFacts, MemberDirectories } from "./facts.ts";
import { learnersMaxOf } from "./inspect.ts";
import { readOnlyDisk } from "./read-only-disk.ts";
import { type Reading, stateContents } from "./replay.ts";

export const KEEP_LATER_WRITES = bool(
  "keep-later-writes",
  "with a damaged log: also apply the readable writes after a gap, even though that state may never have existed",
);
export const SALVAGED_FILE = "salvaged.db";
const DAMAGE_LINES_MAX = 20;

export type Salvaged = {
  readonly contents: Contents;
  readonly loss: Loss;
  readonly hasAuth: boolean;
  /** Those of the loss's `laterKeys` that the salvaged state does not have. */
  readonly absentKeys: ReadonlySet<string>;
};
export type SalvageSource = DirectoryFacts & {
  readonly settings?: MemberSettings | undefined;
  readonly keepsLaterWrites?: boolean;
};

/** Thrown if nothing can be salvaged from a directory. `cause` is the reason. */
export class SalvageError extends Error {
  override readonly name = "SalvageError";
}

/** Calls `use` while the salvaged values are readable. Rejects with a SalvageError, or with the error of `use`. */
export async function withSalvaged(
  source: SalvageSource,
  use?: (state: StoppedState, salvaged: Salvaged) => Promise<void>,
): Promise<Salvaged> {
  const contents: Contents = {};
  const note = (facts: Contents): void => void Object.assign(contents, facts);
  const reading: Reading = { ...source, learnersMax: learnersMaxOf(source.settings), note };
  let salvaged: Salvaged | undefined;
  const found = async (state: StoppedState, loss: Loss): Promise<void> => {
    const { tables, store, lastIndex, lastTerm } = state;
    const { clusterId, localId: memberId } = tables.membership;
    if (clusterId !== 0n) note({ clusterId, memberId });
    note({ ...stateContents(tables, store), revision: loss.revision, lastIndex, lastTerm });
    const absent = loss.laterKeys.filter(
      (key) => store.find(latin1ToBytes(key), store.currentRevision) === NO_SLOT,
    );
    // A salvage does not need every file that a start does, and so may not have met the damage.
    const isUnnamed = loss.damage.length === 0 && source.problem !== undefined;
    salvaged = {
      contents,
      absentKeys: new Set(absent),
      hasAuth: tables.access.enabled,
      loss: isUnnamed ? { ...loss, damage: source.problem.split(". ", 1) } : loss,
    };
    await use?.(state, salvaged);
  };
  try {
    if (source.format === "etcd") await salvageEtcd(source.logDirectory!, reading, found);
    else
      await salvageMember(reading, { disk: readOnlyDisk(), digest: nodeDigest(), clock: nodeClock() }, found);
    return salvaged!;
  } catch (cause) {
    if (salvaged !== undefined) throw cause;
    throw new SalvageError(
      `${source.dataDirectory} is ${source.condition}, and cannot be salvaged: ${errorText(cause)}`,
      { cause },
    );
  }
}

/** The `cairn` command that salvages this directory. A restore would refuse one whose log may be on another disk. */
export function salvageWords({
  dataDirectory,
  walDirectory,
  isLogMissing,
}: MemberDirectories & { readonly isLogMissing?: boolean | undefined }): Words {
  const flags = argv`--data-dir=${dataDirectory} ${walDirectory ? argv`--wal-dir=${walDirectory}` : []}`;
  return isLogMissing ? argv`export ${flags} ${SALVAGED_FILE}` : argv`restore --from-member ${flags}`;
}

/** What is lost, in whole sentences and without the names of keys. */
export function lossText({
  revision,
  highestRevision,
  isEndUnknown,
  unreadableKeys,
  laterKeys,
  gap,
  notes,
}: Loss): string {
  const revisions = `${revision + 1} to about ${highestRevision}`;
  const sentences = [
    gap?.isCrossed
      ? `Up to ${countOf(gap.entries, "write")} among revisions ${revisions}, whose keys are unknown and may have an older value. The later writes are applied without them, so this state may never have existed.`
      : highestRevision > revision &&
        `Revisions ${revisions}: all keys return to their state of revision ${revision}. The readable part of those writes names ${countOf(laterKeys.length, "key")}.`,
    isEndUnknown && `Any revisions after ${highestRevision}, because the end of the log is unknown.`,
    (highestRevision > revision || isEndUnknown) &&
      "Any changes to leases, users and authentication in the lost part.",
    unreadableKeys.length > 0 &&
      `${countOf(unreadableKeys.length, "key")} with an unreadable value, which will not exist.`,
    ...notes,
  ].filter(Boolean);
  return sentences.join(" ") || `Only the history before revision ${revision}, as far as the files show.`;
}

/** The size of a salvaged state. One with writes from behind a gap is not the state of any revision. */
export function keptText(keys: number | undefined, { gap, revision }: Loss): string {
  const count = countOf(keys ?? 0, "key");
  if (!gap?.isCrossed) return `${count} at revision ${revision}`;
  return `${count} from ${revision > 1 ? `revision ${revision} and ` : ""}the writes behind the gap`;
}

/** The damage, every key that is known to be affected, and the salvaged state. */
export function* salvageLines({ contents, loss, hasAuth, absentKeys }: Salvaged): Generator<string> {
  const { damage, gap, revision } = loss;
  for (const text of damage.slice(0, DAMAGE_LINES_MAX)) yield `Damage    ${text}`;
  if (damage.length > DAMAGE_LINES_MAX)
    yield `Damage    in ${countOf(damage.length - DAMAGE_LINES_MAX, "more place")}`;
  for (const key of loss.unreadableKeys) yield `Lost key  ${escapeKey(key)} (its value is unreadable)`;
  for (const key of loss.laterKeys)
    yield gap?.isCrossed
      ? `Check key ${escapeKey(key)} (written behind the gap)`
      : `Lost key  ${escapeKey(key)} (${absentKeys.has(key) ? "it will not exist" : `it returns to its value of revision ${revision}`})`;
  if (gap !== undefined && gap.entries > 0)
    yield `Unknown   the keys that were written in the gap of ${countOf(gap.entries, "record")}: those writes are lost too, and are not listed`;
  yield `Data      ${keptText(contents.keys, loss)}, salvaged`;
  if (!hasAuth && (loss.highestRevision > revision || loss.isEndUnknown))
    yield "Authentication is disabled in this data. If the lost part had enabled it, enable it again before clients connect.";
}

/** Says when to cross a gap, if there is one. `command` shows that plan, and changes nothing. */
export function laterWritesAdvice({ gap, laterKeys, revision }: Loss, command: string): string[] {
  if (gap?.isCrossed !== false || laterKeys.length === 0) return [];
  return [
    `\nYou can lose less. The gap has ${countOf(gap.entries, "record")}, but this plan also gives up ${countOf(gap.laterEntries, "readable record")} behind it, with writes to ${countOf(laterKeys.length, "key")}.`,
    "Keep those if your keys are independent of each other, or if you can check them afterwards. This shows that plan:",
    `  ${command}`,
    `Its state may never have existed. If keys must agree with each other, continue below, with the state of revision ${revision}.`,
  ];
}
