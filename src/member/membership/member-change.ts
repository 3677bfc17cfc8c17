// Encodes membership changes as etcd does (raftpb.ConfChange with the member as JSON), proposes them, and
// applies committed ones to raft and to the membership.

import { type MemberId, memberId, type RequestId, requestId } from "../../base/brand.ts";
import { EMPTY, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import { FormatError } from "../../base/format-error.ts";
import { inapplicable } from "../../base/inapplicable.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember, MemberChange, Membership } from "../../core/cluster/membership.ts";
import { type ConfChange, ConfChangeType } from "../../core/raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../../core/raft/conf-change-codec.ts";
import type { Logger } from "../../ports/logger.ts";
import {
  decodeConfChangeContext,
  encodeMember,
  encodePromotion,
} from "../../storage/etcdfile/member-json.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { Waiter } from "../requests/proposals.ts";

const NOBODY = 0n as MemberId;

/** Exactly one of these methods is called, once. */
export interface ChangeWaiter {
  changed(): void;
  failed(error: EtcdError): void;
}

/** Proposes a membership change. The waiter is called when the change is applied. */
export function proposeMemberChange(
  replica: Pick<Replica, "clock" | "engine" | "options" | "proposals" | "proposer">,
  change: MemberChange,
  waiter: ChangeWaiter,
  isChecked = false,
): void {
  const { engine, proposals, clock, options } = replica;
  const id = replica.proposer.nextRequestId();
  const refused = engine.proposeMemberChange(
    memberChangeEntry(change, id),
    isChecked ? engine.appliedIndex : 0,
  );
  if (refused !== undefined) {
    waiter.failed(refused);
    return;
  }
  const pending: Waiter = {
    applied: ({ error }) => (error === undefined ? waiter.changed() : waiter.failed(error)),
    failed: (error) => waiter.failed(error),
  };
  const started = clock.now();
  const deadline = started + requestTimeoutMillis(options);
  proposals.add({ id, waiter: pending, type: "", bytes: 0, started, deadline });
}

/** Encodes the entry for a change that no client waits for. */
export function memberChangeEntry(change: MemberChange, id: RequestId = requestId(0n)): Uint8Array {
  return encodeConfChange(encodeMemberChange(change, id));
}

function encodeMemberChange(change: MemberChange, id: RequestId): ConfChange {
  switch (change.kind) {
    case "add": {
      const type = change.member.isLearner ? ConfChangeType.AddLearnerNode : ConfChangeType.AddNode;
      return {
        version: 1,
        id,
        type,
        nodeId: change.member.id,
        context: utf8ToBytes(encodeMember(change.member)),
      };
    }
    case "promote": {
      const context = utf8ToBytes(encodePromotion(change.id));
      return { version: 1, id, type: ConfChangeType.AddNode, nodeId: change.id, context };
    }
    case "update": {
      const { peerUrls, isLearner = false } = change;
      const context = utf8ToBytes(
        encodeMember({ id: change.id, peerUrls, isLearner, name: "", clientUrls: [] }),
      );
      return { version: 1, id, type: ConfChangeType.UpdateNode, nodeId: change.id, context };
    }
    case "remove":
      return { version: 1, id, type: ConfChangeType.RemoveNode, nodeId: change.id, context: EMPTY };
  }
}

/** The member that this entry adds or gives new peer URLs; undefined for other or undecodable changes. */
export function memberWithUrls(data: Uint8Array): ClusterMember | undefined {
  const change = decodeConfChange(data);
  if (change === undefined || change.type === ConfChangeType.RemoveNode) return undefined;
  try {
    const { member } = decodeConfChangeContext(utf8FromBytes(change.context));
    return member.peerUrls.length > 0 ? member : undefined;
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
}

/** A change that affects no member. It is passed to raft in place of a rejected change. */
const NO_CHANGE: ConfChange = {
  version: 1,
  id: 0n,
  type: ConfChangeType.AddNode,
  nodeId: NOBODY,
  context: EMPTY,
};

/** Decodes an entry. Throws an InapplicableError where etcd would panic regardless of the cluster's state. */
export function decodeChangeEntry({ type, data }: Pick<Entry, "type" | "data">): ConfChange {
  if (type !== EntryType.ConfChange)
    inapplicable("it changes several members at once, which etcd never does");
  const change = decodeConfChange(data);
  if (change === undefined) inapplicable("its data is not a membership change");
  return change;
}

/** `id` is the request id. */
export type AppliedChange = { readonly id: bigint; readonly error: EtcdError | undefined };

/** Applies committed membership entries by the rules of one engine. */
export interface ChangeApplier {
  /** May throw an InapplicableError, in which case nothing has changed. */
  apply(entry: Entry, changed: (change: MemberChange) => void): AppliedChange;
  /** Called when the operator has skipped a membership entry. */
  skipped?(): void;
}

type Configured = { applyConfChange(change: ConfChange): void };

export function raftChanges(
  replica: Pick<Replica, "membership" | "logger">,
  raft: Configured,
): ChangeApplier {
  return {
    apply: (entry, changed) => applyMemberChange(replica, raft, entry, changed),
    skipped: () => raft.applyConfChange(NO_CHANGE),
  };
}

/**
 * Applies a committed change. If validation fails, raft is given NO_CHANGE instead. Where etcd panics, this throws an
 * InapplicableError and changes nothing: on undecodable data, and on a change that raft rejects, such as the removal of
 * the last voter.
 */
function applyMemberChange(
  { membership, logger }: Pick<Replica, "membership" | "logger">,
  raft: Configured,
  entry: Entry,
  changed: (change: MemberChange) => void,
): AppliedChange {
  const change = decodeChangeEntry(entry);
  const meant = validChange(membership, change);
  if (isEtcdError(meant)) {
    logger.error("Validation on configuration change failed", {
      shouldApplyV3: true,
      error: REFUSALS.get(meant) ?? meant.message,
    });
    raft.applyConfChange({ ...change, nodeId: NOBODY });
    return { id: change.id, error: meant };
  }
  checkMemberId(change, meant);
  raft.applyConfChange(change);
  const before = membership.member(change.nodeId as MemberId);
  membership.apply(meant);
  logChange(logger, membership, meant, before);
  changed(meant);
  return { id: change.id, error: undefined };
}

/** Applies a change to the membership but not to raft, for code that only reads a log. */
export function replayMemberChange(membership: Membership, entry: Entry): void {
  const change = validChange(membership, decodeChangeEntry(entry));
  if (!isEtcdError(change)) membership.apply(change);
}

/** etcd's membership package has its own messages for these errors. */
const REFUSALS: ReadonlyMap<EtcdError, string> = new Map([
  [errors.memberNotFound, "membership: ID not found"],
  [errors.memberExist, "membership: ID exists"],
  [errors.peerUrlExist, "membership: peerURL exists"],
  [errors.memberNotLearner, "membership: can only promote a learner member"],
  [errors.tooManyLearners, "membership: too many learner members in cluster"],
]);

/** Uses etcd's log messages. */
function logChange(
  logger: Logger,
  { clusterId, localId }: Membership,
  change: MemberChange,
  before: ClusterMember | undefined,
): void {
  const fields = { "cluster-id": hexId(clusterId), "local-member-id": hexId(localId) };
  switch (change.kind) {
    case "add":
      logger.info("added member", {
        ...fields,
        "added-peer-id": hexId(change.member.id),
        "added-peer-peer-urls": change.member.peerUrls,
        "added-peer-is-learner": change.member.isLearner,
      });
      break;
    case "remove":
      logger.info("removed member", {
        ...fields,
        "removed-remote-peer-id": hexId(change.id),
        "removed-remote-peer-urls": before?.peerUrls ?? [],
        "removed-remote-peer-is-learner": before?.isLearner ?? false,
      });
      break;
    case "promote":
      logger.info("promote member", { ...fields, "promoted-member-id": hexId(change.id) });
      break;
    case "update":
      logger.info("updated member", {
        ...fields,
        "updated-remote-peer-id": hexId(change.id),
        "updated-remote-peer-urls": change.peerUrls,
        "updated-remote-peer-is-learner": false,
      });
      break;
  }
}

/** Returns the change, or why it is rejected. etcd checks some ids before it decodes the member. */
function validChange(membership: Membership, change: ConfChange): MemberChange | EtcdError {
  const id = memberId(change.nodeId);
  if (membership.isRemoved(id)) return errors.memberNotFound;
  if (change.type === ConfChangeType.UpdateNode) {
    const refused = membership.validate({ kind: "update", id, peerUrls: [] });
    if (refused !== undefined) return refused;
  }
  const meant = decodeMemberChange(change);
  return membership.validate(meant) ?? meant;
}

function decodeMemberChange(change: ConfChange): MemberChange {
  const { type, nodeId } = change;
  const id = memberId(nodeId);
  if (type === ConfChangeType.RemoveNode) return { kind: "remove", id };
  if (!(Object.values(ConfChangeType) as number[]).includes(type))
    inapplicable(`its membership change type, ${type}, is unknown`);
  const { member, isPromote } = contextOf(change);
  if (type === ConfChangeType.UpdateNode) return { kind: "update", id, peerUrls: member.peerUrls };
  if (isPromote) return { kind: "promote", id };
  return { kind: "add", member: { ...member, id, isLearner: type === ConfChangeType.AddLearnerNode } };
}

function checkMemberId(change: ConfChange, { kind }: MemberChange): void {
  if (kind === "remove") return;
  const { id } = contextOf(change).member;
  if (id !== change.nodeId)
    inapplicable(`it changes member ${hexId(change.nodeId)}, but describes member ${hexId(id)}`);
}

function contextOf({ context }: ConfChange): ReturnType<typeof decodeConfChangeContext> {
  try {
    return decodeConfChangeContext(utf8FromBytes(context));
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    return inapplicable(`its member cannot be decoded (${error.message})`);
  }
}
