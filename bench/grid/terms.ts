// Reads the Raft term from the logs of members, which must have the level "info".
import type { Server } from "../../test/framework/server.ts";

/** The status would not do: a hung member does not respond, and etcd reports only the term of the last applied entry. */
export function highestTerm(members: readonly { readonly server: Server }[]): number {
  const terms = members.flatMap(
    ({ server }) => server.log().match(/(?<=became [a-z]{6,9} at term )\d+/g) ?? [],
  );
  if (terms.length === 0) throw new Error("no member has logged its term");
  return Math.max(...terms.map(Number));
}
