// Keeps an observation consistent if a member exits while it is taken. A member that responds, and a port of it on which
// nothing listens, would together look like a wrong setting.

import { nameOf } from "../../facts/cluster-facts.ts";
import { withoutScheme } from "../../model/addresses.ts";
import type { Observation } from "../../model/observation.ts";
import type { Cutoff } from "./deadline.ts";

/** Observes once more after an exit. If there is no time, or a member exits again, its paths are left out. */
export async function acrossExits(observe: () => Promise<Observation>, cutoff: Cutoff): Promise<Observation> {
  const first = await observe();
  if (exitedMembers(first).length === 0) return first;
  const last = (await cutoff.run("servers", "a member that has just exited", observe)) ?? first;
  const exited = exitedMembers(last);
  const gaps = [...new Set([...exitedMembers(first), ...exited])].map((name) => ({
    what: `the member ${name}`,
    why: "it exited while the doctor ran",
    advice: "read the end of its log",
  }));
  const paths = (last.paths ?? []).filter(({ to }) => !exited.includes(to));
  return { ...last, paths, gaps: [...gaps, ...last.gaps] };
}

/** The names of the members that responded at an address which then refused a connection. */
function exitedMembers({ members, paths = [] }: Observation): string[] {
  const refused = paths
    .filter(({ kind, failure }) => kind === "client" && failure?.layer === "port")
    .map(({ url }) => withoutScheme(url));
  return members
    .filter(({ reachable, endpoint }) => reachable && refused.includes(withoutScheme(endpoint)))
    .map(nameOf);
}
