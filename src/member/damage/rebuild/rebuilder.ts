// The part of a rebuild that a running Raft member does: it records the members in the vote file, gives up its log on
// request, and ends the rebuild once it has caught up. The voting rule is never lifted before the new log is durable.

import type { MemberId } from "../../../base/brand.ts";
import { sh } from "../../../base/shell.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { coversLostLog, UNKNOWN_INDEX } from "../../../core/raft/lost-log.ts";
import type { Timer } from "../../../ports/clock.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { Metronome } from "../../../ports/metronome.ts";
import type { Engine } from "../../consensus/engine.ts";
import { transferBeforeStop } from "../../consensus/leadership.ts";
import type { Job } from "../../job.ts";
import { advice, CannotContinueError, ReopenError } from "../../membership/advice.ts";
import type { Replica } from "../../replica.ts";
import { LIST_ALARMS, RequestField } from "../../requests/request.ts";
import type { RepairHistory } from "../repair/repair-history.ts";
import { type LogInventory, logEndOf } from "./log-inventory.ts";
import { Reassembler } from "./reassembler.ts";
import { cleanUpRebuild, keepLostWrites, planMove, setAsidePath } from "./set-aside.ts";
import { hasOtherVoters, type LostLog } from "./vote-file.ts";
import type { VoteKeeper } from "./vote-keeper.ts";

type RebuiltMember = {
  readonly replica: Replica;
  readonly health: { readonly succession: { best(): MemberId | undefined } };
  restored(): void;
  stop(): void;
};

export type RebuilderParts = {
  readonly engine: Engine;
  readonly votes: VoteKeeper;
  readonly history: RepairHistory;
  readonly disk: Disk;
  readonly holder: LogInventory;
};

export class Rebuilder implements Job {
  readonly #member: RebuiltMember;
  readonly #replica: Replica;
  readonly #parts: RebuilderParts;
  #timer: Timer | undefined;
  #probe: "none" | "proposed" | "applied" = "none";
  #isFinishing = false;
  #finishing: Promise<void> | undefined;
  #isGivingUp = false;
  #isTailLost = false;
  readonly #reassembler: Reassembler;

  constructor(member: RebuiltMember, parts: RebuilderParts) {
    this.#member = member;
    this.#replica = member.replica;
    this.#parts = parts;
    this.#reassembler = new Reassembler(member, parts);
  }

  start(metronome: Metronome): void {
    const { options } = this.#replica;
    this.#timer = metronome.every(options.heartbeatMillis, () => this.#poll(), this.#fail);
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.#reassembler.settled();
    await this.#finishing;
    await this.#parts.votes.settled();
  }

  /** Stops the member with a ReopenError. When it is opened again, it takes a whole copy from the leader. */
  takeCopy(why: string, isSound = false): void {
    if (this.#isGivingUp || this.#replica.stopped) return;
    this.#isGivingUp = true;
    this.#replica.clock.endOfTurn(() => void this.#giveUp(why, isSound).catch(this.#fail));
  }

  /** Takes a copy, because the cluster's data fits into memory again, whereas the log that leads to it does not. */
  takeSmallerCopy(): void {
    if (!this.#replica.conditions.has("rebuilding"))
      this.takeCopy("the data of the other members fits into this member's memory again", true);
  }

  /** Records and connects to members that are newer than the applied entries. */
  remember(members: readonly ClusterMember[]): void {
    const { votes, engine } = this.#parts;
    if (this.#isGivingUp || describe(members) === describe(votes.record.members)) return;
    const membersIndex = Math.max(engine.committedIndex, engine.appliedIndex + 1);
    votes.update({ members, membersIndex }).catch(this.#fail);
    this.#replica.membership.remembered = members;
    this.#member.restored();
  }

  /** Takes a copy, because the log is shorter than what this member has acknowledged in the current term. */
  tailLost(): void {
    this.#isTailLost = true;
    this.takeCopy("the incomplete write at the end of the log had been acknowledged");
  }

  readonly #fail = (error: unknown): void => this.#replica.fatal(error);

  async #giveUp(why: string, isSound: boolean): Promise<void> {
    const replica = this.#replica;
    const { votes, history, disk } = this.#parts;
    if (replica.stopped) return;
    if (!replica.conditions.has("rebuilding")) this.#recordMembers();
    if (!hasOtherVoters(votes.record)) {
      throw new CannotContinueError(
        "the only voter cannot replace its damaged data with a copy",
        advice(why, ['run "cairn doctor" on each member to find the best copy']),
      );
    }
    await transferBeforeStop(replica, () => this.#member.health.succession.best());
    if (replica.stopped) return;
    this.#member.stop();
    const mark = async (): Promise<Error> => {
      const refusal = isSound ? undefined : history.refusal("copy");
      if (refusal !== undefined) return refusal;
      const end = this.#isTailLost
        ? { term: replica.engine.term, index: UNKNOWN_INDEX }
        : logEndOf(this.#replica);
      const lost = await planMove(disk, replica.options, end, votes.record.lost);
      await votes.update({ lost: isSound ? { ...lost, isSound } : lost });
      if (!isSound) await history.add("copy");
      return new ReopenError(
        isSound ? "this member replaces its data" : "this member's local data is damaged",
        advice(why, ["restart the member: it rebuilds from the leader"]),
      );
    };
    this.#finishing = Promise.resolve(this.#finishing).then(mark).then(this.#fail, this.#fail);
  }

  #poll(): void {
    const { lost } = this.#parts.votes.record;
    if (lost === undefined) this.#recordMembers();
    else if (this.#hasCaughtUp(lost)) this.#finish(lost);
    else if (this.#replica.engine.leader !== 0n) this.#propose();
    this.#reassembler.poll();
  }

  #recordMembers(): void {
    const { votes, engine } = this.#parts;
    const known = votes.record;
    // A restart replays older memberships.
    if (engine.appliedIndex < known.membersIndex) return;
    const { membership } = this.#replica;
    if (membership.remembered.length > 0) {
      membership.remembered = [];
      this.#member.restored();
    }
    const members = membership.members();
    if (members.length === known.members.length && members.every((each, at) => each === known.members[at]))
      return;
    votes.update({ members, membersIndex: engine.appliedIndex }).catch(this.#fail);
  }

  #hasCaughtUp(lost: LostLog): boolean {
    if (this.#probe === "applied") return true;
    const { appliedIndex, committedIndex } = this.#parts.engine;
    // The voting rule needs only the log, and a member that is out of memory serves no clients anyway.
    const isApplied =
      appliedIndex >= committedIndex || this.#replica.engine.raft?.applyState === "awaitingMemory";
    return appliedIndex > 0 && isApplied && coversLostLog(logEndOf(this.#replica), lost);
  }

  /**
   * The leader appends this process's proposal after every entry that it may have counted this member for. Applying it
   * therefore ends a rebuild whose lost log has an unknown length, without a new term.
   */
  #propose(): void {
    if (this.#probe !== "none" || this.#parts.engine.appliedIndex === 0) return;
    this.#probe = "proposed";
    const waiter = {
      ready: () => this.#replica.proposer.propose(RequestField.Alarm, LIST_ALARMS, waiter),
      applied: () => {
        this.#probe = "applied";
      },
      failed: () => {
        this.#probe = "none";
      },
    };
    // Catch up first: if the clock was set back, an old entry may have the same request id.
    this.#replica.read(waiter);
  }

  #finish({ slot, isSound }: LostLog): void {
    if (this.#isFinishing) return;
    this.#isFinishing = true;
    const replica = this.#replica;
    const { votes, engine, disk, holder } = this.#parts;
    const finish = async (): Promise<void> => {
      await this.#reassembler.retire();
      const lostCommit = await holder.lostCommit();
      if (replica.stopped) return;
      const path =
        lostCommit === undefined
          ? setAsidePath(replica.options, slot)
          : await keepLostWrites(disk, replica.options, slot);
      if (lostCommit !== undefined)
        replica.logger.error("the cluster has lost writes that this member's damaged log had committed", {
          "commit-index": lostCommit,
          "damaged-log": path,
          "next-step": `do not delete that path, which may be their only copy; save it with "${sh`cairn export --data-dir ${path} FILE`}"`,
        });
      const isKept = isSound !== true || lostCommit !== undefined;
      if (isKept) await cleanUpRebuild(disk, replica.options, (each) => each !== slot);
      else await cleanUpRebuild(disk, replica.options, (each) => each === slot);
      await votes.update({ lost: undefined });
      if (replica.stopped) return;
      replica.conditions.set("rebuilding", false);
      replica.logger.warn("rebuilt this member's data from the leader", {
        "applied-index": engine.appliedIndex,
        ...(isKept && { "damaged-log": path }),
      });
    };
    replica.log.writer.flush(() => {
      if (!replica.stopped) this.#finishing = finish().catch(this.#fail);
    });
  }
}

function describe(members: readonly ClusterMember[]): string {
  return members
    .map(({ id, peerUrls, isLearner }) => `${id} ${peerUrls} ${isLearner}`)
    .sort()
    .join();
}
