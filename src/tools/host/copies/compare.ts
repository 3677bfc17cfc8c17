// Decides whether a copy of the data can be given up because another copy contains its history (decision 220). Cluster
// ids, revisions, terms and indexes can prove a loss, but never its absence: a cluster that was wiped or rolled back
// repeats them all. Only keys or a hash can show that a copy is contained. Values are never printed.

import { countOf } from "../../../base/count-of.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { isTurnLease } from "../cluster/turn-lease.ts";
import type { Copy, KeyState } from "./copy.ts";
import { keyDifferences } from "./key-differences.ts";
import { examples } from "./lost-keys.ts";
import { originRevision } from "./origin.ts";

export type Comparison = {
  /** What the given-up copy is, relative to the one that stays. */
  readonly relation: "equal" | "behind" | "ahead" | "forked" | "unknown";
  /** True for equal and behind. Anything else requires --accept-loss. */
  readonly isContained: boolean;
  /** False if the result rests on the keys that survived a compaction. */
  readonly isProven: boolean;
  /** True for an unknown relation if all that was read fits equal or behind, apart from uncommitted entries. */
  readonly isPlausible: boolean;
  /** Whole sentences that say what is lost, or why nothing is. */
  readonly text: string;
  /** The keys whose changes are or may be lost, if keys were compared. */
  readonly lostKeys?: readonly string[];
  /** The leases that only a contained copy has. They are lost, unless they have ended in the other copy. */
  readonly otherLeases?: number;
};

/** Two copies whose revisions are known. */
type Pair = {
  readonly givenUp: Copy & { readonly revision: number };
  readonly stays: Copy & { readonly revision: number };
  /** If the staying copy was restored from the other's history, the revision at which the restored data ended. */
  readonly origin: number | undefined;
};

const FIRST_REVISION = 1;
const FIRST_AUTH_REVISION = 1;
/** A tenth of the usual --bump-revision. A larger lead may hide a restore of older data. */
const LEAD_MAX = 100_000_000;

export function compareCopies(givenUp: Copy, stays: Copy): Comparison {
  const result = compareKnownParts(givenUp, stays);
  if (!result.isContained || givenUp.condition === "empty") return result;
  const unread = unreadPart(givenUp, stays.condition === "empty" ? { ...stays, ...NO_DATA } : stays);
  if (unread === undefined) return result;
  const text = `No key of ${givenUp.name} is missing from ${stays.name}, but ${unread}, so they may be lost. A running member shows them only while it has a quorum, and with authentication only to a --user with the root role.`;
  return unknown(text, true);
}

/** The staying copy's users and leases matter only if the other copy has some. */
function unreadPart(givenUp: Copy, stays: Copy): string | undefined {
  const text = (part: string, copy: Copy): string =>
    `the ${part} of ${copy.name} cannot be read${problemOf(copy)}`;
  const isAuthUnread = (copy: Copy): boolean => copy.authRevision === undefined || copy.hasAuth === undefined;
  if (isAuthUnread(givenUp)) return text("users and roles", givenUp);
  if (isAuthUnread(stays) && (givenUp.hasAuth || givenUp.authRevision! > FIRST_AUTH_REVISION))
    return text("users and roles", stays);
  if (givenUp.leases === undefined) return text("leases", givenUp);
  return stays.leases === undefined && givenUp.leases.length > 0 ? text("leases", stays) : undefined;
}

/** Ignores users and leases that were not read. That is enough to advise a command, but never to give up a copy. */
export function compareKnownParts(givenUp: Copy, staying: Copy): Comparison {
  if (givenUp.condition === "empty")
    return contained(staying.condition === "empty" ? "equal" : "behind", `${givenUp.name} has no data.`);
  const stays = staying.condition === "empty" ? { ...staying, ...NO_DATA } : staying;
  const result = compareData(givenUp, stays);
  if (!result.isContained && !result.isPlausible) return result;
  if (Math.max(stays.authRevision ?? Infinity, FIRST_AUTH_REVISION) < (givenUp.authRevision ?? 0))
    return lost("ahead", `${givenUp.name} has changes to users or roles that ${stays.name} lacks.`);
  // Disabling authentication raises the auth revision, so equal revisions mean that the staying copy has missed its
  // enabling.
  if (givenUp.hasAuth && stays.hasAuth === false && stays.authRevision === givenUp.authRevision)
    return lost(
      "ahead",
      `${givenUp.name} has authentication enabled, and ${stays.name} does not: it lets every client read and write all keys.`,
    );
  if (!result.isContained) return result;
  const kept = new Set(stays.leases ?? givenUp.leases);
  const otherLeases = givenUp.leases?.filter((id) => !kept.has(id) && !isTurnLease(id)).length ?? 0;
  if (givenUp.condition !== "partial") return otherLeases === 0 ? result : { ...result, otherLeases };
  const text = `${givenUp.name} is damaged${problemOf(givenUp)}. Its readable part, up to revision ${givenUp.revision}, is contained in ${stays.name}, but the rest may hold later writes.`;
  return missingEntries(givenUp, stays) ?? unknown(text, true);
}

const NO_DATA = {
  revision: FIRST_REVISION,
  authRevision: FIRST_AUTH_REVISION,
  hasAuth: false,
  leases: [],
  states: [{ revision: FIRST_REVISION, keys: new Map() }],
};

/** Returns the revision at which `stays` was restored from the history of `givenUp`, if it was. */
export function restoredAt({ clusterId, revision }: Copy, stays: Copy): number | undefined {
  if (stays.clusterId === undefined || stays.clusterId === clusterId || revision === undefined)
    return undefined;
  return originRevision(stays.clusterId, { clusterId, revision });
}

function compareData(givenUp: Copy, stays: Copy): Comparison {
  const unreadable = [givenUp, stays].find(({ condition }) => condition === "unreadable");
  if (unreadable !== undefined) return unknown(cannotRead(unreadable, givenUp));
  if (!hasRevision(stays)) return unknown(cannotRead(stays, givenUp));
  if (!hasRevision(givenUp))
    return (
      missingEntries(givenUp, stays) ?? unknown(cannotRead(givenUp, givenUp), isSameCluster(givenUp, stays))
    );
  if (givenUp.revision === FIRST_REVISION)
    return contained(stays.revision === FIRST_REVISION ? "equal" : "behind", `${givenUp.name} has no keys.`);
  const pair = { givenUp, stays, origin: restoredAt(givenUp, stays) };
  const last = givenUp.states?.at(-1);
  if (last === undefined || stays.states?.[0] === undefined) return compareWithoutKeys(pair);
  const whole = compareKeys(pair, last);
  const committed = givenUp.states!.find(({ revision }) => revision === givenUp.committedRevision) ?? last;
  if (whole.isContained || committed === last || !compareKeys(pair, committed).isContained) return whole;
  // The stored commit index lags, so entries beyond it may have been acknowledged, unless a later leader replaced them.
  // Other writes in their place show that only within one lineage: any restore of older data has other writes too.
  const isReplaced =
    whole.relation === "forked" && (isSameCluster(givenUp, stays) || pair.origin !== undefined);
  if (!isReplaced && !hasLaterLeader(pair))
    return { ...whole, text: `${whole.text} It is not known whether these writes were acknowledged.` };
  // A deposed leader's log ends like this. So does that of a killed member whose majority was rolled back by one batch.
  const text = `${whole.text} Its log does not show these writes as committed, so they were acknowledged only if the other members have lost data.`;
  return { ...whole, ...unknown(text, true) };
}

function compareKeys(pair: Pair, mine: KeyState): Comparison {
  const { givenUp, stays, origin } = pair;
  const theirs = stays.states!.find(({ revision }) => revision >= mine.revision) ?? stays.states!.at(-1)!;
  const shared = Math.min(mine.revision, theirs.revision, origin ?? Infinity);
  const { conflicting, newer, updated, missing, confirmedRevision } = keyDifferences(mine, theirs, shared);
  const atShared = givenUp.states!.find(({ revision }) => revision >= shared)!;
  if (atShared !== mine && conflicting.length === 0)
    for (const key of keyDifferences(atShared, theirs, shared).conflicting) conflicting.push(key);
  const mineText = `${givenUp.name} (${countOf(mine.keys.size, "key")} at revision ${mine.revision})`;
  if (conflicting.length > 0) {
    // After a fork, a key can be identical by coincidence, so it confirms nothing.
    const { keys, kept } = ownChanges(pair, [...newer, ...conflicting, ...missing]);
    const loss = keys.length === 0 ? "" : ` Giving up the former may lose its changes to ${examples(keys)}.`;
    // Most values of a running cluster are not read, so only the key is known to stay.
    const both = keys.filter((key) => stays.states!.at(-1)!.keys.has(key)).length;
    const stay =
      both === 0
        ? ""
        : ` ${capitalized(stays.name)} has ${both} of them too, and keeps its own ${both === 1 ? "value" : "values"}, which may be the same.`;
    const text = `${mineText} and ${stayingText(pair)} have different histories.${loss}${stay}${kept}`;
    return { ...lost("forked", text), lostKeys: keys };
  }
  const isIdentical = newer.length + updated.length + missing.length === 0;
  if (mine.revision > shared) {
    // A restore raises the revision without a write.
    if (
      isIdentical &&
      theirs.keys.size === mine.keys.size &&
      !isSameCluster(givenUp, stays) &&
      origin === undefined
    )
      return contained("equal", `${givenUp.name} and ${stays.name} have the same keys and values.`);
    const { keys, kept } = ownChanges(pair, newer);
    const changes = keys.length === 0 ? "" : `, with changes to ${examples(keys)}`;
    const from = origin === undefined ? restoredAt(stays, givenUp) : undefined;
    const text =
      from !== undefined && from < stays.revision
        ? `${mineText} was restored from revision ${from}, which raised its revision above that of ${stayingText(pair)}. Giving it up loses any writes since that restore${changes}.${kept}`
        : `${mineText} is ahead of ${stayingText(pair)}. Giving it up loses ${revisionsText(shared + 1, mine.revision)}${changes}.${kept}`;
    return { ...lost("ahead", text), lostKeys: keys };
  }
  if (isIdentical) return containedUpTo(pair, mine.revision);

  // The staying copy is compacted beyond the shared revision. A key that it lacks was deleted, or was never there.
  // Both copies had the keys that were written before a key that is still identical.
  const unconfirmed = missing.filter((key) => mine.keys.get(key)!.modRevision > confirmedRevision);
  const lasting = unconfirmed.filter((key) => !mine.keys.get(key)!.hasLease);
  const isSupported =
    confirmedRevision > 0 ? 2 * lasting.length <= mine.keys.size : updated.length > 0 && lasting.length === 0;
  const doubt = lineageDoubt(pair) ?? (isSupported ? undefined : "too few of their keys still match");
  if (doubt === undefined) {
    const text = `${mineText} is behind ${stayingText(pair)}, whose keys are consistent with that history.`;
    return contained("behind", text, false);
  }
  const loss =
    unconfirmed.length === 0
      ? `earlier values of ${countOf(updated.length + missing.length, "key")}`
      : examples(unconfirmed);
  const text = `It is not known whether ${stayingText(pair)} contains the history of ${mineText}: that revision is compacted, and ${doubt}. The loss may include ${loss}.`;
  return { ...unknown(text), lostKeys: unconfirmed.length > 0 ? unconfirmed : [...updated, ...missing] };
}

/** A key that the given-up copy is not known to have had is no loss. The copy may have deleted it, so it is counted. */
function ownChanges(
  { givenUp, stays }: Pair,
  differing: readonly string[],
): { keys: string[]; kept: string } {
  const isOwn = (key: string): boolean => givenUp.states!.some((state) => state.keys.has(key));
  let others = 0;
  for (const key of stays.states!.at(-1)!.keys.keys()) if (!isOwn(key)) others++;
  const kept = ` ${capitalized(stays.name)} keeps ${countOf(others, "key")} that ${givenUp.name} has deleted or never had.`;
  return { keys: [...new Set(differing)].filter(isOwn), kept: others > 0 ? kept : "" };
}

function compareWithoutKeys(pair: Pair): Comparison {
  const { givenUp, stays, origin } = pair;
  const mineText = `${givenUp.name} (${givenUp.keys === undefined ? "" : `${countOf(givenUp.keys, "key")} at `}revision ${givenUp.revision})`;
  const hashes = (givenUp.hashes ?? []).flatMap(({ revision, compactRevision, hash }) =>
    (stays.hashes ?? [])
      .filter((other) => other.revision === revision && other.compactRevision === compactRevision)
      .map((other) => ({ revision, isEqual: other.hash === hash })),
  );
  const differing = hashes.find(({ isEqual }) => !isEqual);
  if (differing !== undefined)
    return lost(
      "forked",
      `${mineText} and ${stayingText(pair)} have different histories: their hashes at revision ${differing.revision} differ.`,
    );
  if (hashes.some(({ revision }) => revision === givenUp.revision))
    return containedUpTo(pair, givenUp.revision);
  const doubt = lineageDoubt(pair);
  const end = origin ?? stays.revision;
  // Each log entry makes at most one revision.
  const uncommitted = (givenUp.index ?? 0) - (givenUp.commitIndex ?? givenUp.index ?? 0);
  const committed = givenUp.committedRevision ?? givenUp.revision - uncommitted;
  if (doubt === undefined && (hasLaterLeader(pair) ? committed : givenUp.revision) > end)
    return lost(
      "ahead",
      `${mineText} is ahead of ${stayingText(pair)}. Giving it up loses at least ${revisionsText(end + 1, givenUp.revision)}.`,
    );
  const text = `It is not known whether ${stayingText(pair)} contains the history of ${mineText}: ${doubt ?? "their keys were not compared"}.`;
  return missingEntries(givenUp, stays) ?? unknown(text, doubt === undefined);
}

/** Returns a reason to doubt that the staying copy descends from the other, apart from their keys. */
function lineageDoubt({ givenUp, stays, origin }: Pair): string | undefined {
  if (origin !== undefined) return undefined;
  if (givenUp.clusterId !== undefined && stays.clusterId !== undefined && !isSameCluster(givenUp, stays))
    return `they belong to different clusters (${hexId(stays.clusterId)} and ${hexId(givenUp.clusterId)})`;
  // Only a bump makes more revisions than log entries.
  if (stays.revision - givenUp.revision > Math.min(LEAD_MAX, stays.index ?? Infinity))
    return `the revision of ${stays.name} may have been bumped by a restore of older data`;
  return undefined;
}

function missingEntries(givenUp: Copy, stays: Copy): Comparison | undefined {
  const { commitIndex = 0, revision = Infinity } = givenUp;
  if (!isSameCluster(givenUp, stays) || commitIndex <= (stays.index ?? Infinity)) return undefined;
  return lost(
    revision < stays.revision! ? "forked" : "ahead",
    `${givenUp.name} has committed log entries up to index ${commitIndex}, but the log of ${stays.name} ends at index ${stays.index}.`,
  );
}

/** Raft elects only a leader that has every committed entry. */
function hasLaterLeader({ givenUp, stays }: Pair): boolean {
  return isSameCluster(givenUp, stays) && (stays.term ?? 0) > (givenUp.term ?? Infinity);
}

function isSameCluster(a: Copy, b: Copy): boolean {
  return a.clusterId !== undefined && a.clusterId === b.clusterId;
}

function hasRevision(copy: Copy): copy is Copy & { readonly revision: number } {
  return copy.revision !== undefined;
}

function containedUpTo(pair: Pair, revision: number): Comparison {
  const { givenUp, stays } = pair;
  return stays.revision === revision
    ? contained("equal", `${givenUp.name} and ${stays.name} have the same data, at revision ${revision}.`)
    : contained(
        "behind",
        `${stayingText(pair)} contains all data of ${givenUp.name} (revision ${revision}).`,
      );
}

function contained(relation: "equal" | "behind", text: string, isProven = true): Comparison {
  return { relation, isContained: true, isProven, isPlausible: false, text: capitalized(text) };
}

function lost(relation: "ahead" | "forked", text: string): Comparison {
  return { relation, isContained: false, isProven: true, isPlausible: false, text: capitalized(text) };
}

function unknown(text: string, isPlausible = false): Comparison {
  return { relation: "unknown", isContained: false, isProven: false, isPlausible, text: capitalized(text) };
}

/** Names can be paths or member names, which must keep their case. */
function capitalized(text: string): string {
  return text.replace(/^(?:the|this|member) /, (word) => word[0]!.toUpperCase() + word.slice(1));
}

function cannotRead(copy: Copy, givenUp: Copy): string {
  return `${copy.name} cannot be read${problemOf(copy)}. It is not known what giving up ${copy === givenUp ? "this copy" : givenUp.name} loses.`;
}

/** Omits the advice that follows the first sentence of a problem. */
function problemOf({ problem }: Copy): string {
  return problem === undefined ? "" : ` (${problem.split(". ")[0]})`;
}

function stayingText({ stays, origin }: Pair): string {
  return `${stays.name} (${origin === undefined ? `revision ${stays.revision}` : `restored from revision ${origin}`})`;
}

function revisionsText(first: number, last: number): string {
  // A restore skips most revisions, so the range would suggest a loss that is far too large.
  if (last - first > 1e9) return `the revisions after ${first - 1}`;
  return first === last ? `revision ${last}` : `revisions ${first} to ${last}`;
}
