// The cluster that serves a new store in place of its earlier data, for the finding and for the planner.

import type { Candidate } from "../../host/copies/choice.ts";
import { UNPACKED_BYTES_MAX } from "../../host/copies/choice.ts";
import {
  type Emptied,
  emptiedOf,
  emptiedText,
  hasTrustedData,
  isNewStore,
} from "../../host/copies/emptied.ts";
import type { Gap, MemberView, Observation } from "../model/observation.ts";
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
  // A store's own backups are no larger than it. Of the files that are not packed, only large ones stay unread.
  const mayHaveMore = ({ bytes = Infinity, isPacked }: Candidate): boolean =>
    stores.some(({ revision, dbSize }) => revision === 1 || dbSize < (isPacked ? bytes : UNPACKED_BYTES_MAX));
  return nodesHere(observation)
    .flatMap(candidatesOf)
    .filter(
      (copy) => copy.revision === undefined && hasTrustedData(copy) && !copy.isSetAside && mayHaveMore(copy),
    )
    .map(({ path }) => ({
      what: path,
      why: "it is packed or too large to be read here, and the cluster serves a new store",
      advice: "unpack it in that folder, or move it elsewhere if it is no backup of this cluster",
      isNeeded: true,
    }));
}

/** A follower may still be catching up, and a member that waits for its first leader has no data yet. */
function speaksForCluster({ id, status, store, memberList }: MemberView): boolean {
  if (status === undefined) return false;
  if (status.leader !== "0") return status.leader === id;
  return memberList?.length === 1 || (status.revision > 1 && store?.hasKubeadmObjects === false);
}
