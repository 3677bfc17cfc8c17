// The files that a driver has lent to this host. A snapshot has every Secret, so only root can read them, and none may
// outlast its session.

import { closeSync, existsSync, futimesSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import * as guarded from "../../../node/guarded/files.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { isRunning, markOf } from "../../../node/process/process-mark.ts";
import type { LentFile } from "./protocol.ts";

type Receiving = PromiseWithResolvers<void> & { readonly fd: number; left: number };

export class LentFiles {
  readonly #folder: string;
  readonly #paths: string[] = [];
  #receiving: Receiving | undefined;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Resolves to the file's path once `append` has been given all of it. */
  async receive({ name, size, mtimeMs }: LentFile): Promise<string> {
    const directory = `${this.#folder}/${process.pid}-${markOf(process.pid).started}-${this.#paths.length}`;
    this.#paths.push(directory);
    guarded.createDirectories(directory);
    const path = `${directory}/${basename(name)}`;
    const receiving = { ...Promise.withResolvers<void>(), fd: guarded.openSync(path, "wx"), left: size };
    this.#receiving = receiving;
    try {
      if (size > 0) await receiving.promise;
      futimesSync(receiving.fd, new Date(), new Date(mtimeMs));
      return path;
    } finally {
      if (this.#receiving === receiving) this.#receiving = undefined;
      closeSync(receiving.fd);
    }
  }

  append(bytes: Uint8Array): void {
    const receiving = this.#receiving;
    if (receiving === undefined || bytes.length === 0) return;
    try {
      writeFileSync(receiving.fd, bytes);
      receiving.left -= bytes.length;
      if (receiving.left <= 0) receiving.resolve();
    } catch (error) {
      receiving.reject(error);
    }
  }

  cutShort(): void {
    this.#receiving?.reject(new Error("the file is incomplete"));
  }

  remove(): void {
    for (const path of this.#paths) guarded.rmSync(path, { recursive: true, force: true });
    // Another session may use the folder.
    if (this.#paths.length > 0) unlessRefused(() => guarded.rmdirSync(this.#folder));
  }

  /** A session that was killed, or has lost its power, could not delete its files. */
  removeAbandoned(): void {
    for (const name of existsSync(this.#folder) ? guarded.readdirSync(this.#folder) : []) {
      const [, pid, started] = /^(\d+)-(\d+)-\d+$/.exec(name) ?? [];
      if (started !== undefined && !isRunning({ pid: Number(pid), started }))
        guarded.rmSync(`${this.#folder}/${name}`, { recursive: true, force: true });
    }
  }
}
