// Handles membership changes requested by clients and by other members. Each change is checked as in etcd (a quorum of
// started and of connected members must remain) and then with a write probe, so that it never relies on a member that is
// down, stalled or silent. The response is sent once member-change.ts has applied the change.
import { assert } from "../../base/assert.ts";
import type { MemberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember, MemberChange } from "../../core/cluster/membership.ts";
import {
  quorumOf,
  type Readiness,
  readyToAdd,
  readyToPromote,
  readyToRemove,
} from "../../core/cluster/quorum.ts";
import type { Logger } from "../../ports/logger.ts";
import { countConnected } from "../network/connectivity.ts";
import {
  type Attempt,
  type ForwardingHost,
  forwardingDeadline,
  type LeaderCall,
  LeaderCalls,
} from "../network/leader-calls.ts";
import type { Network } from "../network/network.ts";
import type { Counters } from "../observe/counters.ts";
import type { MemberOptions } from "../options.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { EtcdFault, etcdErrorOf } from "../requests/fault.ts";
import type { ChangeWaiter } from "./member-change.ts";

export interface ReconfigurationHost extends ForwardingHost {
  readonly options: Pick<MemberOptions, "electionMillis" | "strictReconfigCheck">;
  readonly membership: {
    readonly clusterId: bigint;
    readonly voters: ClusterMember[];
    members(): ClusterMember[];
    member(id: MemberId): ClusterMember | undefined;
    validate(change: MemberChange): EtcdError | undefined;
    validateProposal(change: MemberChange): EtcdError | undefined;
  };
  readonly engine: {
    readonly leader: MemberId;
    /** On a leader, the last log index that each member has acknowledged. */
    progress(): ReadonlyMap<MemberId, { readonly match: number }>;
  };
  readonly network: Network;
  readonly counters: Pick<Counters, "learnersPromoted" | "promotionsFailed">;
  readonly logger: Logger;
  whenCaughtUp(waiter: ReadWaiter): void;
}

/** Exactly one of these methods is called, once. */
export interface MembersWaiter {
  /** The members after the change. */
  changed(members: readonly ClusterMember[]): void;
  failed(error: EtcdError): void;
}

/** A connection counts as healthy after this time (etcd's HealthInterval). */
const HEALTHY_MILLIS = 5000;

/** etcd's metrics label these errors with the messages of its membership package. */
const REASONS: ReadonlyMap<EtcdError, string> = new Map([
  [errors.memberNotFound, "membership: ID not found"],
  [errors.memberNotLearner, "membership: can only promote a learner member"],
]);

const CHANGE_TYPES = {
  add: "ConfChangeAddNode",
  learner: "ConfChangeAddLearnerNode",
  promote: "ConfChangeAddNode",
  update: "ConfChangeUpdateNode",
  remove: "ConfChangeRemoveNode",
} as const;

/** The membership calls of clients. */
export type MemberRequests = Pick<Reconfiguration, "add" | "remove" | "update" | "promote">;

/** An "impaired" member has stored the entry, but has not reported that it counts for the quorum. */
export type ProbeResult = "healthy" | "impaired" | "failed";

/** Tests whether a member stores the probe's entry in time. Never rejects. */
export type MemberTest = (member: ClusterMember) => Promise<ProbeResult>;

/** See health/write-probe.ts. */
export interface Probe {
  /** Resolves when a new entry is applied here, so the local membership is current. Rejects (EtcdFault) like any write. */
  write(): Promise<MemberTest>;
}

type Promotion = LeaderCall<readonly ClusterMember[]> & {
  readonly id: MemberId;
  readonly token: string | undefined;
};

/** The leader makes one membership change at a time, so more forwarded promotions would only wait there. */
const FORWARDED_PROMOTIONS_MAX = 4;

export class Reconfiguration {
  readonly #host: ReconfigurationHost;
  readonly #propose: (change: MemberChange, waiter: ChangeWaiter, isChecked: boolean) => void;
  readonly #rootToken: () => Promise<string | undefined>;
  readonly #probe: Probe;
  readonly #promotions: LeaderCalls<Promotion, readonly ClusterMember[]>;

  /** `rootToken` authenticates requests that this member forwards without a client's token. */
  constructor(
    host: ReconfigurationHost,
    propose: (change: MemberChange, waiter: ChangeWaiter, isChecked: boolean) => void,
    probe: Probe,
    rootToken: () => Promise<string | undefined> = async () => undefined,
  ) {
    this.#probe = probe;
    this.#host = host;
    this.#propose = propose;
    this.#promotions = new LeaderCalls<Promotion, readonly ClusterMember[]>(host, {
      requestsMax: FORWARDED_PROMOTIONS_MAX,
      callsPerRequest: 1,
      isIdempotent: false,
      send: async ([call], attempt) => [await this.#sendPromotion(call!, attempt)],
      isFinal: (error) =>
        error === errors.learnerNotReady ||
        error === errors.memberNotFound ||
        error === errors.memberNotLearner,
    });
    this.#rootToken = rootToken;
  }

  add(member: ClusterMember, waiter: MembersWaiter): void {
    const { options, membership } = this.#host;
    const change = { kind: "add", member } as const;
    const refused = this.#mayAdd(member);
    if (refused !== undefined) waiter.failed(refused);
    // A learner does not change the quorum. As in etcd, a single voter may always add a second one.
    else if (!options.strictReconfigCheck || member.isLearner || membership.voters.length === 1)
      this.#configure(change, waiter);
    else this.#configureIfSafe(change, waiter);
  }

  remove(id: MemberId, waiter: MembersWaiter): void {
    const refused = this.#mayRemove(id);
    if (refused !== undefined) waiter.failed(refused);
    else if (this.#host.options.strictReconfigCheck) this.#configureIfSafe({ kind: "remove", id }, waiter);
    else this.#configure({ kind: "remove", id }, waiter);
  }

  /** Needs no probe: the voters stay the same, and a member at a wrong URL still opens its own connections. */
  update(id: MemberId, peerUrls: readonly string[], waiter: MembersWaiter): void {
    const isLearner = this.#host.membership.member(id)?.isLearner === true;
    this.#configure({ kind: "update", id, peerUrls, isLearner }, waiter);
  }

  /** Only the leader knows a learner's progress, so other members forward the request, with the client's token. */
  promote(id: MemberId, waiter: MembersWaiter, cancellation?: Cancellation, token?: string): void {
    const { counters } = this.#host;
    this.promoteHere(id, {
      changed: (members) => {
        counters.learnersPromoted++;
        waiter.changed(members);
      },
      failed: (error) => {
        if (error === errors.notLeader) {
          this.#forwardPromotion(id, waiter, cancellation, token);
          return;
        }
        const reason = REASONS.get(error) ?? error.message;
        counters.promotionsFailed.set(reason, (counters.promotionsFailed.get(reason) ?? 0) + 1);
        waiter.failed(error);
      },
    });
  }

  /** Fails with `notLeader` on a member that is not the leader. */
  promoteHere(id: MemberId, waiter: MembersWaiter): void {
    this.#host.whenCaughtUp({
      ready: () => {
        const refused = this.#mayPromote(id);
        if (refused !== undefined) waiter.failed(refused);
        else this.#configureIfSafe({ kind: "promote", id }, waiter);
      },
      failed: (error) => waiter.failed(error),
    });
  }

  #forwardPromotion(id: MemberId, waiter: MembersWaiter, cancellation?: Cancellation, token?: string): void {
    this.#promotions.add({
      id,
      token,
      deadline: forwardingDeadline(this.#host),
      cancellation,
      done: (members) => waiter.changed(members),
      failed: (error) => waiter.failed(error),
    });
  }

  async #sendPromotion(
    { id, token }: Promotion,
    { leader, isLocal, timeoutMillis }: Attempt,
  ): Promise<readonly ClusterMember[]> {
    if (isLocal)
      return await new Promise((changed, reject) => {
        this.promoteHere(id, { changed, failed: (error) => reject(new EtcdFault(error)) });
      });
    const { clock, network } = this.#host;
    const deadline = clock.now() + timeoutMillis;
    // An etcd leader would promote a learner that is down.
    const { cairn } = await network.peers.versions(leader.peerUrls, timeoutMillis);
    if (cairn?.storedIndex === undefined) await this.#requireSafe({ kind: "promote", id });
    const millisLeft = deadline - clock.now();
    if (millisLeft <= 0) throw new EtcdFault(errors.timeout);
    return await network.peers.promote(leader.peerUrls, id, millisLeft, token ?? (await this.#rootToken()));
  }

  #configureIfSafe(change: MemberChange, waiter: MembersWaiter): void {
    this.#requireSafe(change).then(
      () => this.#configure(change, waiter, { isChecked: true }),
      (error: unknown) => waiter.failed(etcdErrorOf(error)),
    );
  }

  /** Rejects (EtcdFault) unless the members on which the change relies store a new entry. */
  async #requireSafe(change: MemberChange): Promise<void> {
    const { membership } = this.#host;
    const test = await this.#probe.write();
    const refused =
      membership.validate(change) ??
      (await (change.kind === "promote"
        ? this.#testLearner(change.id, test)
        : this.#testVoters(change, test)));
    if (refused !== undefined) throw new EtcdFault(refused);
  }

  /** A quorum has committed the probe, and a promotion raises the quorum by at most one, so only the learner matters. */
  async #testLearner(id: MemberId, test: MemberTest): Promise<EtcdError | undefined> {
    const result = await test(this.#host.membership.member(id)!);
    return result === "healthy" ? undefined : this.#learnerNotReady(id);
  }

  /** Resolves as soon as enough voters have passed, so that a silent one does not delay a change that can do without it. */
  async #testVoters(change: MemberChange, test: MemberTest): Promise<EtcdError | undefined> {
    const { membership, logger } = this.#host;
    if (change.kind === "remove" && membership.member(change.id)!.isLearner) return undefined;
    const results = new Map<MemberId, ProbeResult>();
    const pending = new Map(
      membership.voters.map((voter) => [voter.id, test(voter).then((result) => ({ id: voter.id, result }))]),
    );
    while (pending.size > 0) {
      const { id, result } = await Promise.race(pending.values());
      pending.delete(id);
      results.set(id, result);
      // Another change may have been applied meanwhile, so the voters are read again.
      if (!keepsQuorum(change, membership.voters, results)) continue;
      assert(
        hasMajorityAfter(change, membership.voters, results),
        "a majority of the new voters has stored the probe",
      );
      return undefined;
    }
    logger.warn(`rejecting member ${change.kind} request; the quorum would depend on unhealthy members`, {
      "unhealthy-member-ids": [...results.keys()].filter((id) => results.get(id) !== "healthy").map(hexId),
      advice:
        'run "cairn member list", and repair or remove those members first; if they are healthy, send the request to the leader',
    });
    return errors.unhealthy;
  }

  /** A checked change is dropped if another one is applied before it reaches the leader. */
  #configure(change: MemberChange, waiter: MembersWaiter, { isChecked = false } = {}): void {
    const { localId, logger, membership } = this.#host;
    const refused = membership.validateProposal(change);
    if (refused !== undefined) {
      waiter.failed(refused);
      return;
    }
    const { id, type } = describeChange(change);
    const logApplied = (): void =>
      logger.info("applied a configuration change through raft", {
        "local-member-id": hexId(localId),
        "raft-conf-change": type,
        "raft-conf-change-node-id": hexId(id),
      });
    const applied: ChangeWaiter = {
      changed: () => {
        logApplied();
        waiter.changed(this.#host.membership.members());
      },
      failed: (error) => waiter.failed(error),
    };
    this.#propose(change, applied, isChecked);
  }

  #mayAdd(member: ClusterMember): EtcdError | undefined {
    const { options, membership, localId } = this.#host;
    if (!options.strictReconfigCheck) return undefined;
    const { voters } = membership;
    const asked = { "requested-member-add": describeMember(member) };
    if (!member.isLearner) {
      const readiness = readyToAdd(voters);
      if (!readiness.ready) return this.#notStarted("add", readiness, asked);
    }
    // The new member counts as not connected.
    if (voters.length === 1 || this.#connected(voters) >= quorumOf(voters.length + 1)) return undefined;
    this.#host.logger.warn(
      "rejecting member add request; local member has not been connected to majority peers, reconfigure breaks active quorum",
      { "local-member-id": hexId(localId), ...asked, error: errors.unhealthy.message },
    );
    return errors.unhealthy;
  }

  #mayRemove(id: MemberId): EtcdError | undefined {
    const { options, membership, localId, network } = this.#host;
    // The last voter can never be removed, regardless of the options, because raft cannot work without voters.
    const last = membership.voters.length === 1 && membership.voters[0]!.id === id;
    if (!options.strictReconfigCheck && last) return errors.memberNotEnoughStarted;
    if (!options.strictReconfigCheck || membership.member(id)?.isLearner === true) return undefined;
    const { voters } = membership;
    const readiness = readyToRemove(voters, id);
    if (!readiness.ready)
      return this.#notStarted("remove", readiness, { "requested-member-remove-id": hexId(id) });
    // etcd takes a disconnected member for dead. The probe finds out whether the others can do without it.
    if (id !== localId && network.transport.activeSince(id) === undefined) return undefined;
    const active = this.#connected(voters);
    if (active - 1 >= 1 + Math.trunc((voters.length - 1) / 2)) return undefined;
    this.#host.logger.warn(
      "rejecting member remove request; local member has not been connected to all peers, reconfigure breaks active quorum",
      {
        "local-member-id": hexId(localId),
        "requested-member-remove": hexId(id),
        "active-peers": active,
        error: errors.unhealthy.message,
      },
    );
    return errors.unhealthy;
  }

  #mayPromote(id: MemberId): EtcdError | undefined {
    const { options, membership } = this.#host;
    const refused = this.#hasProgress(id);
    if (refused !== undefined || !options.strictReconfigCheck) return refused;
    const readiness = readyToPromote(membership.voters);
    return readiness.ready
      ? undefined
      : this.#notStarted("promote", readiness, { "requested-member-remove-id": hexId(id) });
  }

  /** A learner that has acknowledged nothing is refused without a probe. */
  #hasProgress(id: MemberId): EtcdError | undefined {
    const { engine, localId } = this.#host;
    const progress = engine.progress();
    if (!progress.has(localId)) return errors.notLeader;
    const learner = progress.get(id);
    if (learner === undefined) return errors.memberNotFound;
    return learner.match > 0 ? undefined : this.#learnerNotReady(id);
  }

  #learnerNotReady(id: MemberId): EtcdError {
    this.#host.logger.error("rejecting promote learner: learner is not ready", {
      "learner-member-id": hexId(id),
      advice:
        'repeat the promotion when it has caught up; "cairn member list" shows whether it is down or unhealthy',
    });
    return errors.learnerNotReady;
  }

  #connected(voters: readonly ClusterMember[]): number {
    const { clock, network, localId } = this.#host;
    return countConnected(network.transport, clock.now() - HEALTHY_MILLIS, localId, voters);
  }

  #notStarted(
    change: "add" | "remove" | "promote",
    { started, quorum }: Readiness,
    asked: { readonly [name: string]: string },
  ): EtcdError {
    const { logger, localId, membership } = this.#host;
    const error = errors.memberNotEnoughStarted;
    logger.warn(`rejecting member ${change}; started member will be less than quorum`, {
      "number-of-started-member": started,
      quorum,
      "cluster-id": hexId(membership.clusterId),
      "local-member-id": hexId(localId),
    });
    logger.warn(`rejecting member ${change} request; not enough healthy members`, {
      "local-member-id": hexId(localId),
      ...asked,
      error: error.message,
    });
    return error;
  }
}

/** Whether a quorum works after a voter is added or removed. A new voter does not run yet. */
function keepsQuorum(
  change: MemberChange,
  voters: readonly ClusterMember[],
  results: ReadonlyMap<MemberId, ProbeResult>,
): boolean {
  const count = (among: readonly ClusterMember[], result: ProbeResult): number =>
    among.filter(({ id }) => results.get(id) === result).length;
  if (change.kind !== "remove") return count(voters, "healthy") >= quorumOf(voters.length + 1);
  const remaining = voters.filter(({ id }) => id !== change.id);
  // The removal of a broken member may be the first step of a repair, so it only requires that commits go on.
  const isBroken = (results.get(change.id) ?? "healthy") !== "healthy";
  return (
    count(remaining, "healthy") + (isBroken ? count(remaining, "impaired") : 0) >= quorumOf(remaining.length)
  );
}

/** The least that any change needs. It counts in its own way, because a lost quorum may leave no way to undo the change. */
function hasMajorityAfter(
  change: MemberChange,
  voters: readonly ClusterMember[],
  results: ReadonlyMap<MemberId, ProbeResult>,
): boolean {
  let margin = change.kind === "add" ? -1 : 0;
  for (const { id } of voters)
    if (change.kind !== "remove" || id !== change.id)
      margin += (results.get(id) ?? "failed") === "failed" ? -1 : 1;
  return margin > 0;
}

function describeChange(change: MemberChange): { readonly id: MemberId; readonly type: string } {
  if (change.kind !== "add") return { id: change.id, type: CHANGE_TYPES[change.kind] };
  return { id: change.member.id, type: CHANGE_TYPES[change.member.isLearner ? "learner" : "add"] };
}

/** Matches Go's formatting of the struct. */
function describeMember({ id, peerUrls, isLearner, name, clientUrls }: ClusterMember): string {
  const raft = `RaftAttributes:{PeerURLs:[${peerUrls.join(" ")}] IsLearner:${isLearner}}`;
  return `{ID:${hexId(id)} ${raft} Attributes:{Name:${name} ClientURLs:[${clientUrls.join(" ")}]}}`;
}
