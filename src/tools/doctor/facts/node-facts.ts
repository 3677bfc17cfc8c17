// The machines of members that the doctor has looked at: usually one, in a lab all.
import type { MemberView, NodeView, Observation } from "../observation.ts";

export function nodesOf({ node, otherNodes = [] }: Observation): readonly NodeView[] {
  return node === undefined ? [] : [node, ...otherNodes];
}

/** The machine of the member with this name. */
export function nodeOf(observation: Observation, name: string): NodeView | undefined {
  return nodesOf(observation).find(({ memberName }) => memberName === name);
}

/** True if the member's machine was looked at, and its data are gone. */
export function hasLostData(observation: Observation, name: string): boolean {
  return nodeOf(observation, name)?.hasData === false;
}

/** A control plane writes this many entries within a few hours. */
const NEW_ENTRIES_MAX = 100_000;
/** The usual --bump-revision. A restored cluster above this revision was restored correctly. */
export const BUMPED_REVISION = 1_000_000_000;

/** True if the member has recently begun with a snapshot, at that snapshot's revision. */
export function isNewlyRestored(member: MemberView | undefined): boolean {
  const { revision = 0, raftTerm = 0, raftIndex = 0 } = member?.status ?? {};
  return raftTerm <= 2 && revision > raftIndex && raftIndex < NEW_ENTRIES_MAX && revision < BUMPED_REVISION;
}

/** True if the member has no writes, or began empty and is still in its first term. A restore has more revisions than entries. */
export function isNewStore(member: MemberView | undefined): boolean {
  if (member?.status === undefined) return false;
  const { revision, raftTerm, raftIndex } = member.status;
  return revision === 1 || (raftTerm <= 2 && revision <= raftIndex && raftIndex < NEW_ENTRIES_MAX);
}
