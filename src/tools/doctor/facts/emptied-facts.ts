// The cluster that serves a new store in place of its earlier data, for the finding and for the planner.

import type { Candidate } from "../../host/copies/choice.ts";
import { UNPACKED_BYTES_MAX } from "../../host/copies/choice.ts";
import {
  ADOPTED_MILLIS,
  type Emptied,
  emptiedOf,
  emptiedText,
  hasTrustedData,
  isNewStore,
} from "../../host/copies/emptied.ts";
import type { Gap, MemberView, NodeView, Observation } from "../model/observation.ts";
import { nameOf } from "./cluster-facts.ts";
import { candidatesOf, nodesHere, nodesOf } from "./node-facts.ts";
import { isUnknown, ofMember } from "./observed.ts";

export type Placed = Candidate & { readonly on: string };

export type EmptiedCluster = Emptied<Placed> & {
  /** The member whose store was judged. */
  readonly member: MemberView;
  /** The names of the cluster's members that respond. */
  readonly names: readonly string[];
  /** "a serves a new store, and /backup/a.db has its earlier data" */
  readonly summary: string;
  /** The copies on all machines that were seen. */
  readonly copies: readonly Placed[];
  /** True if some member has, or may have, other data, which then comes before any copy. */
  readonly hasRival: boolean;
};

export function emptiedCluster(observation: Observation): EmptiedCluster | undefined {
  const nodes = nodesOf(observation).toSorted((a, b) => a.memberName.localeCompare(b.memberName));
  const copies = nodes.flatMap((node) => candidatesOf(node).map((one) => ({ ...one, on: node.memberName })));
  for (const member of observation.members.filter(speaksForCluster)) {
    const { status, memberList: members = [] } = member;
    // Only a store without any write is known to have no keys without having been read.
    const store =
      status!.revision === 1 ? (member.store ?? { revision: 1 }) : ofMember(observation, member, "store");
    if (isUnknown(store)) continue;
    const cluster = { store, isNew: isNewStore(status), members };
    const emptied = emptiedOf(cluster, copies, Date.parse(observation.takenAt));
    if (emptied === undefined) continue;
    const isListed = (clusterId?: string, id?: string): boolean =>
      clusterId === status!.clusterId && members.some((one) => one.id === id);
    // After a wipe, a member may have the ids of its earlier cluster again, but it follows another leader.
    const own = observation.members.filter(
      (one) =>
        one === member || (isListed(one.status?.clusterId, one.id) && one.status!.leader === status!.leader),
    );
    const hasRival =
      observation.members.some(
        (one) =>
          one.store?.hasKubeadmObjects ?? (one.reachable && !own.includes(one) && one.status?.revision !== 1),
      ) ||
      nodes.some(
        ({ directory: { clusterId, memberId, revision = 0 } = {} }) =>
          revision > (isListed(clusterId, memberId) ? store.revision : 1),
      );
    const names = own.map(nameOf).sort();
    const who = names.length === 1 ? names[0] : `the cluster of ${names.join(", ")}`;
    const summary = `${who} serves a new store, ${emptiedText(emptied, store)}`;
    return { ...emptied, member, names, summary, copies, hasRival };
  }
  return undefined;
}

/** The copies on this machine that were not read, while a store is so new that it may have replaced their data. */
export function unreadCopies(observation: Observation): Gap[] {
  const stores = observation.members
    .filter((one) => speaksForCluster(one) && isNewStore(one.status) && one.store?.hasKubeadmObjects !== true)
    .map(({ status }) => status!);
  const mayHaveMore = (copy: Candidate, { created = "" }: NodeView): boolean =>
    stores.some(({ revision, dbSize }) => {
      const { bytes = 0, path, modified } = copy;
      if (revision === 1 || copy.revision !== undefined) return (copy.revision ?? Infinity) > revision;
      // A backup of this store is neither older than it, nor much larger.
      const isYoung = Date.parse(observation.takenAt) - Date.parse(created) < ADOPTED_MILLIS;
      const least = copy.isPacked || !/\.(zip|gz)$/.test(path) ? bytes : UNPACKED_BYTES_MAX;
      return (isYoung && modified < created) || least > 4 * dbSize + 2 ** 20;
    });
  const isUnexamined = (copy: Candidate): boolean =>
    (copy.revision === undefined || copy.distrust !== undefined) &&
    hasTrustedData({ ...copy, distrust: undefined }) &&
    !copy.isSetAside;
  return nodesHere(observation)
    .flatMap((node) => candidatesOf(node).filter((copy) => isUnexamined(copy) && mayHaveMore(copy, node)))
    .map(({ path, distrust }) => ({
      what: path,
      why: `the cluster serves a new store, and ${distrust ?? "this copy is packed, too large or not readable"}`,
      advice:
        "if it is a backup of this cluster, give a plain copy that only root can change to --backup-dir, as root; otherwise move it elsewhere",
      isNeeded: true,
    }));
}

/** A follower may still be catching up, and a member that waits for its first leader has no data yet. */
function speaksForCluster({ id, status, store, memberList }: MemberView): boolean {
  if (status === undefined) return false;
  if (status.leader !== "0") return status.leader === id;
  return memberList?.length === 1 || (status.revision > 1 && store?.hasKubeadmObjects === false);
}
