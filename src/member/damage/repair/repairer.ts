// Repairs the damaged files of a running member (decision 302). For each file it finds the bad pages, patches them in
// memory so that waiting reads continue, and then has the log replace the file. It raises no alarm, and takes nothing from
// other members while the CORRUPT alarm says that their data differs.

import { EMPTY } from "../../../base/bytes.ts";
import { goQuoteBytes } from "../../../base/go/quote.ts";
import { AlarmType } from "../../../core/cluster/alarms.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { NO_SLOT } from "../../../core/mvcc/contract.ts";
import type { Timer } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import { DiskError } from "../../../ports/disk.ts";
import type { LogSource } from "../../../storage/log/contract.ts";
import { CorruptionError } from "../../../storage/log/errors.ts";
import type { LogFile } from "../../../storage/log/files/log-file.ts";
import type { Job } from "../../job.ts";
import { advice, CannotContinueError } from "../../membership/advice.ts";
import type { Wanted } from "../../network/transport.ts";
import type { Replica } from "../../replica.ts";
import { CopyFetcher, type Reply } from "./fetch-copies.ts";
import { lostValueSteps } from "./lost-values.ts";
import { type Missing, patchFile } from "./patch-file.ts";
import type { RepairHistory } from "./repair-history.ts";
import { Scrubber } from "./scrubber.ts";
import { verdictOf } from "./verdict.ts";

const ROUND_MILLIS = 100;
/** An attempt reads the whole index. Once clients no longer wait, attempts take at most this share of the time. */
const HOPELESS_SHARE = 0.02;
const HOPELESS_PAUSE_MILLIS = { min: 1000, max: 60_000 };
/** Further files wait until the patched ones have been replaced. */
const PATCH_BYTES_MAX = 128 << 20;
const KEYS_LOGGED_MAX = 100;

export type RepairerParts = {
  readonly digest: Digest;
  readonly source: LogSource;
  readonly history: RepairHistory;
  /** The members to ask. The applied membership may be older, if the damage keeps entries from being applied. */
  readonly members: () => readonly ClusterMember[];
  /** Replaces all data of this member. */
  readonly takeCopy: (why: string) => void;
  readonly hasJournal: boolean;
};

/** The repair of one file. */
type Repair = {
  readonly foundAt: number;
  badPages: number;
  /** When the next attempt is due, and since when attempts have left bytes missing. */
  dueAt: number;
  failingSince: number | undefined;
  missing: number;
  /** The missing values that have been reported to the operator. */
  lost: number;
  /** The number of missing items at the last evacuation. Another one is worthwhile only when there are fewer. */
  leftBehind: number;
  isRecorded: boolean;
};

export class Repairer implements Job {
  /** Starts at the number of the last 24 hours, so that a restart does not hide a failing disk. */
  filesRepaired: number;
  readonly copiesTaken: number;
  readonly scrubber: Scrubber;
  readonly #replica: Replica;
  readonly #parts: RepairerParts;
  readonly #repairs = new Map<LogFile, Repair>();
  #checkpointDamage: CorruptionError | undefined;
  #timer: Timer | undefined;
  #isRunning = false;
  #ended = false;

  constructor(replica: Replica, parts: RepairerParts) {
    this.#replica = replica;
    this.#parts = parts;
    this.scrubber = new Scrubber(replica, replica.options.scrubMillis, (error) =>
      this.#checkpointDamaged(error),
    );
    this.filesRepaired = parts.history.count("file");
    this.copiesTaken = parts.history.count("copy");
  }

  get damagedFiles(): number {
    return this.#repairs.size + (this.#checkpointDamage === undefined ? 0 : 1);
  }

  get lastRepairAt(): number {
    return this.#parts.history.lastAt;
  }

  get lostValues(): number {
    return [...this.#repairs.values()].reduce((sum, { lost }) => sum + lost, 0);
  }

  start(): void {
    this.scrubber.start();
    for (const error of this.#replica.log.damageAtOpen.repaired) this.#checkpointDamaged(error);
    this.#replica.log.values.damaged.add(() => this.#schedule(0));
    this.#replica.log.values.onMissingFile = (error) => this.#fileMissing(error);
    if (this.#damaged().length > 0) this.#schedule(0);
  }

  /** Does not wait for other members to respond. Closing the log waits for an evacuation. */
  stop(): void {
    this.#ended = true;
    this.#timer?.cancel();
    this.scrubber.stop();
  }

  /** Gives up the repair of single files, and replaces all data of this member. */
  takeCopy(why: string): void {
    this.stop();
    this.#parts.takeCopy(why);
  }

  /** Reports damage that the log repairs by itself: with the next checkpoint, or with another prepared segment. */
  #checkpointDamaged(error: CorruptionError): void {
    if (this.#checkpointDamage !== undefined) return;
    this.#checkpointDamage = error;
    this.#found(error);
    this.#schedule(0);
  }

  /** Without the file there is no page to patch, and no checksum that could confirm another member's bytes. */
  #fileMissing(error: CorruptionError): void {
    if (this.#ended || !this.#replica.ownDamage.isMissingFile(error)) return;
    const { path, offset, reason } = error;
    const { logger, clock } = this.#replica;
    logger.warn("found damaged data", { path, offset, reason });
    this.stop();
    // A replica on PostgreSQL stops at once, which must not happen in the middle of a read.
    clock.endOfTurn(() => this.#parts.takeCopy(`${path} is corrupt at offset ${offset}: ${reason}`));
  }

  #damaged(): LogFile[] {
    return this.#replica.log.repair.files.filter(({ damage }) => damage !== undefined);
  }

  #schedule(millis: number): void {
    if (this.#isRunning || this.#ended || this.#timer !== undefined) return;
    this.#timer = this.#replica.clock.after(millis, () => {
      this.#timer = undefined;
      this.#isRunning = true;
      this.#round().then(
        () => {
          this.#isRunning = false;
          this.#replica.ownDamage.wake();
          if (this.damagedFiles > 0 || this.#damaged().length > 0) this.#schedule(ROUND_MILLIS);
        },
        (error: unknown) => {
          if (!this.#ended) this.#replica.fatal(error);
        },
      );
    });
  }

  async #round(): Promise<void> {
    const { log, clock } = this.#replica;
    const files = this.#damaged();
    for (const file of files) {
      if (this.#repairs.has(file)) continue;
      this.#repairs.set(file, {
        foundAt: clock.now(),
        badPages: 0,
        dueAt: 0,
        failingSince: undefined,
        missing: 0,
        lost: 0,
        leftBehind: Number.POSITIVE_INFINITY,
        isRecorded: false,
      });
      this.#found(file.damage!.error);
    }
    for (const [file, repair] of this.#repairs) {
      if (this.#ended) return;
      if (log.repair.files.includes(file)) await this.#advance(file, repair);
      else {
        await this.#repaired(file.disk.path, repair.isRecorded);
        this.#repairs.delete(file);
      }
    }
    if (this.#checkpointDamage === undefined || log.repair.isCheckpointDamaged) return;
    await this.#repaired(this.#checkpointDamage.path, false);
    this.#checkpointDamage = undefined;
  }

  async #advance(file: LogFile, repair: Repair): Promise<void> {
    const { log, clock, engine, options, ownDamage } = this.#replica;
    const damage = file.damage!;
    if (!damage.isSurveyed) {
      damage.isSurveyed = true;
      repair.dueAt = 0;
      ownDamage.setStatus(file, "pending");
      await log.repair.verify(file, async () => !this.#ended);
    }
    const held = this.#damaged().reduce((sum, each) => sum + each.damage!.patchBytes, 0);
    if (this.#ended || (held > PATCH_BYTES_MAX && damage.patchBytes === 0)) return;
    if (damage.badPages.size > repair.badPages) {
      repair.badPages = damage.badPages.size;
      repair.failingSince = undefined;
      repair.leftBehind = Number.POSITIVE_INFINITY;
      repair.dueAt = 0;
    }
    if (clock.now() >= repair.dueAt) await this.#attempt(file, repair);
    if (this.#ended) return;
    // A member that stops while it replaces the file would otherwise leave no trace of its failing disk.
    if (repair.missing === 0 && !repair.isRecorded) {
      repair.isRecorded = true;
      await this.#parts.history.add("file");
      if (this.#ended) return;
    }
    log.repair.seal(file);
    // Evacuating a segment drops its entries, so the other members get time to receive the last ones.
    const isDue = file.kind === "run" || clock.now() >= repair.foundAt + options.electionMillis;
    if (isDue && repair.missing < repair.leftBehind && log.repair.mayEvacuate(file, engine.appliedIndex))
      this.#evacuate(file, repair);
  }

  async #attempt(file: LogFile, repair: Repair): Promise<void> {
    const replica = this.#replica;
    const { clock } = replica;
    const began = clock.now();
    const fetcher = new CopyFetcher(replica, this.#parts.members(), repair.failingSince === undefined);
    const isDisputed = replica.applyContext.alarms.has(AlarmType.Corrupt);
    const fetch = async (wanted: readonly Wanted[]): Promise<Reply[][]> =>
      isDisputed ? wanted.map(() => [{ state: "silent", bytes: EMPTY }]) : fetcher.fetch(wanted);
    const missing = await patchFile(file, { replica, digest: this.#parts.digest, fetch });
    if (this.#ended) return;
    const now = clock.now();
    repair.missing = missing.length;
    repair.failingSince = missing.length === 0 ? undefined : (repair.failingSince ?? began);
    const verdict = verdictOf({
      missing,
      millis: now - (repair.failingSince ?? now),
      isBlocked: replica.conditions.has("applyBlocked"),
      hasOtherVoters: replica.membership
        .contacts()
        .some(({ id, isLearner }) => !isLearner && id !== replica.localId),
      hasJournal: this.#parts.hasJournal && !isDisputed,
    });
    const { path, offset, reason } = file.damage!.error;
    if (verdict === "copy") {
      this.takeCopy(`${path} is corrupt at offset ${offset}: ${reason}`);
      return;
    }
    replica.ownDamage.setStatus(file, verdict);
    const { min, max } = HOPELESS_PAUSE_MILLIS;
    const isAwaited = verdict === "pending" && missing.length > 0;
    repair.dueAt = now + (isAwaited ? 0 : Math.min(max, Math.max(min, (now - began) / HOPELESS_SHARE)));
    if (verdict === "lost" || verdict === "unreachable") this.#reportLoss(file, repair, missing, verdict);
    else if (!isAwaited) repair.lost = 0;
  }

  /** Runs beside the rounds, because a checkpoint of a large store takes seconds. */
  #evacuate(file: LogFile, repair: Repair): void {
    const { missing } = repair;
    this.#replica.log.repair
      .evacuate(file, this.#parts.source, () => this.#ended)
      .then(
        () => {
          if (missing === 0) return;
          repair.leftBehind = missing;
          // Bytes that were patched meanwhile have not been moved yet.
          if (repair.missing === missing && !this.#isRunning) file.damage!.dropPatches();
        },
        (error: unknown) => {
          // The log has reported both kinds of error, and a later round tries again.
          if (!(error instanceof DiskError || error instanceof CorruptionError)) this.#replica.fatal(error);
        },
      );
  }

  #found({ path, offset, reason }: CorruptionError): void {
    const { logger, membership } = this.#replica;
    logger.warn("found damaged data", { path, offset, reason });
    this.scrubber.damageFound();
    // The only member keeps serving what is sound, because no other one can.
    const refusal = membership.members().length > 1 ? this.#parts.history.refusal("file") : undefined;
    if (refusal !== undefined) this.#exit(refusal);
  }

  async #repaired(path: string, isRecorded: boolean): Promise<void> {
    const { history } = this.#parts;
    if (!isRecorded) await history.add("file");
    this.filesRepaired++;
    this.#replica.ownDamage.repaired.emit();
    this.#replica.logger.warn("repaired a damaged file", {
      path,
      "repairs-in-24-hours": history.count("file"),
      "next-step": "the disk or the memory of this node may be failing: check dmesg and smartctl",
    });
  }

  #reportLoss(
    file: LogFile,
    repair: Repair,
    missing: readonly Missing[],
    verdict: "lost" | "unreachable",
  ): void {
    const { store, logger, engine } = this.#replica;
    const { path } = file.disk;
    const keys = new Set<string>();
    let values = 0;
    for (const { wanted, span } of missing) {
      if (wanted.kind === "value") {
        const slot = store.slotAt(wanted.main, wanted.sub);
        values++;
        if (slot !== NO_SLOT && keys.size < KEYS_LOGGED_MAX) keys.add(goQuoteBytes(store.keyOf(slot)));
      } else if (verdict === "lost" && wanted.index <= engine.committedIndex) {
        const why = `${path} is corrupt at offset ${span.offset}, and no member has a sound copy of the entry`;
        const steps = ["keep the data directory, and restore the newest backup with cairn restore"];
        this.#exit(
          new CannotContinueError(`cannot read the entry at index ${wanted.index}`, advice(why, steps)),
        );
        return;
      }
    }
    if (values === repair.lost) return;
    repair.lost = values;
    const steps =
      verdict === "lost"
        ? advice(
            "requests that need these values fail, and all others are served",
            lostValueSteps(this.#replica.options.clientUrls),
          )
        : advice("the members that may have a sound copy cannot be asked for it", [
            'run "cairn doctor"; the repair continues by itself once they are connected and there is no CORRUPT alarm',
          ]);
    logger.error("damaged values have no sound copy", { path, values, keys: [...keys], ...steps });
  }

  #exit(error: CannotContinueError): void {
    if (this.#ended) return;
    this.stop();
    this.#replica.fatal(error);
  }
}
