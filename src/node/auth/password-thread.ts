// Implements the Passwords port. One thread computes all hashes sequentially, so that a flood of logins has little
// effect on other requests. A password that has matched once is cached until it changes.
import { createHmac, randomBytes } from "node:crypto";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { RoundRobin } from "../../base/round-robin.ts";
import type { Passwords } from "../../ports/credentials.ts";
import { startThread, type Thread, type ThreadProgram, threadProgram } from "../process/thread.ts";
import type { PasswordJob, PasswordResult } from "./password-worker.ts";

/** Many users may log in at once after a restart. A hash takes about 100 ms, so few clients would wait for more. */
const WAITING_MAX = 1024;
/** Maximum number of users whose last password is cached. */
const RECOGNIZED_MAX = 10_000;
/** The thread exits after this idle time. Starting it again this often would cost less than 1% of a CPU core. */
const IDLE_MILLIS = 10_000;
/** The queue key of jobs that are not logins. */
const NO_HOST = "";

type Done = (result: string | boolean | EtcdError) => void;
type Waiting = { readonly job: PasswordJob; readonly done: Done };
type Check = { readonly callers: Set<Done>; readonly dequeue: () => boolean };

/** Tests pass a `worker` script that fails. */
export function passwordThread(
  worker: ThreadProgram = threadProgram("./password-worker.ts", import.meta.url),
): Passwords {
  const thread = new PasswordThread(worker);
  const recognized = new RecognizedPasswords();
  /** The callers that wait for each running password check. Identical concurrent logins share one hash computation. */
  const checks = new Map<string, Check>();
  const begin = (digest: string, host: string, job: PasswordJob): Check => {
    const callers = new Set<Done>();
    const dequeue = thread.run(host, job, (result) => {
      checks.delete(digest);
      if (result === true) recognized.add(digest);
      for (const each of callers) each(result);
    });
    return { callers, dequeue };
  };
  return {
    hash(password, cost, done, cancellation): void {
      const dequeue = thread.run(NO_HOST, { password, cost }, done as Done);
      cancellation?.listen(dequeue);
    },
    matches(password, hash, host, done, cancellation): void {
      const digest = recognized.digest(password, hash);
      if (recognized.has(digest)) {
        queueMicrotask(() => done(true));
        return;
      }
      const check = checks.get(digest) ?? begin(digest, host, { password, hash });
      checks.set(digest, check);
      check.callers.add(done as Done);
      cancellation?.listen(() => {
        check.callers.delete(done as Done);
        if (check.callers.size === 0 && check.dequeue()) checks.delete(digest);
      });
    },
  };
}

/**
 * Caches a keyed digest of each password that matched, with its bcrypt hash. The digest key exists only in this
 * process's memory. A wrong password always costs a full bcrypt computation.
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
  readonly #program: ThreadProgram;
  /** The client hosts take turns. */
  readonly #queues = new RoundRobin<Waiting, string>();
  #running: Waiting | undefined;
  #worker: Thread | undefined;
  #idle: NodeJS.Timeout | undefined;

  constructor(program: ThreadProgram) {
    this.#program = program;
  }

  /** Returns a function that removes the job if it is still waiting, and reports whether it was. */
  run(host: string, job: PasswordJob, done: Done): () => boolean {
    const waiting = { job, done };
    this.#queues.add(host, waiting);
    this.#refuseExcess(host);
    if (this.#running === undefined) this.#next();
    return () => this.#queues.delete(host, waiting);
  }

  /** When the queue is over its limit, rejects the newest job of the host with the most waiting jobs. */
  #refuseExcess(newest: string): void {
    const queues = this.#queues;
    if (queues.size + (this.#running === undefined ? 0 : 1) <= WAITING_MAX) return;
    let longest = newest;
    for (const host of queues.owners())
      if (queues.itemsOf(host).size > queues.itemsOf(longest).size) longest = host;
    const refused = [...queues.itemsOf(longest)].at(-1)!;
    queues.delete(longest, refused);
    queueMicrotask(() => refused.done(errors.tooManyRequests));
  }

  #next(): void {
    clearTimeout(this.#idle);
    this.#running = this.#queues.shift();
    if (this.#running === undefined) {
      // A thread without work does not keep the process alive.
      this.#worker?.unref();
      this.#idle = setTimeout(() => this.#end(), IDLE_MILLIS).unref();
      return;
    }
    this.#worker ??= this.#start();
    this.#worker.ref();
    this.#worker.postMessage(this.#running.job);
  }

  #start(): Thread {
    return startThread(this.#program, {
      name: "password",
      onMessage: (result: PasswordResult) => {
        const finished = this.#running;
        this.#next();
        finished?.done(result);
      },
      onEnd: (error) => this.#fail(error),
    });
  }

  #end(): void {
    this.#worker?.stop();
    this.#worker = undefined;
  }

  /** The next request starts another thread. */
  #fail(error: Error): void {
    const failed = [this.#running];
    while (!this.#queues.isEmpty) failed.push(this.#queues.shift());
    this.#worker = undefined;
    this.#running = undefined;
    const failure = etcdError(Code.Unavailable, `etcdserver: cannot check passwords: ${error.message}`);
    for (const each of failed) each?.done(failure);
  }
}
