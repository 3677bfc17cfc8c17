// Membership changes as proposed: ConfChange (one member at a time) and ConfChangeV2 (several at once,
// through a joint configuration). Data types and predicates only; conf-change-codec.ts encodes them.
import type { MemberId } from "../../base/brand.ts";

/** raftpb.ConfChangeType. */
export const ConfChangeType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/** raftpb.ConfChangeTransition: whether to use joint consensus, and whether to end it automatically. */
export const ConfChangeTransition = { Auto: 0, JointImplicit: 1, JointExplicit: 2 } as const;
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

/**
 * The type is decoded from other members' bytes, so any number is possible. An unknown type is rejected when the change
 * is applied.
 */
export type ConfChangeSingle = { readonly type: number; readonly nodeId: MemberId };

export type ConfChange = {
  readonly version: 1;
  /** etcd's request id, 0 for none. Raft ignores it. */
  readonly id: bigint;
  readonly type: number;
  readonly nodeId: MemberId;
  readonly context: Uint8Array;
};

export type ConfChangeV2 = {
  readonly version: 2;
  readonly transition: number;
  readonly changes: readonly ConfChangeSingle[];
  readonly context: Uint8Array;
};

/** Converts a change to its ConfChangeV2 form. */
export function confChangeAsV2(change: ConfChange | ConfChangeV2): ConfChangeV2 {
  if (change.version === 2) return change;
  return {
    version: 2,
    transition: ConfChangeTransition.Auto,
    changes: [{ type: change.type, nodeId: change.nodeId }],
    context: change.context,
  };
}

/** Whether the change exits the joint configuration, which is what an empty ConfChangeV2 means. */
export function leavesJoint(change: ConfChangeV2): boolean {
  return change.transition === ConfChangeTransition.Auto && change.changes.length === 0;
}

/**
 * Whether the change enters a joint configuration. It does if it contains several changes or explicitly requests joint
 * consensus.
 */
export function entersJoint(change: ConfChangeV2): boolean {
  return change.transition !== ConfChangeTransition.Auto || change.changes.length > 1;
}

export function autoLeavesJoint(change: ConfChangeV2): boolean {
  return change.transition !== ConfChangeTransition.JointExplicit;
}

const TYPE_NAMES = [
  "ConfChangeAddNode",
  "ConfChangeRemoveNode",
  "ConfChangeUpdateNode",
  "ConfChangeAddLearnerNode",
];
const TRANSITION_NAMES = [
  "ConfChangeTransitionAuto",
  "ConfChangeTransitionJointImplicit",
  "ConfChangeTransitionJointExplicit",
];
export const TYPE_LETTERS = ["v", "r", "u", "l"];

export function describeConfChangeType(type: number): string {
  return TYPE_NAMES[type] ?? String(type);
}

export function describeTransition(transition: number): string {
  return TRANSITION_NAMES[transition] ?? String(transition);
}

/** Formats changes like "v1 l2 r3": make 1 a voter, 2 a learner, remove 3. "u" means update. */
export function confChangesToString(changes: readonly ConfChangeSingle[]): string {
  return changes.map((change) => `${TYPE_LETTERS[change.type] ?? "unknown"}${change.nodeId}`).join(" ");
}
