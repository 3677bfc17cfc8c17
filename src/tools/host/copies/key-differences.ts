// Compares the keys of two copies. Create revisions, mod revisions and versions survive compaction and a restore, so each
// key limits what its copy held at an earlier revision. Two copies with one history must agree on those limits.
import type { KeyState, KeyVersion } from "./copy.ts";

export type KeyDifferences = {
  /** The keys that prove that the copies had different contents at the shared revision. */
  readonly conflicting: string[];
  /** The keys that the given-up copy wrote or deleted after the shared revision. */
  readonly newer: string[];
  /** The keys that the staying copy has updated since. */
  readonly updated: string[];
  /** The keys that the staying copy has deleted since, or never had. */
  readonly missing: string[];
  /** The highest mod revision of a key that is identical in both copies; 0 if there is none. */
  confirmedRevision: number;
};

/** `shared` is the last revision that both histories can have in common. Neither state is older. */
export function keyDifferences(givenUp: KeyState, stays: KeyState, shared: number): KeyDifferences {
  const found: KeyDifferences = {
    conflicting: [],
    newer: [],
    updated: [],
    missing: [],
    confirmedRevision: 0,
  };
  const visit = (key: string, mine: KeyVersion | undefined, theirs: KeyVersion | undefined): void => {
    if (mine !== undefined && theirs !== undefined && isIdentical(mine, theirs))
      found.confirmedRevision = Math.max(found.confirmedRevision, mine.modRevision);
    else if (!canAgree(pastOf(mine, givenUp, shared), pastOf(theirs, stays, shared)))
      found.conflicting.push(key);
    else if (mine === undefined) {
      if (theirs!.createRevision <= shared) found.newer.push(key);
    } else if (mine.modRevision > shared) found.newer.push(key);
    else if (mine.createRevision === theirs?.createRevision) found.updated.push(key);
    else found.missing.push(key);
  };
  for (const [key, mine] of givenUp.keys) visit(key, mine, stays.keys.get(key));
  for (const [key, theirs] of stays.keys) if (!givenUp.keys.has(key)) visit(key, undefined, theirs);
  return found;
}

function isIdentical(a: KeyVersion, b: KeyVersion): boolean {
  return (
    a.modRevision === b.modRevision &&
    a.createRevision === b.createRevision &&
    a.version === b.version &&
    (a.checksum === b.checksum || a.checksum === undefined || b.checksum === undefined)
  );
}

/** What a key can have been at the shared revision. */
type Past =
  | "anything"
  | "absent"
  | {
      readonly createRevision: number;
      readonly versionMin: number;
      readonly versionMax: number;
      readonly isUnchanged: boolean;
    };

function pastOf(key: KeyVersion | undefined, state: KeyState, shared: number): Past {
  if (key === undefined) return state.revision > shared ? "anything" : "absent";
  const { createRevision, modRevision, version } = key;
  if (createRevision > shared) return "anything";
  if (modRevision <= shared)
    return { createRevision, versionMin: version, versionMax: version, isUnchanged: true };
  // A revision puts a key at most once.
  const versionMin = version - (modRevision - shared);
  return { createRevision, versionMin, versionMax: version - 1, isUnchanged: false };
}

/** The two versions of the key are known to differ. */
function canAgree(a: Past, b: Past): boolean {
  if (a === "anything" || b === "anything") return true;
  if (a === "absent" || b === "absent") return a === b;
  if (a.isUnchanged && b.isUnchanged) return false;
  return (
    a.createRevision === b.createRevision && a.versionMin <= b.versionMax && b.versionMin <= a.versionMax
  );
}
