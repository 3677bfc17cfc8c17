// Converts an archive of format 1 into today's observation. Releases have written that format with two sets of fields, so
// the presence of a field decides whether it is converted.
import type { Candidate } from "../../../host/copies/choice.ts";
import { nameOf } from "../../facts/cluster-facts.ts";
import {
  type MemberView,
  type NodeView,
  OBSERVATION_FORMAT,
  type Observation,
} from "../../model/observation.ts";

type OldestRows = { readonly oldestRows?: Candidate["rows"] };
/** These describe the store that the node's member serves. */
type OldNode = NodeView & OldestRows & { readonly hasKubeadmObjects?: boolean };

export function upgraded(old: Observation): Observation {
  const { node, otherNodes } = old;
  const nodes: OldNode[] = [...(node ? [node] : []), ...(otherNodes ?? [])];
  return {
    ...old,
    format: OBSERVATION_FORMAT,
    members: old.members.map((member) => withStore(member, nodes)),
    ...(node && { node: upgradedNode(node) }),
    ...(otherNodes && { otherNodes: otherNodes.map(upgradedNode) }),
  };
}

function withStore(member: MemberView, nodes: readonly OldNode[]): MemberView {
  const { hasKubeadmObjects, oldestRows: rows } =
    nodes.find((one) => one.memberName === nameOf(member)) ?? {};
  if (member.status === undefined || (hasKubeadmObjects ?? rows) === undefined) return member;
  return { ...member, store: { revision: member.status.revision, hasKubeadmObjects, rows } };
}

function upgradedNode({ hasKubeadmObjects, oldestRows, ...node }: OldNode): NodeView {
  const { snapshots, spareCopies } = node;
  return {
    ...node,
    ...(snapshots && { snapshots: snapshots.map(withRows) }),
    ...(spareCopies && { spareCopies: spareCopies.map(withRows) }),
  };
}

function withRows<T extends Candidate>({ oldestRows, ...copy }: T & OldestRows): T {
  return { ...copy, ...(oldestRows && { rows: oldestRows }) } as unknown as T;
}
