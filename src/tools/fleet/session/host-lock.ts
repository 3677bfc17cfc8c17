// Keeps two drivers from running commands on one host at the same time. A plan may outlive its connection for a while, so
// a driver that is run again waits here for the earlier one. The file names the holder.
import { closeSync, fstatSync, openSync, rmSync, writeFileSync } from "node:fs";
import { type DatabaseLock, tryLockDatabase } from "../../../node/database-lock.ts";
import { readText } from "../../../node/read-text.ts";
import { waitUntil } from "../../host/procedure/plan.ts";

export class HostLock {
  readonly #path: string;
  /** The commands of one driver share the lock. */
  #users = 0;
  #taking: Promise<DatabaseLock> | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  async with<T>(
    holder: string,
    gone: AbortSignal,
    report: (text: string) => void,
    use: () => Promise<T>,
  ): Promise<T> {
    this.#users++;
    this.#taking ??= this.#take(gone, report);
    let lock: DatabaseLock | undefined;
    try {
      lock = await this.#taking;
      writeFileSync(this.#path, `${holder}, which runs here as process ${process.pid}`);
      return await use();
    } finally {
      if (--this.#users === 0) {
        this.#taking = undefined;
        if (lock !== undefined) rmSync(this.#path, { force: true });
        await lock?.unlock();
      }
    }
  }

  async #take(gone: AbortSignal, report: (text: string) => void): Promise<DatabaseLock> {
    let lock: DatabaseLock | undefined;
    let isTold = false;
    const obstacle = async (): Promise<string | undefined> => {
      gone.throwIfAborted();
      lock = await this.#tryLock();
      if (lock !== undefined) return undefined;
      const busy = `this host is busy with ${readText(this.#path) || "another command"}`;
      if (!isTold) report(`Waiting, because ${busy}.`);
      isTold = true;
      return busy;
    };
    await waitUntil(obstacle, Infinity, report);
    return lock!;
  }

  /** The holder deletes the file, so that a dry run leaves nothing. A lock on a deleted file excludes nobody. */
  async #tryLock(): Promise<DatabaseLock | undefined> {
    const fd = openSync(this.#path, "a", 0o600);
    try {
      const lock = tryLockDatabase(`/proc/self/fd/${fd}`, "exclusive");
      if (fstatSync(fd).nlink > 0) return lock;
      await lock?.unlock();
    } finally {
      closeSync(fd);
    }
    return await this.#tryLock();
  }
}
