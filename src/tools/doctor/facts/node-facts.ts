// The machines of members that the doctor has looked at: usually one, in a lab all.
import { sh } from "../../../base/shell.ts";
import type { Candidate } from "../../host/copies/choice.ts";
import { NEW_ENTRIES_MAX } from "../../host/copies/emptied.ts";
import type { MemberView, NodeView, Observation } from "../model/observation.ts";

export function nodesOf(observation: Observation): readonly NodeView[] {
  return [...nodesHere(observation), ...(observation.elsewhere ?? [])];
}

/** Those of the machine from which the observation was made. */
export function nodesHere({ node, otherNodes = [] }: Observation): readonly NodeView[] {
  return node === undefined ? [] : [node, ...otherNodes];
}

/** The machine of the member with this name. */
export function nodeOf(observation: Observation, name: string): NodeView | undefined {
  return nodesOf(observation).find(({ memberName }) => memberName === name);
}

export function candidatesOf(node: NodeView | undefined): Candidate[] {
  return [...(node?.snapshots ?? []), ...(node?.spareCopies ?? [])];
}

/** True if the member's machine was looked at, and its data are gone. */
export function hasLostData(observation: Observation, name: string): boolean {
  return nodeOf(observation, name)?.hasData === false;
}

/** The usual --bump-revision. A restored cluster above this revision was restored correctly. */
export const BUMPED_REVISION = 1_000_000_000;

/** True if the member has recently begun with a snapshot, at that snapshot's revision. */
export function isNewlyRestored(member: MemberView | undefined): boolean {
  const { revision = 0, raftTerm = 0, raftIndex = 0 } = member?.status ?? {};
  return raftTerm <= 2 && revision > raftIndex && raftIndex < NEW_ENTRIES_MAX && revision < BUMPED_REVISION;
}

/** True if the kubelet stops this member because a probe asks the wrong address, and not for a fault of the member. */
export function isKilledByProbe({ container, log, isRunning }: NodeView): boolean {
  const { restarts = 0, misdirected = [] } = container ?? {};
  const exit = log?.endings?.[0]?.reason;
  const wasStopped = exit === undefined ? isRunning === true : ["stopped", "killed", "probe"].includes(exit);
  return restarts > 0 && wasStopped && misdirected.some(({ kind }) => kind !== "readiness");
}

export const POD_LOG = sh`crictl logs --tail 50 $(crictl ps -a --name '^etcd$' -q | head -1)`;
