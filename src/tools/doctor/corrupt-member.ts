// Finds the members whose data differ from the others'.
import type { MemberView, Observation } from "./observation.ts";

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
  const agreeing = largestGroup(compared, ({ hash }) => String(hash!.hash));
  const hasMajority = agreeing.length * 2 > compared.length;
  const isEqual = agreeing.length === compared.length;
  const odd = isEqual ? [] : hasMajority ? compared.filter((one) => !agreeing.includes(one)) : compared;
  return { compared, odd, hasMajority };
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
