// Holds back all acknowledgements of a Raft member while files of its log are deleted or moved, and recreates the
// deleted ones. It never stops the process, whose open files may be the only copy of the data, and it never fills an
// emptied directory unless an operator asks for that: `kubeadm reset` deletes first, and stops later.

import { errorText } from "../../../base/error-text.ts";
import { rescueFile, saveCommand } from "../../../base/rescue-file.ts";
import { sh } from "../../../base/shell.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import type { LogSource } from "../../../storage/log/contract.ts";
import { LogOpenError } from "../../../storage/log/errors.ts";
import { removeIfPresent } from "../../../storage/log/files/replace-file.ts";
import type { FlushGate } from "../../consensus/log-thread.ts";
import {
  RESTORE_FENCE,
  RESTORE_UNFINISHED,
  REWRITE_REQUEST,
  rewriteCommand,
} from "../../directory/layout.ts";
import { layoutOf } from "../../directory/start-check.ts";
import { advice, salvageCommand } from "../../membership/advice.ts";
import type { Replica } from "../../replica.ts";

const CHECK_MILLIS = 1000;
const FILES_PER_CHECK = 16;
/** An attempt that has failed with a disk error may have copied much data. */
const RETRY_MILLIS = 10_000;
/** A deletion that has removed no file for this long has ended. */
const QUIET_MILLIS = 5000;

type Host = Pick<
  Replica,
  "clock" | "conditions" | "fatal" | "log" | "logger" | "membership" | "options" | "stopped"
>;
type GuardParts = {
  readonly disk: Disk;
  readonly source: LogSource;
  readonly isRemoved: () => boolean;
  /** Writes the member's own files beside the log: its vote, lineage and markers. */
  readonly writeMarkers: () => Promise<void>;
};

export class DirectoryGuard implements FlushGate {
  readonly #replica: Host;
  readonly #parts: GuardParts;
  /** At most the one flush that is in progress, and its vote. */
  readonly #waiting: (() => void)[] = [];
  #dueAt = 0;
  #hasFlushed = false;
  #attempt: Promise<void> | undefined;
  #reported = "";
  /** How many files the directory had at the last attempt, and since when. */
  #left = { count: 0, since: 0 };

  constructor(replica: Host, parts: GuardParts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  isOpen(): boolean {
    const { conditions, log, stopped } = this.#replica;
    this.#hasFlushed = true;
    if (!log.repair.names.wereFlushedNamed() && !stopped) this.#lost();
    return !conditions.has("filesLost");
  }

  whenOpen(done: () => void): void {
    if (this.isOpen()) done();
    else this.#waiting.push(done);
  }

  afterLooking(done: () => void): void {
    this.#replica.log.repair.names
      .isSegmentNamed()
      .then((isNamed) => {
        if (this.#replica.stopped) return;
        if (!isNamed) this.#lost();
        this.whenOpen(done);
      })
      .catch((error: unknown) => this.#replica.fatal(error));
  }

  /** Called once per heartbeat, so that an idle member needs no timer for it. */
  poll(now: number): void {
    if (now < this.#dueAt || this.#attempt !== undefined) return;
    const replica = this.#replica;
    this.#dueAt = now + CHECK_MILLIS;
    this.#begin(replica.conditions.has("filesLost") ? this.#repair() : this.#check());
  }

  #begin(work: Promise<void>): void {
    this.#attempt = work
      .catch((error: unknown) => this.#replica.fatal(error))
      .finally(() => {
        this.#attempt = undefined;
      });
  }

  async #check(): Promise<void> {
    const { repair } = this.#replica.log;
    // The checkpoint is not kept open, and looking it up is not worth the wake-ups of an idle member.
    const hasFlushed = this.#hasFlushed;
    this.#hasFlushed = false;
    // The scrubber reports a checkpoint that cannot be looked up.
    const isLost =
      !(await repair.names.areNamed(FILES_PER_CHECK)) ||
      (hasFlushed && (await repair.isCheckpointMissing().catch(() => false)));
    if (isLost && !this.#replica.stopped) this.#lost();
  }

  /** Call it before the log is closed, which is the last chance for the data of a single member. */
  async close(wasRunning: boolean): Promise<void> {
    const { log, conditions, membership } = this.#replica;
    await this.#attempt;
    if (
      wasRunning &&
      membership.members().length === 1 &&
      (conditions.has("filesLost") || !(await log.repair.names.areNamed()))
    )
      await this.#repair();
  }

  #lost(): void {
    const { conditions, clock, log, logger, options } = this.#replica;
    if (conditions.has("filesLost")) return;
    conditions.set("filesLost", true);
    log.repair.names.isFrozen = true;
    this.#left = { count: 0, since: clock.now() };
    this.#dueAt = clock.now() + CHECK_MILLIS;
    logger.warn("files of this member were deleted, moved or replaced; pausing writes", {
      "data-dir": options.dataDirectory,
    });
  }

  async #repair(): Promise<void> {
    const { log, logger, conditions, clock, options } = this.#replica;
    const { disk, source, isRemoved } = this.#parts;
    const request = `${options.dataDirectory}/${REWRITE_REQUEST}`;
    if (isRemoved()) return;
    try {
      const obstacle =
        (await log.repair.names.obstacle()) ?? ((await this.#isTaken()) ? "replaced" : undefined);
      if (obstacle !== undefined)
        return this.#report(
          `${options.walDirectory || options.dataDirectory} was ${obstacle}`,
          obstacle === "moved"
            ? "its files still exist under another name or as hard links: move them back, because a copy does not count"
            : "move the files that are there now to another place",
        );
      // A request that is left from an earlier accident must not undo a reset.
      if (this.#reported === "") await removeIfPresent(disk, request);
      const isRequested = await disk.exists(request);
      if (!isRequested && !(await this.#isAccident())) return;
      await log.repair.restoreFiles(source, isRequested);
      if (!(await log.repair.names.areNamed())) return;
      await this.#parts.writeMarkers();
      if (isRequested) await removeIfPresent(disk, request);
      // What earlier flushes have found is out of date.
      log.repair.names.wereFlushedNamed();
      if (!(await log.repair.names.areNamed())) return;
    } catch (error) {
      if (!(error instanceof DiskError || error instanceof LogOpenError)) throw error;
      this.#dueAt = clock.now() + RETRY_MILLIS;
      return this.#report(
        `the deleted files cannot be written again: ${errorText(error)}`,
        "remove the cause of this error: the member then continues by itself",
      );
    }
    conditions.set("filesLost", false);
    this.#reported = "";
    logger.warn("the data directory is complete again, and nothing was lost; resuming writes", {
      "data-dir": options.dataDirectory,
      "next-step": "find out what has changed the directory",
    });
    for (const done of this.#waiting.splice(0)) if (!this.#replica.stopped) done();
  }

  /** Whether the deletion has ended, and has spared a part of the directory. */
  async #isAccident(): Promise<boolean> {
    const {
      log: { repair },
      clock,
      options,
      stopped,
    } = this.#replica;
    const count = await repair.names.countLeft();
    if (count === 0) {
      this.#report(
        `${options.walDirectory || options.dataDirectory} was emptied, and stays empty if the member is stopped now`,
        `if that was an accident, do not stop the member. It writes its files again once the file ${REWRITE_REQUEST} is there, which this command creates: ${rewriteCommand(options.dataDirectory)}`,
      );
      return false;
    }
    if (count !== this.#left.count) this.#left = { count, since: clock.now() };
    if (stopped || clock.now() - this.#left.since >= QUIET_MILLIS) return true;
    // A directory that was moved back lacks nothing.
    return (await repair.names.areNamed()) && !(await repair.isCheckpointMissing());
  }

  /** Whether etcd or a restore has put its own files beside the place of the log. */
  async #isTaken(): Promise<boolean> {
    const { disk } = this.#parts;
    const { dataDirectory, walDirectory } = this.#replica.options;
    for (const name of [RESTORE_FENCE, RESTORE_UNFINISHED])
      if (await disk.exists(`${dataDirectory}/${name}`)) return true;
    return (await layoutOf(disk, dataDirectory, walDirectory)).format === "etcd";
  }

  #report(why: string, remedy: string): void {
    if (why === this.#reported) return;
    this.#reported = why;
    const { logger, options, clock } = this.#replica;
    const file = rescueFile(new Date(clock.wall()).toISOString());
    const save = saveCommand(sh`etcdctl --endpoints ${options.clientUrls[0]} snapshot save`, file);
    logger.error(
      "this member has lost its data directory and acknowledges no writes",
      advice(why, [
        remedy,
        `otherwise save its data before any restart, with your usual TLS flags: "${save}"`,
        `then stop it, and run "cairn member join" in a cluster, or "${salvageCommand(options, sh`${file}`)}" for a single member`,
      ]),
    );
  }
}
