// Defragment: frees all dead space now, and erases the values that compactions have dropped from the log's files. The
// member serves meanwhile. A follower that is catching up must not lose its entries to this, so the last files may be
// erased after the response.
import type { Index } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import type { Replica } from "../replica.ts";
import { EtcdFault } from "../requests/fault.ts";
import { keepWhileCatchingUp } from "./catch-up.ts";
import type { Compaction } from "./compaction.ts";
import { asDefragmentFault, type Housekeeping } from "./housekeeping.ts";

const POLL_MILLIS = 10;
const REPORT_POLL_MILLIS = 1000;

type Host = Pick<Replica, "clock" | "engine" | "log" | "logger" | "options" | "stopped" | "store">;
export type DefragmenterJobs = {
  readonly compaction: Pick<Compaction, "whenDone">;
  readonly housekeeping: Pick<Housekeeping, "source" | "reclaimNow">;
};

export class Defragmenter {
  readonly #host: Host;
  readonly #jobs: DefragmenterJobs;
  /** Counts the files that the newest erasure has left; undefined if there is none. */
  #filesLeft: (() => number) | undefined;

  constructor(host: Host, jobs: DefragmenterJobs) {
    this.#host = host;
    this.#jobs = jobs;
  }

  /** Rejects with an EtcdFault when the disk prevents it, or the member stops. */
  async run(): Promise<void> {
    const host = this.#host;
    // Another member may have acknowledged the compaction.
    await this.#applyLog();
    await new Promise<void>((resolve) => this.#jobs.compaction.whenDone(resolve));
    const revision = host.store.compactedRevision;
    const filesLeft = revision > 0 ? await this.#beginErasure(revision) : undefined;
    await this.#jobs.housekeeping.reclaimNow();
    if (filesLeft !== undefined) void this.#report(filesLeft, revision);
  }

  async #beginErasure(revision: number): Promise<(() => number) | undefined> {
    const host = this.#host;
    const { engine, log } = host;
    if (host.store.finishedCompaction < revision)
      return this.#refuse("a snapshot or a long read holds back the compaction", "wait for its end");
    const release = log.keepEntriesAfter((log.raft.firstIndex() - 1) as Index);
    try {
      const filesLeft = await log.beginErasure(this.#jobs.housekeeping.source);
      if (filesLeft === undefined)
        return this.#refuse("the disk has no room to copy the live values", "free more space");
      await this.#applyLog();
      for (const [id, { match }] of engine.progress())
        if (match > 0) keepWhileCatchingUp(host, id, match, log.keepEntriesAfter(match as Index));
      return filesLeft;
    } catch (error) {
      throw asDefragmentFault(error);
    } finally {
      release();
    }
  }

  /** Waits until the log's present entries are applied and replicated, but not for a quorum that may be lost. */
  async #applyLog(): Promise<void> {
    const { clock, engine, log, options } = this.#host;
    const last = log.raft.lastIndex();
    const deadline = clock.now() + options.electionMillis / 2;
    const isBehind = (): boolean =>
      engine.appliedIndex < last ||
      [...engine.progress().values()].some(({ match }) => match > 0 && match < last);
    while (isBehind() && clock.now() < deadline) await sleep(clock, POLL_MILLIS);
    if (this.#host.stopped) throw new EtcdFault(errors.stopped);
  }

  #refuse(reason: string, remedy: string): undefined {
    const fields = { reason, "next-step": `${remedy}, and run etcdctl defrag again` };
    this.#host.logger.warn("deleted values were not erased", fields);
  }

  async #report(filesLeft: () => number, revision: number): Promise<void> {
    const host = this.#host;
    this.#filesLeft = filesLeft;
    while (filesLeft() > 0) {
      await sleep(host.clock, REPORT_POLL_MILLIS);
      if (host.stopped || this.#filesLeft !== filesLeft) return;
    }
    this.#filesLeft = undefined;
    host.logger.info("erased deleted values", { "compact-revision": revision });
  }
}
