// Keeps the vote file of a running member up to date. The file must never list other voters together with an older term
// or vote than the member has disclosed. It is not written for entries, nor by a member that has always been alone.

import type { Membership } from "../../../core/cluster/membership.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { HardState } from "../../../storage/log/contract.ts";
import { isDiskErrorCode } from "../../../storage/log/errors.ts";
import type { Log } from "../../../storage/log/log.ts";
import type { VoteStore } from "../../consensus/log-thread.ts";
import { hasOtherVoters, laterVote, type Vote, type VoteFile, type VoteRecord } from "./vote-file.ts";

/** `stored` is the record in the file, if it belongs to this log. */
export type FoundVotes = { readonly file: VoteFile; readonly stored: VoteRecord | undefined };

/** Brings a started log and its vote file to the same term and vote. `membership` is that of the checkpoint. */
export async function keepVotes(
  { file, stored }: FoundVotes,
  log: Log,
  membership: Membership,
  logger: Logger,
): Promise<VoteKeeper> {
  const logged = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  const vote = laterVote(logged, stored);
  if (vote.term !== logged.term || vote.vote !== logged.vote) {
    log.writer.append([], { ...logged, ...vote } as HardState);
    log.writer.flushSync();
  }
  const membersIndex = log.checkpointMeta?.appliedIndex ?? 0;
  const isStoredNewer =
    stored !== undefined && (stored.lost !== undefined || stored.membersIndex >= membersIndex);
  const cluster = isStoredNewer
    ? stored
    : {
        memberId: membership.localId,
        clusterId: membership.clusterId,
        members: membership.members(),
        membersIndex,
      };
  // A copy that cannot be read now must not turn up later with an old vote.
  if (stored === undefined) await file.remove();
  const keeper = new VoteKeeper(file, stored, { ...cluster, ...vote }, logger);
  await keeper.update({});
  return keeper;
}

export class VoteKeeper implements VoteStore {
  /** Called if a vote cannot be saved. */
  onFailure: (error: unknown) => void = () => {};
  readonly #file: VoteFile;
  readonly #logger: Logger;
  #record: VoteRecord;
  /** The record on disk, and the one that is being written. */
  #stored: VoteRecord | undefined;
  #writing: VoteRecord | undefined;
  /** The chain of writes. Each one takes the newest record, so those that wait behind it have nothing left to do. */
  #saved: Promise<void> = Promise.resolve();

  constructor(file: VoteFile, stored: VoteRecord | undefined, record: VoteRecord, logger: Logger) {
    this.#file = file;
    this.#stored = stored;
    this.#record = record;
    this.#logger = logger;
  }

  get record(): VoteRecord {
    return this.#record;
  }

  /** Resolves when the change is durable. After a failure, every later call rejects too. */
  update(change: Partial<VoteRecord>): Promise<void> {
    this.#record = { ...this.#record, ...change };
    this.#saved = this.#saved.then(() => this.#write());
    return this.#saved;
  }

  /** Resolves when no write is in progress. */
  settled(): Promise<void> {
    return this.#saved.catch(() => undefined);
  }

  stage({ term, vote }: Vote): boolean {
    if (term === this.#record.term && vote === this.#record.vote) return false;
    this.#record = { ...this.#record, term, vote };
    return [this.#record, this.#writing, this.#stored].some(hasOtherVoters);
  }

  flush(done: () => void): void {
    this.update({})
      .then(done)
      .catch((error: unknown) => this.onFailure(error));
  }

  async #write(): Promise<void> {
    const record = this.#record;
    if (record === this.#stored || (this.#stored === undefined && !hasOtherVoters(record))) return;
    this.#writing = record;
    const stored = this.#stored;
    // Only this file knows of a lost log, whereas the log has the vote too.
    const isOnlyVote = record.members === stored?.members && (record.lost ?? stored.lost) === undefined;
    try {
      await this.#file.write(record, isOnlyVote ? "in parallel" : undefined);
      this.#stored = record;
    } catch (error) {
      if (!isDiskErrorCode(error, "ENOSPC") || record.lost !== undefined) throw error;
      // A member must start and vote on a full disk. No file is better than an outdated one.
      this.#logger.warn("no space left for the vote file; until the next term, only the log has the vote");
      await this.#file.remove();
      this.#stored = undefined;
    }
  }
}
