// Rebuilds a member when there is no leader to copy from (decision 332): it completes its set-aside log with the other
// members' entries, and reopens on the result. If no leader is elected even then, it logs what the operator can do. It
// never lifts the voting rule, and never changes the set-aside log.
import { utf8ToBytes } from "../../../base/bytes.ts";
import { errorText } from "../../../base/error-text.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { byId } from "../../../core/cluster/membership.ts";
import type { EntryRange } from "../../../core/raft/log-matching.ts";
import { coversLostLog } from "../../../core/raft/lost-log.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import { LogOpenError } from "../../../storage/log/errors.ts";
import { logDirectory } from "../../../storage/log/files/paths.ts";
import { removeIfPresent, replaceFile } from "../../../storage/log/files/replace-file.ts";
import type { LogPieces } from "../../../storage/log/remains/pieces.ts";
import { advice, CannotContinueError, ReopenError } from "../../membership/advice.ts";
import { requestTimeoutMillis } from "../../options.ts";
import type { Replica } from "../../replica.ts";
import { EtcdFault } from "../../requests/fault.ts";
import { ignoreDiskError } from "../repair/repair-history.ts";
import { type LogInventory, logEndOf } from "./log-inventory.ts";
import { type Plan, planLog, ReassemblyError, writeLog } from "./reassembled-log.ts";
import { clearDraft, draftPath, planMove, setAsidePath, WAITING_NAME } from "./set-aside.ts";
import { type LostLog, laterVote } from "./vote-file.ts";
import type { VoteKeeper } from "./vote-keeper.ts";
import { type Survey, waitReport } from "./wait-report.ts";

/**
 * After how many election timeouts without a leader the member reassembles its log, settles for a part of it, and
 * reports. A sound member reports last, because the others count again after they were reopened.
 */
const ELECTIONS = { reassemble: 3, part: 7, report: 10, soundReport: 17 };
/** An attempt copies all data, so the pause after a failed one doubles up to this. */
const RETRY_PAUSE_MILLIS_MAX = 300_000;
const NO_ENTRIES: EntryRange = { term: 0, first: 1, last: 0 };

type ReassembledMember = { readonly replica: Replica; stop(): void };
type ReassemblerParts = { readonly votes: VoteKeeper; readonly disk: Disk; readonly holder: LogInventory };

export class Reassembler {
  readonly #member: ReassembledMember;
  readonly #replica: Replica;
  readonly #parts: ReassemblerParts;
  #stuckSince: number;
  #roundAt = 0;
  #retry = { failures: 0, at: 0, error: undefined as string | undefined };
  /** The work on the disk, which must end before the directory is released. */
  #writing: Promise<unknown> = Promise.resolve();
  #isRetired = false;
  /** The report of the last round, and the one that was logged. */
  #drafted = "";
  #reported = "";

  constructor(member: ReassembledMember, parts: ReassemblerParts) {
    this.#member = member;
    this.#replica = member.replica;
    this.#parts = parts;
    this.#stuckSince = member.replica.clock.now();
  }

  /** Call at every heartbeat. */
  poll(): void {
    const { clock, options, engine } = this.#replica;
    if (engine.leader !== 0n && this.#reported !== "") this.#publish("");
    if (!this.#isStuck) {
      this.#stuckSince = clock.now();
      if (this.#lost === undefined) this.#parts.holder.forget();
    }
    if (clock.now() < this.#roundAt || !this.#hasWaited(this.#lost ? "reassemble" : "soundReport")) return;
    this.#roundAt = Number.POSITIVE_INFINITY;
    this.#round().then(
      () => {
        this.#roundAt = clock.now() + options.electionMillis;
      },
      (error: unknown) => this.#replica.fatal(error),
    );
  }

  async settled(): Promise<void> {
    await this.#writing.catch(() => undefined);
  }

  /** Call when the rebuild is about to end. Resolves when no draft is left. */
  retire(): Promise<void> {
    this.#isRetired = true;
    return this.settled();
  }

  get #lost(): LostLog | undefined {
    return this.#isRetired ? undefined : this.#parts.votes.record.lost;
  }

  get #isStuck(): boolean {
    const { stopped, engine } = this.#replica;
    return !stopped && (engine.leader === 0n || (this.#lost !== undefined && this.#parts.holder.isNeeded));
  }

  #hasWaited(step: keyof typeof ELECTIONS): boolean {
    const { clock, options } = this.#replica;
    return this.#isStuck && clock.now() - this.#stuckSince >= ELECTIONS[step] * options.electionMillis;
  }

  async #round(): Promise<void> {
    const { holder } = this.#parts;
    const { clock, engine } = this.#replica;
    const survey = await this.#survey(NO_ENTRIES);
    const [remains, lost] = [await holder.remains(), this.#lost];
    if (
      remains !== undefined &&
      lost !== undefined &&
      survey.holdings.length > 1 &&
      clock.now() >= this.#retry.at
    ) {
      const plan = planLog(
        remains,
        survey.holdings.flatMap(({ pieces }) => pieces),
        lost,
        engine.term,
      );
      // A part lets the member serve its values to the others, and leaves a salvage less to lose. It is taken only once,
      // because each replaced log takes a set-aside directory.
      const takesPart =
        logEndOf(this.#replica).index === 0 &&
        (holder.isNeeded ||
          (this.#hasWaited("part") && survey.holdings.every(({ reach }) => !coversLostLog(reach, plan.end))));
      if ((coversLostLog(plan.end, lost) || takesPart) && this.#wants(plan)) {
        this.#writing = this.#writing.then(() => this.#reassemble(remains, plan, lost));
        await this.#writing;
      }
    }
    if (engine.leader === 0n && survey.holdings.some(({ isRebuilding }) => isRebuilding))
      this.#report(survey);
  }

  /** Only connected members are asked, because a connection shows that they have the same lineage. */
  async #survey(range: EntryRange): Promise<Survey> {
    const { network, options, localId } = this.#replica;
    const members = [...this.#parts.votes.record.members].sort(byId);
    const responses = await Promise.all(
      members.map(async ({ id, peerUrls }) => {
        try {
          if (id === localId) return await this.#parts.holder.holdings(range);
          if (network.transport.activeSince(id) === undefined) return undefined;
          return await network.peers.holdings(peerUrls, range, requestTimeoutMillis(options));
        } catch (error) {
          if (!(error instanceof EtcdFault)) throw error;
          return undefined;
        }
      }),
    );
    return {
      holdings: responses.filter((each) => each !== undefined),
      absent: members.filter((_, at) => responses[at] === undefined).map(({ id, name }) => name || hexId(id)),
    };
  }

  #wants({ end }: Plan): boolean {
    return this.#isStuck && !this.#isRetired && !coversLostLog(logEndOf(this.#replica), end);
  }

  /** Rejects with a ReopenError if it succeeds. */
  async #reassemble(remains: LogPieces, plan: Plan, lost: LostLog): Promise<void> {
    const { disk, votes } = this.#parts;
    const { options, logger } = this.#replica;
    const { end } = plan;
    const proceed = (): void => {
      if (!this.#wants(plan)) throw new ReassemblyError("the reassembled log is no longer needed");
    };
    let move: LostLog;
    try {
      // The reassembled log covers the current one, so its end is an upper bound of what this member has acknowledged
      // since.
      move = await planMove(disk, options, end, lost);
      const directory = draftPath(options);
      await clearDraft(disk, options);
      await disk.makeDirectory(directory);
      await disk.syncDirectory(directory.slice(0, directory.lastIndexOf("/")));
      const fetch = async (range: EntryRange) =>
        (await this.#survey(range)).holdings.flatMap(({ entries }) => entries);
      await writeLog(remains, plan, { directory, identity: votes.record, fetch, proceed });
      proceed();
    } catch (error) {
      if (
        ![ReassemblyError, DiskError, LogOpenError, CannotContinueError].some((kind) => error instanceof kind)
      )
        throw error;
      if (this.#wants(plan)) this.#backOff(error);
      await clearDraft(disk, options).catch(ignoreDiskError);
      return;
    }
    this.#member.stop();
    // A leader of a later term may count on entries of the replaced log that differ from these. A new term resets that.
    const { term } = votes.record;
    const vote = laterVote(votes.record, { term: term > move.term ? term + 1 : end.term, vote: 0n });
    await votes.update({ ...vote, lost: { ...move, isReassembled: true } });
    logger.warn("reassembled the damaged log with the other members", {
      "last-index": end.index,
      "last-term": end.term,
      complete: coversLostLog(end, lost),
      "damaged-log": setAsidePath(options, lost.slot),
    });
    throw new ReopenError(
      "this member's local data is damaged",
      advice("a reassembled log is ready to replace it", ["restart the member"]),
    );
  }

  #backOff(cause: unknown): void {
    const { clock, options } = this.#replica;
    const failures = this.#retry.failures + 1;
    const pause = Math.min(RETRY_PAUSE_MILLIS_MAX, options.electionMillis * 2 ** (failures - 1));
    const error = cause instanceof CannotContinueError ? String(cause.fields["why"]) : errorText(cause);
    this.#retry = { failures, at: clock.now() + pause, error };
    // The set-aside log may have got more damage since it was read.
    this.#parts.holder.forget();
  }

  /** Logs a report once, when two rounds in a row have given it. */
  #report(survey: Survey): void {
    const { logger, localId } = this.#replica;
    const fields = { "local-member-id": hexId(localId), ...waitReport(survey, this.#retry.error) };
    const [text, previous] = [JSON.stringify(fields), this.#drafted];
    this.#drafted = text;
    if (text !== previous || text === this.#reported || !this.#hasWaited("report")) return;
    if (this.#lost === undefined) logger.error("the members with damaged logs cannot elect a leader", fields);
    else logger.error("this member is waiting for a leader to rebuild its data", fields);
    this.#publish(text);
  }

  /** Writes the report for the doctor, or removes it. */
  #publish(text: string): void {
    this.#reported = text;
    if (this.#lost === undefined) return;
    const { disk } = this.#parts;
    const { dataDirectory, walDirectory } = this.#replica.options;
    const directory = logDirectory(dataDirectory, walDirectory);
    const write = (): Promise<unknown> =>
      text === ""
        ? removeIfPresent(disk, `${directory}/${WAITING_NAME}`)
        : replaceFile(disk, directory, WAITING_NAME, utf8ToBytes(text));
    this.#writing = this.settled()
      .then(write)
      .catch(ignoreDiskError)
      .catch((error: unknown) => this.#replica.fatal(error));
  }
}
