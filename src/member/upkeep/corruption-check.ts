// Compares the members' key spaces like etcd's corruption checks: before a member serves, periodically on the
// leader, and at the revisions of compactions. A member whose data differs gets a CORRUPT alarm. The rules
// are in src/core/cluster/hash-comparison.ts.
import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { goDuration } from "../../base/go/duration.ts";
import {
  compareCompactions,
  type Difference,
  followerDifferences,
  type HashGroup,
  isLeaderOutvoted,
  type MemberHash,
} from "../../core/cluster/hash-comparison.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { KeyValueHash } from "../../core/mvcc/key-value-hash.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Fields, Logger } from "../../ports/logger.ts";
import { every, type Job } from "../job.ts";
import type { Network } from "../network/network.ts";
import type { PeerHash } from "../network/transport.ts";
import { type MemberOptions, peerTimeoutMillis, requestTimeoutMillis } from "../options.ts";
import type { ReadWaiter } from "../requests/applied-waits.ts";
import { EtcdFault, etcdErrorOf } from "../requests/fault.ts";

export interface CheckedMember {
  readonly localId: MemberId;
  readonly options: Pick<
    MemberOptions,
    "electionMillis" | "corruptCheckMillis" | "compactHashCheckMillis" | "impliedCheckMillis"
  >;
  readonly membership: { members(): readonly ClusterMember[] };
  readonly engine: { readonly isLeader: boolean };
  readonly store: { readonly compactionHashes: readonly KeyValueHash[]; readonly liveBytes: number };
  readonly counters: { readonly disputedEntries: number };
  readonly network: Network;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stopped: boolean;
  read(waiter: ReadWaiter): void;
  /** Called when a check fails for a local reason, such as a disk error. */
  fatal(error: unknown): void;
}

/** What the check needs from the member. */
export interface CheckActions {
  hashByRevision(revision: number): Promise<PeerHash>;
  /** Raises the alarm through the log; `id` is 0 if the corrupt member is unknown. */
  raiseCorrupt(id: MemberId): void;
}

type Asked = MemberHash & { readonly peerUrls: readonly string[]; readonly error: EtcdError | undefined };

const NOBODY = 0n as MemberId;
/** Timeout of the request that checks whether another member runs Cairn. */
const KIND_TIMEOUT_MILLIS = 2000;
/** Another member may need this many times as long for a hash as this one. */
const PEER_SLOWNESS_MAX = 3;
/** The approximate speed of a hash that reads every value, as etcd's does. */
const FULL_HASH_BYTES_PER_MILLI = 500_000;
/** The shortest time between two checks that disputed entries cause. */
const DISPUTE_MILLIS = 300_000;

export class CorruptionCheck implements Job {
  readonly #member: CheckedMember;
  readonly #actions: CheckActions;
  readonly #timers: Timer[] = [];
  /** Revision of the newest compaction whose hashes were equal on all members. */
  #latestChecked = 0;
  #disputesChecked = 0;

  constructor(member: CheckedMember, actions: CheckActions) {
    this.#member = member;
    this.#actions = actions;
  }

  start(): void {
    const { options, logger, localId } = this.#member;
    const { corruptCheckMillis, compactHashCheckMillis, impliedCheckMillis } = options;
    if (corruptCheckMillis > 0) {
      logger.info("enabled corruption checking", {
        "local-member-id": hexId(localId),
        interval: goDuration(corruptCheckMillis),
      });
      this.#everyAsLeader(corruptCheckMillis, () => this.periodic());
    }
    if (compactHashCheckMillis > 0) this.#everyAsLeader(compactHashCheckMillis, () => this.compactions());
    const { corrupt = 0, compactHash = 0 } = impliedCheckMillis ?? {};
    if (corruptCheckMillis === 0 && corrupt > 0) this.#everyAmongCairn(corrupt, () => this.periodic());
    if (corrupt > 0) {
      const fatal = (error: unknown): void => this.#member.fatal(error);
      this.#timers.push(every(this.#member.clock, DISPUTE_MILLIS, () => this.afterDisputes(), fatal));
    }
    if (compactHashCheckMillis === 0 && compactHash > 0)
      this.#everyAmongCairn(compactHash, () => this.compactions());
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  /**
   * The default initial check, used if the operator has not enabled the check explicitly. It runs only while all other
   * members run Cairn. It fails only if this member's data differs from a quorum's, so that one corrupt member cannot
   * keep the others from starting.
   */
  async impliedInitial(): Promise<string | undefined> {
    const { membership, localId } = this.#member;
    const members = membership.members();
    if (members.every(({ id }) => id === localId) || !(await this.#allAreCairn())) return undefined;
    return this.initial(quorumOf(members.length));
  }

  /**
   * The check before a member serves clients. Returns an error message if its data differs from that of at least
   * `differentMax` members.
   */
  async initial(differentMax = 1): Promise<string | undefined> {
    const { localId, logger, options } = this.#member;
    const local = { "local-member-id": hexId(localId) };
    const timeout = goDuration(requestTimeoutMillis(options));
    logger.info("starting initial corruption check", { ...local, timeout });
    const [own, others] = await this.#hashEverywhere();
    let different = 0;
    for (const asked of others) if (this.#isDifferent(own, asked)) different++;
    if (different >= differentMax) return `${hexId(localId)} found data inconsistency with peers`;
    logger.info("initial corruption checking passed; no corruption", local);
    return undefined;
  }

  /**
   * A hash pauses the writes of an etcd member, so a mixed cluster is compared only if an entry may have split it. Any
   * member does that, because the leader may run etcd.
   */
  async afterDisputes(): Promise<void> {
    const { disputedEntries } = this.#member.counters;
    if (disputedEntries === this.#disputesChecked) return;
    this.#disputesChecked = disputedEntries;
    await this.periodic();
  }

  /** Compares the current key spaces of all members with this member's. */
  async periodic(): Promise<void> {
    const { logger, localId } = this.#member;
    try {
      const [before, followers] = await this.#hashEverywhere();
      await this.#readIndex();
      const after = await this.#actions.hashByRevision(0);
      const differing: MemberId[] = [];
      if (isOtherHash(before, after)) {
        logger.warn("found hash mismatch", mismatchFields(before, after));
        differing.push(localId);
      }
      const isOutvoted = isLeaderOutvoted(before, followers);
      if (isOutvoted) {
        logger.error(
          "this member's hash differs from that of a quorum of the others",
          mismatchFields(before, after),
        );
        differing.push(localId);
      }
      for (const difference of followerDifferences(before, after, followers)) {
        this.#logDifference(difference, before, after);
        differing.push(difference.id);
      }
      // One alarm is enough: it stops all writes, and the server log lists the other differing members.
      if (differing.length > 0) this.#actions.raiseCorrupt(differing[0]!);
      const checked = followers.filter(({ response }) => response !== undefined).length;
      logger.info("finished peer corruption check", { "number-of-peers-checked": checked });
    } catch (error) {
      if (!(error instanceof EtcdFault)) throw error;
      logger.warn("failed to check hash KV", { error: error.message });
    }
  }

  /**
   * Compares the hashes of past compactions on the leader, newest first, until it finds a compaction that all members
   * have hashed.
   */
  async compactions(): Promise<void> {
    const { logger, localId, options, store } = this.#member;
    const timeout = goDuration(requestTimeoutMillis(options));
    logger.info("starting compact hash check", { "local-member-id": hexId(localId), timeout });
    const unchecked = store.compactionHashes
      .filter(({ revision }) => revision > this.#latestChecked)
      .sort((a, b) => b.revision - a.revision);
    let compared = 0;
    for (const hash of unchecked) {
      compared++;
      const followers = await this.#ask(hash.revision);
      if (followers.length > 0 && this.#compare(hash, followers)) break;
    }
    logger.info("finished compaction hash check", { "number-of-hashes-checked": compared });
  }

  #everyAmongCairn(interval: number, check: () => Promise<void>): void {
    this.#everyAsLeader(interval, async () => {
      const { membership, localId } = this.#member;
      const isAlone = membership.members().every(({ id }) => id === localId);
      if (!isAlone && (await this.#allAreCairn())) await check();
    });
  }

  /** A member that does not respond or does not identify itself is assumed not to run Cairn. */
  async #allAreCairn(): Promise<boolean> {
    const { membership, localId, network } = this.#member;
    const others = membership.members().filter(({ id }) => id !== localId);
    const asked = others.map(({ peerUrls }) =>
      network.peers.versions(peerUrls, peerTimeoutMillis(this.#member.options, KIND_TIMEOUT_MILLIS)).then(
        ({ cairn }) => cairn !== undefined,
        () => false,
      ),
    );
    return (await Promise.all(asked)).every((isCairn) => isCairn);
  }

  #everyAsLeader(interval: number, check: () => Promise<void>): void {
    const { clock, engine } = this.#member;
    const act = (): void | Promise<void> => (engine.isLeader ? check() : undefined);
    this.#timers.push(every(clock, interval, act, (error) => this.#member.fatal(error)));
  }

  /** Returns this member's current hash, and the other members' hashes at the same revision. */
  async #hashEverywhere(): Promise<[PeerHash, Asked[]]> {
    const { clock, store } = this.#member;
    const began = clock.now();
    const own = await this.#actions.hashByRevision(0);
    // This member may have used stored checksums, which etcd and a member that was just upgraded do not have.
    const millis = Math.max(clock.now() - began, Math.floor(store.liveBytes / FULL_HASH_BYTES_PER_MILLI));
    return [own, await this.#ask(own.hashRevision, PEER_SLOWNESS_MAX * millis)];
  }

  /**
   * Queries the other members for their hashes at this revision. etcd applies no writes while it hashes, so if that takes
   * long, they are asked one at a time, and the others keep serving.
   */
  async #ask(revision: number, hashMillis = 0): Promise<Asked[]> {
    const { membership, localId, network, options, logger } = this.#member;
    const timeout = requestTimeoutMillis(options) + hashMillis;
    const others = membership.members().filter(({ id, peerUrls }) => id !== localId && peerUrls.length > 0);
    const asked: Promise<Asked>[] = [];
    for (const { id, peerUrls } of others) {
      if (hashMillis > options.electionMillis) await asked.at(-1);
      asked.push(
        network.peers.hashKv(peerUrls, revision, timeout).then(
          (response): Asked => ({ id, peerUrls, response, error: undefined }),
          (fault: unknown): Asked => {
            const error = etcdErrorOf(fault);
            logger.warn("failed hash kv request", {
              "local-member-id": hexId(localId),
              "requested-revision": revision,
              "remote-peer-endpoint": peerUrls[0],
              error: error.message,
            });
            return { id, peerUrls, response: undefined, error };
          },
        ),
      );
    }
    return await Promise.all(asked);
  }

  #readIndex(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#member.read({ ready: resolve, failed: (error) => reject(new EtcdFault(error)) });
    });
  }

  /** For the initial check: hashes are comparable only after the same compaction. */
  #isDifferent(own: PeerHash, { id, peerUrls, response, error }: Asked): boolean {
    const { localId, logger } = this.#member;
    const local: Fields = {
      "local-member-id": hexId(localId),
      "local-member-revision": own.hashRevision,
      "local-member-compact-revision": own.compactRevision,
      "local-member-hash": own.hash,
      "remote-peer-id": hexId(id),
      "remote-peer-endpoints": peerUrls,
    };
    if (response === undefined) {
      const text = error === undefined ? undefined : UNANSWERED.get(error);
      if (text !== undefined) logger.warn(text, { ...local, error: error!.message });
      return false;
    }
    if (response.hash === own.hash) return false;
    const isSameCompaction = response.compactRevision === own.compactRevision;
    const what = isSameCompaction ? "hash" : "compact revision";
    logger.warn(`found different ${what} values from remote peer`, {
      ...local,
      "remote-peer-revision": response.revision,
      "remote-peer-compact-revision": response.compactRevision,
      "remote-peer-hash": response.hash,
    });
    return isSameCompaction;
  }

  #logDifference(difference: Difference, before: PeerHash, after: PeerHash): void {
    const { logger } = this.#member;
    const follower = { "follower-peer-id": hexId(difference.id) };
    switch (difference.kind) {
      case "revision":
        logger.warn("revision from follower must be less than or equal to leader's", {
          "leader-revision": after.revision,
          "follower-revision": difference.revision,
          ...follower,
        });
        break;
      case "compact-revision":
        logger.warn("compact revision from follower must be less than or equal to leader's", {
          "leader-compact-revision": after.compactRevision,
          "follower-compact-revision": difference.compactRevision,
          ...follower,
        });
        break;
      case "hash":
        logger.warn("same compact revision then hashes must match", {
          "leader-compact-revision": after.compactRevision,
          "leader-hash": before.hash,
          "follower-compact-revision": difference.compactRevision,
          "follower-hash": difference.hash,
          ...follower,
        });
        break;
    }
  }

  /** Returns true when no older compaction needs to be compared. */
  #compare(own: KeyValueHash, followers: readonly Asked[]): boolean {
    const { logger, localId } = this.#member;
    for (const { id, response } of followers) {
      const reason = skipReason(own, response);
      if (reason === undefined) continue;
      logger.warn("Skipped peer's hash", {
        "number-of-peers": followers.length,
        "leader-id": hexId(localId),
        "peer-id": hexId(id),
        reason,
      });
    }
    const verdict = compareCompactions(localId, own, followers);
    switch (verdict.kind) {
      case "consistent":
        logger.info("successfully checked hash on whole cluster", {
          "number-of-peers-checked": verdict.checked,
          revision: own.revision,
          compactRevision: own.compactRevision,
        });
        this.#latestChecked = Math.max(this.#latestChecked, own.revision);
        return true;
      case "incomplete":
        logger.warn("skipped revision in compaction hash check; was not able to check all peers", {
          "number-of-peers-checked": verdict.checked,
          "number-of-peers": followers.length,
          revision: own.revision,
          compactRevision: own.compactRevision,
        });
        return false;
      case "different":
        this.#alarm(own, verdict.majority, verdict.groups);
        return true;
    }
  }

  #alarm(own: KeyValueHash, majority: boolean, groups: readonly HashGroup[]): void {
    const { logger, localId } = this.#member;
    const leader = {
      "leader-id": hexId(localId),
      "leader-revision": own.revision,
      "leader-compact-revision": own.compactRevision,
      "leader-hash": own.hash,
    };
    if (!majority) {
      logger.error(
        "Detected compaction hash mismatch but cannot identify the corrupted members, so intentionally set the memberID as 0",
        leader,
      );
      this.#actions.raiseCorrupt(NOBODY);
    }
    for (const { hash, ids } of groups) {
      if (majority) for (const id of ids) this.#actions.raiseCorrupt(id);
      logger.error("Detected compaction hash mismatch", {
        ...leader,
        "peer-hash": hash,
        "peer-ids": ids.map(hexId).join(","),
        "quorum-exist": majority,
      });
    }
  }
}

const UNANSWERED: ReadonlyMap<EtcdError, string> = new Map([
  [errors.futureRevision, "cannot fetch hash from slow remote peer"],
  [errors.compacted, "cannot fetch hash from remote peer; local member is behind"],
  [errors.clusterIdMismatch, "cluster ID mismatch"],
]);

/** While revision and compaction are the same, the leader's own hash must not change. */
function isOtherHash(before: PeerHash, after: PeerHash): boolean {
  if (before.hashRevision !== after.hashRevision || before.compactRevision !== after.compactRevision)
    return false;
  return before.hash !== after.hash;
}

function mismatchFields(before: PeerHash, after: PeerHash): Fields {
  return {
    "revision-1": before.hashRevision,
    "compact-revision-1": before.compactRevision,
    "hash-1": before.hash,
    "revision-2": after.hashRevision,
    "compact-revision-2": after.compactRevision,
    "hash-2": after.hash,
  };
}

function skipReason(own: KeyValueHash, response: MemberHash["response"]): string | undefined {
  if (response === undefined) return "no response";
  if (response.compactRevision === own.compactRevision) return undefined;
  return `the peer's CompactRevision ${response.compactRevision} doesn't match leader's CompactRevision ${own.compactRevision}`;
}
