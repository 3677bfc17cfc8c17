// The membership of a cluster on a journal. There is no quorum: a replica registers itself through the log, replaces
// any replica with the same name or address, and is dropped after a long absence.
import { type MemberId, memberId, requestId } from "../../base/brand.ts";
import { Code, errors, etcdError } from "../../base/errors.ts";
import { inapplicable } from "../../base/inapplicable.ts";
import { AlarmType } from "../../core/cluster/alarms.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember, MemberChange } from "../../core/cluster/membership.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { decodeConfChange } from "../../core/raft/conf-change-codec.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import { advice, CannotContinueError } from "../membership/advice.ts";
import {
  type AppliedChange,
  type ChangeApplier,
  decodeChangeEntry,
  memberChangeEntry,
  memberWithUrls,
  proposeMemberChange,
} from "../membership/member-change.ts";
import type { MemberRequests } from "../membership/reconfiguration.ts";
import type { Replica } from "../replica.ts";
import type { Proposal, Row } from "./row.ts";

const ABSENT_MILLIS_MAX = 600_000;
const DEFAULT_URL = /^https?:\/\/(?:localhost:\d{1,5}|127\.0\.0\.1:2380)$/;

const REGISTERS_ITSELF = etcdError(
  Code.FailedPrecondition,
  "etcdserver: replicas of a journal register themselves; start the replica with --journal-url and its own addresses",
);
const STILL_RUNS = etcdError(
  Code.FailedPrecondition,
  "etcdserver: this replica is running and would register again; stop it first",
);

export class Registry implements ChangeApplier {
  /**
   * True once an entry of this process is applied, which proves that the local state includes everything committed
   * before the process started.
   */
  hasRegistered = false;
  readonly #replica: Replica;
  readonly #mark: bigint;
  readonly #absentSince = new Map<MemberId, number>();
  /** Index of each member's last registration that this process has applied. */
  readonly #registeredAt = new Map<MemberId, number>();
  /** The peer URLs that are registered only in rows which this replica has read, but must not apply yet. */
  #expected = new Map<MemberId, readonly string[]>();

  constructor(replica: Replica, mark: bigint) {
    this.#replica = replica;
    this.#mark = mark;
  }

  get others(): readonly ClusterMember[] {
    const { membership, localId } = this.#replica;
    return membership.members().filter(({ id }) => id !== localId);
  }

  /** The other replicas that the database lists, also in its last rows. Each may have rows that the database has lost. */
  get listed(): readonly MemberId[] {
    return [...new Set([...this.others.map(({ id }) => id), ...this.#expected.keys()])];
  }

  /**
   * Takes the rows that the database has after the applied ones, and connects to the replicas that register in them. A
   * failover may still remove those rows, so each call undoes the previous one.
   */
  expect(tail: readonly Row[]): void {
    if (tail.length === 0 && this.#expected.size === 0) return;
    const { membership, localId, options, network } = this.#replica;
    const { transport } = network;
    const before = this.#expected;
    this.#expected = new Map();
    for (const { type, data } of tail.flatMap(({ entries }) => entries)) {
      const member = type === EntryType.ConfChange ? memberWithUrls(data) : undefined;
      if (member === undefined || member.id === localId || sharesUrl(member, options)) continue;
      if (`${member.peerUrls}` !== `${membership.member(member.id)?.peerUrls}`)
        this.#expected.set(member.id, member.peerUrls);
    }
    for (const id of before.keys()) {
      if (this.#expected.has(id)) continue;
      const applied = membership.member(id);
      if (applied === undefined || sharesUrl(applied, options)) transport.removePeer(id);
      else transport.updatePeer(id, applied.peerUrls);
    }
    for (const [id, peerUrls] of this.#expected) {
      if (`${peerUrls}` === `${before.get(id)}`) continue;
      // The transport may or may not know that replica already.
      transport.addPeer(id, peerUrls);
      transport.updatePeer(id, peerUrls);
    }
  }

  /** True if that replica advertises this replica's peer URL, as sidecars in different pods do. */
  hasOwnUrl(id: MemberId): boolean {
    const member = this.#replica.membership.member(id);
    return member !== undefined && sharesUrl(member, this.#replica.options);
  }

  /** True if that replica advertises only default URLs, which cannot be reached from another pod. */
  hasDefaultUrl(id: MemberId): boolean {
    return this.#replica.membership.member(id)?.peerUrls.every((url) => DEFAULT_URL.test(url)) === true;
  }

  /** This process's registration; undefined if none is needed. */
  registration(): Proposal | undefined {
    const { membership, localId, options } = this.#replica;
    if (this.hasRegistered && membership.local !== undefined) return undefined;
    const { name, peerUrls, clientUrls } = options;
    const member = { id: localId, name, peerUrls, clientUrls, isLearner: false };
    return {
      type: EntryType.ConfChange,
      data: memberChangeEntry({ kind: "add", member }, requestId(this.#mark)),
    };
  }

  /**
   * True if `id` has registered after entry `index`. Used to ignore a delayed registration of a dead process, which
   * would otherwise stop the process that replaced it.
   */
  hasRegisteredAfter(id: MemberId, index: number): boolean {
    return (this.#registeredAt.get(id) ?? 0) > index;
  }

  /** Call regularly. Returns the removals that a leader should propose. */
  removalsDue(): Proposal[] {
    const { clock, network } = this.#replica;
    const due: Proposal[] = [];
    for (const { id } of this.others) {
      const since = this.#absentSince.get(id);
      if (network.transport.activeSince(id) !== undefined) this.#absentSince.delete(id);
      else if (since === undefined) this.#absentSince.set(id, clock.now());
      else if (clock.now() - since >= ABSENT_MILLIS_MAX) {
        this.#absentSince.delete(id);
        due.push({ type: EntryType.ConfChange, data: memberChangeEntry({ kind: "remove", id }) });
      }
    }
    return due;
  }

  /**
   * Called after a snapshot has replaced the membership. The snapshot may include the registration of a process that
   * replaces this one.
   */
  restored(): void {
    const { membership, options } = this.#replica;
    const { local } = membership;
    if (local !== undefined && !sharesUrl(local, options)) this.#replacedBy(local);
  }

  apply(entry: Entry, changed: (change: MemberChange) => void): AppliedChange {
    const { membership, localId, options, logger } = this.#replica;
    const { id, type, nodeId } = decodeChangeEntry(entry);
    if (type === ConfChangeType.RemoveNode) {
      const known = membership.member(memberId(nodeId));
      if (known !== undefined) this.#drop(known, changed);
      return { id, error: known === undefined ? errors.memberNotFound : undefined };
    }
    const member = memberWithUrls(entry.data) ?? inapplicable("it does not register a replica");
    for (const other of membership.members())
      if (other.id !== member.id && sharesAddress(other, member)) this.#drop(other, changed);
    membership.apply({ kind: "add", member });
    changed({ kind: "add", member });
    this.#registeredAt.set(member.id, entry.index);
    this.#absentSince.delete(member.id);
    logger.info("registered replica", fieldsOf(member));
    if (id === this.#mark) this.hasRegistered = true;
    else if (member.id === localId || sharesAddress(member, options)) this.#replacedBy(member);
    return { id, error: undefined };
  }

  #drop(member: ClusterMember, changed: (change: MemberChange) => void): void {
    const { membership, localId, logger, applyContext } = this.#replica;
    const { id } = member;
    membership.forget(id);
    // Clear the NOSPACE alarm of the dropped replica here, because no other replica would ever clear it.
    applyContext.alarms.deactivate(id, AlarmType.NoSpace);
    this.#absentSince.delete(id);
    this.#registeredAt.delete(id);
    logger.info("dropped replica", fieldsOf(member));
    if (id !== localId) changed({ kind: "remove", id });
  }

  #replacedBy({ name, peerUrls }: ClusterMember): void {
    if (!this.hasRegistered) return;
    const why = `replica ${name} at ${peerUrls.join(",")} has registered with this replica's name or peer URL`;
    const step = "if both should run, give each its own --name and --initial-advertise-peer-urls";
    this.#replica.fatal(
      new CannotContinueError("a newer process has replaced this replica", advice(why, [step])),
    );
  }
}

/** True if `Registry.apply` accepts the entry. Any other membership entry in the journal would stop every replica. */
export function isRegistryChange({ type, data }: Proposal): boolean {
  if (type !== EntryType.ConfChange) return false;
  return decodeConfChange(data)?.type === ConfChangeType.RemoveNode || memberWithUrls(data) !== undefined;
}

/** Of etcd's membership calls, only the removal of an absent replica is supported. */
export function replicaRequests(replica: Replica): MemberRequests {
  return {
    add: (_member, waiter) => waiter.failed(REGISTERS_ITSELF),
    update: (id, _peerUrls, waiter) =>
      waiter.failed(replica.membership.member(id) === undefined ? errors.memberNotFound : REGISTERS_ITSELF),
    promote: (id, waiter) =>
      waiter.failed(
        replica.membership.member(id) === undefined ? errors.memberNotFound : errors.memberNotLearner,
      ),
    remove(id, waiter) {
      if (id === replica.localId || replica.network.transport.activeSince(id) !== undefined)
        waiter.failed(STILL_RUNS);
      else
        proposeMemberChange(
          replica,
          { kind: "remove", id },
          {
            changed: () => waiter.changed(replica.membership.members()),
            failed: (error) => waiter.failed(error),
          },
        );
    },
  };
}

type HasUrls = Pick<ClusterMember, "peerUrls">;

export function sharesUrl(member: HasUrls, { peerUrls }: HasUrls): boolean {
  return member.peerUrls.some((url) => peerUrls.includes(url));
}

/** Like `sharesUrl`, but a default URL does not count: it means another address in each pod. */
function sharesAddress(member: HasUrls, { peerUrls }: HasUrls): boolean {
  return sharesUrl(member, { peerUrls: peerUrls.filter((url) => !DEFAULT_URL.test(url)) });
}

function fieldsOf({ id, name, peerUrls }: ClusterMember) {
  return { "replica-id": hexId(id), name, "peer-urls": peerUrls };
}
