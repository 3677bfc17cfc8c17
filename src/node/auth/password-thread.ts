// The Passwords port: one thread computes all hashes, one after the other, so that a flood of logins costs other
// requests little. A password that matched is recognized without a new hash, as long as it is not changed.
import { createHmac, randomBytes } from "node:crypto";
import type { Worker } from "node:worker_threads";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import type { Passwords } from "../../ports/credentials.ts";
import { startThread } from "../own-files.ts";
import type { PasswordJob, PasswordResult } from "./password-worker.ts";

const WORKER = new URL("./password-worker.js", import.meta.url);
/** More requests are refused: a hash takes about a tenth of a second, and clients wait some seconds. */
const WAITING_MAX = 64;
/** Users whose last password is recognized. */
const RECOGNIZED_MAX = 10_000;
/** The thread ends when it had nothing to do for so long. */
const IDLE_MILLIS = 60_000;

type Done = (result: string | boolean | EtcdError) => void;
type NewJob = PasswordJob extends infer Job ? (Job extends PasswordJob ? Omit<Job, "id"> : never) : never;

/** Tests pass another `worker` program that fails. */
export function passwordThread(worker: URL = WORKER): Passwords {
  const thread = new PasswordThread(worker);
  const recognized = new RecognizedPasswords();
  /** The callers of each running check: clients that log in at the same time share one hash. */
  const checks = new Map<string, ((result: boolean | EtcdError) => void)[]>();
  return {
    hash(password, cost, done): void {
      thread.run({ password, cost }, done as Done);
    },
    matches(password, hash, done): void {
      const digest = recognized.digest(password, hash);
      if (recognized.has(digest)) {
        queueMicrotask(() => done(true));
        return;
      }
      const callers = checks.get(digest);
      if (callers !== undefined) {
        callers.push(done);
        return;
      }
      checks.set(digest, [done]);
      thread.run({ password, hash }, (result) => {
        const waiting = checks.get(digest) ?? [];
        checks.delete(digest);
        if (result === true) recognized.add(digest);
        for (const each of waiting) (each as Done)(result);
      });
    },
  };
}

/**
 * Remembers a keyed digest of each password that matched, together with its hash. The key exists only in this
 * process's memory. A wrong password always costs a whole hash.
 */
class RecognizedPasswords {
  readonly #key = randomBytes(32);
  readonly #digests = new Set<string>();

  has(digest: string): boolean {
    return this.#digests.has(digest);
  }

  add(digest: string): void {
    for (const oldest of this.#digests) {
      if (this.#digests.size < RECOGNIZED_MAX) break;
      this.#digests.delete(oldest);
    }
    this.#digests.add(digest);
  }

  digest(password: string, hash: string): string {
    return createHmac("sha256", this.#key).update(`${hash}\0${password}`).digest("base64");
  }
}

class PasswordThread {
  readonly #program: URL;
  readonly #waiting = new Map<number, Done>();
  #worker: Worker | undefined;
  #idle: NodeJS.Timeout | undefined;
  #lastId = 0;

  constructor(program: URL) {
    this.#program = program;
  }

  run(job: NewJob, done: Done): void {
    if (this.#waiting.size >= WAITING_MAX) {
      queueMicrotask(() => done(errors.tooManyRequests));
      return;
    }
    const id = ++this.#lastId;
    this.#waiting.set(id, done);
    clearTimeout(this.#idle);
    this.#worker ??= this.#start();
    this.#worker.ref();
    this.#worker.postMessage({ id, ...job } satisfies PasswordJob);
  }

  #start(): Worker {
    const worker = startThread(this.#program);
    worker.on("message", ({ id, result }: PasswordResult) => {
      const done = this.#waiting.get(id);
      this.#waiting.delete(id);
      if (this.#waiting.size === 0) {
        // A thread without work does not keep the process alive.
        worker.unref();
        this.#endWhenIdle(worker);
      }
      done?.(result);
    });
    worker.on("error", (error) => this.#fail(worker, error));
    worker.on("exit", (code) => this.#fail(worker, new Error(`the thread ended with code ${code}`)));
    return worker;
  }

  #endWhenIdle(worker: Worker): void {
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => {
      this.#worker = undefined;
      void worker.terminate();
    }, IDLE_MILLIS).unref();
  }

  /** The next request starts another thread. */
  #fail(worker: Worker, error: Error): void {
    if (worker !== this.#worker) return;
    this.#worker = undefined;
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    const failure = etcdError(Code.Unavailable, `etcdserver: cannot check passwords: ${error.message}`);
    for (const done of waiting) done(failure);
  }
}
