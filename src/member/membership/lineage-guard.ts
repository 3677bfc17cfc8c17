// Blocks raft messages from members with a different history, and stops this member if those members are the majority
// or a restore has replaced its cluster. The guard never changes data: only the operator knows which history to keep.
import type { MemberId } from "../../base/brand.ts";
import { errorText } from "../../base/error-text.ts";
import { hexId } from "../../core/cluster/ids.ts";
import {
  contradiction,
  formatLineage,
  isRestored,
  type Lineage,
  merged,
  parseLineage,
} from "../../core/cluster/lineage.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { Digest } from "../../ports/digest.ts";
import type { LineageCheck } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { advice, CannotContinueError, otherHistorySteps, rejoiningOf } from "./advice.ts";
import type { LineageFile } from "./lineage-file.ts";
import { findRestore } from "./restored-cluster.ts";

/** A rejected member redials several times per second. After this long without an attempt, it counts as stopped. */
const REFUSAL_MILLIS = 2000;
const QUESTION_TIMEOUT_MILLIS = 5000;
/** Machines that boot together start their members within this time of each other. */
const STARTING_MILLIS = 300_000;
/** The least time between two searches for a restore, while the member counts as starting and afterwards. */
const SEARCH_MILLIS = { starting: 1000, later: 60_000 };

type Guarded = Pick<Replica, "membership" | "options" | "logger" | "clock" | "network" | "stopped" | "fatal">;

export class LineageGuard implements LineageCheck {
  readonly #replica: Guarded;
  readonly #file: LineageFile;
  /** When each member of the configuration was last rejected. */
  readonly #refused = new Map<MemberId, number>();
  readonly #questioned = new Set<MemberId>();
  readonly #digest: Digest;
  readonly #startedAt: number;
  #nextSearchAt = Number.NEGATIVE_INFINITY;
  #lineage: Lineage;
  /** The chain of pending writes. It is bounded, because a lineage only grows and has a size limit. */
  #saved: Promise<void> = Promise.resolve();

  constructor(replica: Guarded, file: LineageFile, lineage: Lineage, digest: Digest) {
    this.#digest = digest;
    this.#startedAt = replica.clock.now();
    this.#replica = replica;
    this.#file = file;
    this.#lineage = lineage;
  }

  get text(): string {
    return formatLineage(this.#lineage);
  }

  /** Resolves when no write is in progress. */
  get saved(): Promise<void> {
    return this.#saved;
  }

  admits(id: MemberId, text: string): boolean {
    const other = parseLineage(text);
    const why = other === undefined ? undefined : contradiction(this.#lineage, other);
    if (this.#replica.stopped) return why === undefined;
    if (why !== undefined) {
      this.#refuse(id, why);
      return false;
    }
    if (other === undefined && this.#mayBeForgotten(id)) {
      void this.#question(id);
      return false;
    }
    this.#refused.delete(id);
    this.#learn(merged(this.#lineage, other));
    return true;
  }

  metOtherCluster(): void {
    if (this.#replica.clock.now() >= this.#nextSearchAt) void this.#searchRestore();
  }

  /**
   * A member that has run for long only logs the restore. Its cluster has the newest writes, and must not be taken down
   * by a node that boots with an abandoned restore.
   */
  async #searchRestore(): Promise<void> {
    const { membership, network, clock, logger } = this.#replica;
    const isStarting = clock.now() - this.#startedAt < STARTING_MILLIS;
    this.#nextSearchAt = Number.POSITIVE_INFINITY;
    const replaced = await findRestore(
      membership,
      { peers: network.peers, digest: this.#digest },
      QUESTION_TIMEOUT_MILLIS,
    );
    this.#nextSearchAt = clock.now() + (isStarting ? SEARCH_MILLIS.starting : SEARCH_MILLIS.later);
    if (replaced === undefined || this.#replica.stopped) return;
    if (isStarting) this.#replica.fatal(replaced);
    else logger.error(replaced.message, replaced.fields);
  }

  /** A restore keeps the names of the initial members and clears their client URLs. Later members have no name. */
  #mayBeForgotten(id: MemberId): boolean {
    if (!isRestored(this.#lineage) || this.#lineage.mixed) return false;
    const member = this.#replica.membership.member(id);
    return member === undefined || (member.name !== "" && member.clientUrls.length === 0);
  }

  /**
   * Checks the history of an etcd peer, which sends no lineage. If the peer lists both itself and this member as
   * started, although the two have not connected since the restore, the peer has the pre-restore history. Otherwise the
   * peer's next connection is admitted.
   */
  async #question(id: MemberId): Promise<void> {
    const { membership, network } = this.#replica;
    const peer = membership.member(id);
    // An unknown member is admitted when the log adds it, or a peer reports that the cluster includes etcd members.
    if (peer === undefined || this.#questioned.has(id)) return;
    this.#questioned.add(id);
    const view = await network.peers.members(peer.peerUrls, QUESTION_TIMEOUT_MILLIS).catch(() => undefined);
    this.#questioned.delete(id);
    if (view === undefined || this.#replica.stopped || !this.#mayBeForgotten(id)) return;
    const unstarted = view.members
      .filter(({ clientUrls }) => clientUrls.length === 0)
      .map((member) => member.id);
    if (!unstarted.includes(id) && !unstarted.includes(membership.localId))
      this.#refuse(
        id,
        "this member was restored from a snapshot, but the peer runs etcd with the data from before the restore",
      );
    else this.#learn(merged(this.#lineage, undefined));
  }

  #learn(lineage: Lineage): void {
    if (formatLineage(lineage) === this.text) return;
    this.#lineage = lineage;
    void this.save();
  }

  /** Writes the lineage to its file. A failure is only logged. */
  save(): Promise<void> {
    const lineage = this.#lineage;
    this.#saved = this.#saved
      .then(() => (lineage === this.#lineage ? this.#file.write(lineage) : undefined))
      // A failed write (full disk) need not stop the member, because the peers send the lineage again after the next
      // start.
      .catch((error: unknown) =>
        this.#replica.logger.warn("failed to save the lineage", { error: errorText(error) }),
      );
    return this.#saved;
  }

  #refuse(id: MemberId, why: string): void {
    const { membership, logger, clock } = this.#replica;
    if (membership.member(id) === undefined) return;
    const now = clock.now();
    for (const [each, at] of this.#refused) if (now - at > REFUSAL_MILLIS) this.#refused.delete(each);
    const fields = {
      "remote-peer-id": hexId(id),
      ...advice(why, otherHistorySteps(rejoiningOf(this.#replica))),
    };
    if (!this.#refused.has(id)) logger.error("rejected a member with a different history", fields);
    this.#refused.set(id, now);
    const voters = membership.members().filter(({ isLearner }) => !isLearner);
    if (voters.filter((voter) => this.#refused.has(voter.id)).length < quorumOf(voters.length)) return;
    this.#replica.fatal(
      new CannotContinueError("this member's history differs from that of most members", fields),
    );
  }
}
