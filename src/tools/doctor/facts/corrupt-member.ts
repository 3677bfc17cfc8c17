// Finds the members whose data differ from the others'.
import type { MemberView, Observation } from "../model/observation.ts";

export type Comparison = {
  /** Members with comparable hashes: same revision and same compaction. */
  readonly compared: readonly MemberView[];
  /** The members that differ from the majority; all of them if there is no majority. */
  readonly odd: readonly MemberView[];
  readonly hasMajority: boolean;
};

export function compareHashes({ members }: Observation): Comparison {
  const compared = largestGroup(members, ({ hash }) =>
    hash === undefined ? undefined : `${hash.revision} ${hash.compactRevision}`,
  );
  const endsCount = areAtOneIndex(compared);
  const agreeing = largestGroup(compared, ({ hash }) => `${hash!.hash} ${endsCount && hash!.lastRevision}`);
  const hasMajority = agreeing.length * 2 > compared.length;
  const odd = hasMajority ? compared.filter((one) => !agreeing.includes(one)) : compared;
  return { compared, odd, hasMajority };
}

/**
 * True if all have applied the same entries, and no write has followed. Their revisions must then be equal. The hashes
 * end at the lowest revision, so until the next write they hide that a member was restored from an older snapshot.
 */
export function areAtOneIndex(members: readonly MemberView[]): boolean {
  const positions = members.flatMap(({ status: own }) =>
    [own?.raftIndex, own?.raftAppliedIndex].map((index) => `${own?.clusterId} ${index}`),
  );
  const isIdle = members.every(({ status, hash }) => hash?.lastRevision === status?.revision);
  return isIdle && new Set(positions).size === 1;
}

function largestGroup(
  members: readonly MemberView[],
  keyOf: (member: MemberView) => string | undefined,
): readonly MemberView[] {
  const groups = new Map<string, MemberView[]>();
  for (const member of members) {
    const key = keyOf(member);
    if (key !== undefined) groups.set(key, [...(groups.get(key) ?? []), member]);
  }
  return [...groups.values()].reduce((best, one) => (one.length > best.length ? one : best), []);
}
