// Handles membership changes requested by clients and by other members. Each change is checked as in etcd (a quorum of
// started and of connected members must remain) and proposed. The response is sent once member-change.ts has applied
// the change.
import type { MemberId, Millis } from "../../base/brand.ts";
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
import { callLeader, type ForwardingHost } from "../network/leader-calls.ts";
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
/** A learner can be promoted when its log has this share of the leader's entries. */
const READY_SHARE = 0.9;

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

/** See Health. */
type NotCounting = (voters: readonly ClusterMember[]) => Promise<readonly MemberId[]>;

export class Reconfiguration {
  readonly #host: ReconfigurationHost;
  readonly #propose: (change: MemberChange, waiter: ChangeWaiter) => void;
  readonly #rootToken: () => Promise<string | undefined>;
  readonly #notCounting: NotCounting | undefined;

  /** `rootToken` authenticates requests that this member forwards without a client's token. */
  constructor(
    host: ReconfigurationHost,
    propose: (change: MemberChange, waiter: ChangeWaiter) => void,
    rootToken: () => Promise<string | undefined> = async () => undefined,
    notCounting?: NotCounting,
  ) {
    this.#notCounting = notCounting;
    this.#host = host;
    this.#propose = propose;
    this.#rootToken = rootToken;
  }

  add(member: ClusterMember, waiter: MembersWaiter): void {
    const refused = this.#mayAdd(member);
    if (refused !== undefined) waiter.failed(refused);
    else this.#configure({ kind: "add", member }, waiter);
  }

  remove(id: MemberId, waiter: MembersWaiter): void {
    const refused = this.#mayRemove(id);
    if (refused !== undefined) waiter.failed(refused);
    else this.#removeIfSafe(id, waiter);
  }

  update(id: MemberId, peerUrls: readonly string[], waiter: MembersWaiter): void {
    const isLearner = this.#host.membership.member(id)?.isLearner === true;
    this.#configure({ kind: "update", id, peerUrls, isLearner }, waiter);
  }

  /** Only the leader knows a learner's progress, so other members forward the request, with the client's token. */
  promote(id: MemberId, waiter: MembersWaiter, abandoned: () => boolean, token?: string): void {
    const { counters } = this.#host;
    this.promoteHere(id, {
      changed: (members) => {
        counters.learnersPromoted++;
        waiter.changed(members);
      },
      failed: (error) => {
        if (error === errors.notLeader) {
          this.#forwardPromotion(id, waiter, abandoned, token);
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
        else this.#configure({ kind: "promote", id }, waiter);
      },
      failed: (error) => waiter.failed(error),
    });
  }

  #forwardPromotion(
    id: MemberId,
    waiter: MembersWaiter,
    abandoned: () => boolean,
    token: string | undefined,
  ): void {
    const { peers } = this.#host.network;
    callLeader(this.#host, {
      ask: async (peerUrls, timeoutMillis) =>
        peers.promote(peerUrls, id, timeoutMillis, token ?? (await this.#rootToken())),
      own: () =>
        new Promise<readonly ClusterMember[]>((resolve, reject) => {
          this.promoteHere(id, { changed: resolve, failed: (error) => reject(new EtcdFault(error)) });
        }),
      isFinal: (error) =>
        error === errors.learnerNotReady ||
        error === errors.memberNotFound ||
        error === errors.memberNotLearner,
      abandoned,
    }).then(
      (members) => waiter.changed(members),
      (error: unknown) => waiter.failed(etcdErrorOf(error)),
    );
  }

  /** A connected voter may be unable to store entries. The removal is refused if the new quorum would depend on one. */
  #removeIfSafe(removed: MemberId, waiter: MembersWaiter): void {
    const change = { kind: "remove", id: removed } as const;
    const { options, membership, network, localId, logger } = this.#host;
    const { voters } = membership;
    const connected = voters.filter(
      ({ id }) => id === localId || network.transport.activeSince(id) !== undefined,
    );
    if (
      !options.strictReconfigCheck ||
      !connected.some(({ id }) => id === removed) ||
      this.#notCounting === undefined
    ) {
      this.#configure(change, waiter);
      return;
    }
    void this.#notCounting(connected).then((unfit) => {
      const isSafe = unfit.includes(removed) || connected.length - unfit.length > quorumOf(voters.length - 1);
      if (isSafe) return this.#configure(change, waiter);
      logger.warn("rejecting member remove request; the quorum would depend on unhealthy members", {
        "unhealthy-member-ids": unfit.map(hexId),
        advice: 'run "cairn member list", and repair or remove those members first',
      });
      waiter.failed(errors.unhealthy);
    });
  }

  #configure(change: MemberChange, waiter: MembersWaiter): void {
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
    this.#propose(change, {
      changed: () => {
        logApplied();
        waiter.changed(this.#host.membership.members());
      },
      failed: (error) => waiter.failed(error),
    });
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
    // A disconnected member is not part of the active quorum, so its removal cannot break the quorum.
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
    const refused = this.#isLearnerReady(id);
    if (refused !== undefined || !options.strictReconfigCheck) return refused;
    const readiness = readyToPromote(membership.voters);
    return readiness.ready
      ? undefined
      : this.#notStarted("promote", readiness, { "requested-member-remove-id": hexId(id) });
  }

  /** Whether the member is a learner is checked when the change is applied. */
  #isLearnerReady(id: MemberId): EtcdError | undefined {
    const { engine, localId, logger } = this.#host;
    const progress = engine.progress();
    const own = progress.get(localId);
    if (own === undefined) return errors.notLeader;
    const learner = progress.get(id);
    if (learner === undefined) return errors.memberNotFound;
    const share = learner.match / own.match;
    if (share >= READY_SHARE) return undefined;
    logger.error("rejecting promote learner: learner is not ready", {
      "learner-ready-percent": share,
      "ready-percent-threshold": READY_SHARE,
    });
    return errors.learnerNotReady;
  }

  #connected(voters: readonly ClusterMember[]): number {
    const { clock, network, localId } = this.#host;
    return countConnected(network.transport, (clock.now() - HEALTHY_MILLIS) as Millis, localId, voters);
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

function describeChange(change: MemberChange): { readonly id: MemberId; readonly type: string } {
  if (change.kind !== "add") return { id: change.id, type: CHANGE_TYPES[change.kind] };
  return { id: change.member.id, type: CHANGE_TYPES[change.member.isLearner ? "learner" : "add"] };
}

/** Matches Go's formatting of the struct. */
function describeMember({ id, peerUrls, isLearner, name, clientUrls }: ClusterMember): string {
  const raft = `RaftAttributes:{PeerURLs:[${peerUrls.join(" ")}] IsLearner:${isLearner}}`;
  return `{ID:${hexId(id)} ${raft} Attributes:{Name:${name} ClientURLs:[${clientUrls.join(" ")}]}}`;
}
