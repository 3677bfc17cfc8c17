// The end of a join: the steps that confirm it, and the commands that the other nodes still need.

import { type Listed, nameOf, nodeOf, publicUrl } from "../host/cluster/peer.ts";
import { belongsTo, servingVoters, votersOf } from "../host/cluster/rules.ts";
import { argv, input, textOf } from "../host/command.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { doctorOn, isLocal, otherNode } from "../host/procedure/caller.ts";
import { countStep } from "../host/procedure/contents.ts";
import { endSteps, sameCluster } from "../host/procedure/end.ts";
import type { Stored } from "../host/procedure/local-data.ts";
import type { Next, Step } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { needsOf, type Surroundings } from "../host/procedure/surroundings.ts";
import type { Serving } from "./cluster.ts";

/** Everything that is known before the plan is made. */
export type Joining = Surroundings & {
  readonly procedure: Procedure;
  readonly facts: DirectoryFacts;
  readonly stored: Stored;
  readonly cluster: Serving;
};

/** `entries` are this node's old entries in the member list. Nodes that serve another cluster are left to `afterJoin`. */
export async function joinedSteps(
  { procedure, cluster, others }: Joining,
  entries: readonly Listed[],
): Promise<Step[]> {
  const end = sameCluster(procedure.local, [
    cluster.via,
    ...servingVoters(others, cluster).filter((peer) => peer !== cluster.via),
  ]);
  const voters = end.voters.filter(({ id }) => !entries.some((entry) => entry.id === id));
  return [...(await endSteps(procedure, () => ({ ...end, voters }))), countStep(procedure)];
}

/** `own` is what this node still needs. After a restore, the nodes that have not joined may be unknown here. */
export function afterJoin(joining: Joining, own: readonly Next[]): readonly Next[] {
  const { procedure, cluster, others, stored } = joining;
  if (own.length > 0) return own;
  const known = [...needsOf(procedure, others), ...remaining(joining)];
  const voters = votersOf(cluster.members).filter(
    (member) => !isLocal(member, procedure.local) && member.id !== stored.memberId,
  );
  const stranger = others.find((peer) => peer.state === "serving" && !belongsTo(peer, cluster));
  if (known.length === 0 && stranger !== undefined) {
    procedure.print(`\n${nameOf(stranger)} still serves another cluster.`);
    return [doctorOn(otherNode(nameOf(stranger)))];
  }
  if (known.length > 0 || voters.length !== 1) return known;
  procedure.print("\nWith two voters the cluster tolerates no failure.");
  // Without these flags, the command could select a member that was started by hand on the same machine.
  const selecting =
    procedure.local.service === undefined ? argv`--name=${input("NAME")} --data-dir=${input("DIR")}` : [];
  const command = argv`member join --endpoints=${publicUrl(cluster.via)} ${selecting} --apply`;
  return [procedure.there("a third node", command)];
}

/** The nodes that this member's old data lists and the cluster does not, as after a restore. */
function remaining({ procedure, cluster, stored, others }: Joining): Next[] {
  if (stored.clusterId === cluster.id) return [];
  const command = argv`member join --endpoints=${publicUrl(cluster.via)}`;
  // If this node has lost writes, the others probably will too. Their dry run shows which, and names the flag.
  const confirmation = procedure.acceptsLoss ? [] : argv`--apply`;
  const missing = others.filter(
    ({ id, name }) =>
      id !== stored.memberId &&
      stored.members.some((member) => member.name === name) &&
      !cluster.members.some((member) => member.name === name),
  );
  for (const peer of missing.filter(({ state }) => state === "unreachable"))
    procedure.print(
      `\n${nameOf(peer)} has not joined, and does not respond. There, or on its replacement, run: cairn ${textOf(command)}`,
    );
  return missing
    .filter(({ state }) => state !== "unreachable")
    .map((peer) => procedure.there(nodeOf(peer), [...command, ...confirmation]));
}
