// A closed loop: a fixed number of clients, each sending its next request when the previous one has completed. The
// warm-up at the beginning is not counted. Failures are reported, never hidden.
import { Connection, type Target } from "./connection.ts";
import { Histogram } from "./histogram.ts";

export interface LoopOptions {
  /** The connections are distributed over the targets. */
  readonly targets: readonly Target[];
  readonly connections: number;
  readonly clients: number;
  readonly path: string;
  /** The request of the n-th call. The same buffer may be returned each time. */
  readonly request: (n: number) => Buffer;
  readonly warmMs: number;
  readonly runMs: number;
  /** Ends the measurement before `runMs` has passed. */
  readonly until?: () => Promise<void>;
  /** Called when the measurement begins. */
  readonly onStart?: () => void;
  /** Called when the measurement ends, before the last replies arrive. */
  readonly onStop?: () => void;
}

export interface LoopResult {
  readonly operations: number;
  readonly seconds: number;
  readonly latency: Histogram;
  readonly bytes: number;
}

class Client {
  readonly #connection: Connection;
  readonly #loop: Loop;
  #sentAt = 0;

  constructor(connection: Connection, loop: Loop) {
    this.#connection = connection;
    this.#loop = loop;
  }

  send(): void {
    this.#sentAt = performance.now();
    this.#connection.unary(this.#loop.options.path, this.#loop.nextRequest(), this);
  }

  onMessage(): void {
    // The message is ignored; only the completion of the call matters.
  }

  onEnd(failure: string | undefined): void {
    if (this.#loop.finished(this.#sentAt, failure)) this.send();
  }
}

class Loop {
  readonly options: LoopOptions;
  latency = new Histogram();
  #sent = 0;
  #open = 0;
  #counting = false;
  #stopped = false;
  #failure: string | undefined;
  #drained: () => void = () => {};

  constructor(options: LoopOptions) {
    this.options = options;
  }

  nextRequest(): Buffer {
    this.#open++;
    return this.options.request(this.#sent++);
  }

  /** Records a completed call. Returns true if the client should send the next one. */
  finished(sentAt: number, failure: string | undefined): boolean {
    this.#open--;
    if (failure !== undefined) this.#failure ??= failure;
    else if (this.#counting) this.latency.record(performance.now() - sentAt);
    if (!this.#stopped && this.#failure === undefined) return true;
    if (this.#open === 0) this.#drained();
    return false;
  }

  start(): void {
    this.latency = new Histogram();
    this.#counting = true;
    this.options.onStart?.();
  }

  async stop(): Promise<void> {
    this.#counting = false;
    this.options.onStop?.();
    const drained = new Promise<void>((resolve) => {
      this.#drained = resolve;
      setTimeout(resolve, 20_000).unref();
    });
    this.#stopped = true;
    if (this.#open > 0) await drained;
    if (this.#failure !== undefined) throw new Error(`${this.options.path} failed: ${this.#failure}`);
    if (this.#open > 0)
      throw new Error(`${this.options.path}: ${this.#open} calls got no response within 20 s`);
  }
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export async function openAll(targets: readonly Target[], count: number): Promise<Connection[]> {
  const connections: Connection[] = [];
  for (let i = 0; i < count; i++) connections.push(await Connection.open(targets[i % targets.length]!));
  return connections;
}

export async function closedLoop(options: LoopOptions): Promise<LoopResult> {
  const connections = await openAll(options.targets, options.connections);
  const loop = new Loop(options);
  try {
    for (let i = 0; i < options.clients; i++) new Client(connections[i % connections.length]!, loop).send();
    await sleep(options.warmMs);
    const bytesBefore = sum(connections);
    const began = performance.now();
    loop.start();
    await (options.until === undefined
      ? sleep(options.runMs)
      : Promise.race([sleep(options.runMs), options.until()]));
    const seconds = (performance.now() - began) / 1000;
    const bytes = sum(connections) - bytesBefore;
    await loop.stop();
    return { operations: loop.latency.total, seconds, latency: loop.latency, bytes };
  } finally {
    for (const connection of connections) connection.close();
  }
}

function sum(connections: readonly Connection[]): number {
  return connections.reduce((total, { received }) => total + received, 0);
}

/** Makes a fixed number of calls as fast as the server completes them. Returns the duration in seconds. */
export async function fixedCount(
  options: Omit<LoopOptions, "warmMs" | "runMs" | "onStart"> & {
    readonly count: number;
    readonly onProgress?: (done: number) => void;
    /** Receives the reply of the n-th call, which is valid only during this callback, and the call's duration. */
    readonly onReply?: (n: number, reply: Buffer, millis: number) => void;
  },
): Promise<number> {
  const connections = await openAll(options.targets, options.connections);
  const began = performance.now();
  let sent = 0;
  let done = 0;
  try {
    await new Promise<void>((resolve, reject) => {
      const next = (connection: Connection): void => {
        if (sent >= options.count) return;
        const [n, sentAt] = [sent++, performance.now()];
        const call = {
          onMessage: (reply: Buffer) => options.onReply?.(n, reply, performance.now() - sentAt),
          onEnd: (failure: string | undefined) => {
            if (failure !== undefined) return reject(new Error(`${options.path} failed: ${failure}`));
            done++;
            if (done % 10_000 === 0) options.onProgress?.(done);
            if (done === options.count) resolve();
            else next(connection);
          },
        };
        connection.unary(options.path, options.request(n), call, options.onReply !== undefined);
      };
      for (let i = 0; i < Math.min(options.clients, options.count); i++)
        next(connections[i % connections.length]!);
    });
  } finally {
    for (const connection of connections) connection.close();
  }
  return (performance.now() - began) / 1000;
}

/** Makes one call and returns the reply's message. */
export function callOn(connection: Connection, path: string, body: Buffer): Promise<Buffer> {
  return new Promise<Buffer>((resolve, reject) => {
    let reply: Buffer | undefined;
    const call = {
      onMessage: (message: Buffer) => {
        reply = Buffer.from(message);
      },
      onEnd: (failure: string | undefined) => {
        if (reply === undefined) reject(new Error(failure ?? "no reply"));
        else resolve(reply);
      },
    };
    connection.unary(path, body, call, true);
  });
}

/** Like callOn, with a new connection. */
export async function callOnce(target: Target, path: string, body: Buffer): Promise<Buffer> {
  const connection = await Connection.open(target);
  try {
    return await callOn(connection, path, body);
  } finally {
    connection.close();
  }
}
