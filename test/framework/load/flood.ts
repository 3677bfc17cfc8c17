// Sends a flood of requests from a separate thread, so that it does not delay the measuring client. Unlike in a closed
// loop, failed calls are counted by error, and the client continues.
import { setPriority } from "node:os";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { openAll } from "./closed-loop.ts";
import type { Connection } from "./connection.ts";
import { paths, put, range } from "./requests.ts";

export interface Flood {
  readonly port: number;
  readonly connections: number;
  /** The number of concurrent calls. */
  readonly clients: number;
  readonly kind: "put" | "list";
  /** Keys are written or listed below this prefix. */
  readonly prefix: string;
  readonly valueBytes: number;
  /** Calls per second, or 0 for no limit. */
  readonly rate: number;
  readonly seconds: number;
}

export interface Flooded {
  readonly answered: number;
  /** Failed calls by error message. */
  readonly failed: Readonly<Record<string, number>>;
}

const FLOOD_PRIORITY = 3;
const TICK_MILLIS = 5;
const KEYS = 5_000;

/** Runs the flood in a new thread, and resolves when it is over. */
export function flood(options: Flood): Promise<Flooded> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(new URL(import.meta.url), { workerData: options });
    worker.once("message", resolve);
    worker.once("error", reject);
  });
}

async function run(options: Flood): Promise<Flooded> {
  // On Linux this affects only the calling thread. The server and the measuring client get priority.
  setPriority(FLOOD_PRIORITY);
  const { port, clients, kind, prefix, valueBytes, rate, seconds } = options;
  const connections = await openAll([{ host: "127.0.0.1", port }], options.connections);
  const value = Buffer.alloc(valueBytes, "v");
  const list = range(Buffer.from(prefix), { end: Buffer.from(`${prefix}~`) });
  const failed: Record<string, number> = {};
  const ends = performance.now() + seconds * 1000;
  let answered = 0;
  let sent = 0;
  let open = 0;
  const send = (connection: Connection): void => {
    const body = kind === "list" ? list : put(Buffer.from(`${prefix}${sent % KEYS}`), value);
    sent++;
    open++;
    connection.unary(kind === "list" ? paths.range : paths.put, body, {
      onMessage: () => {},
      onEnd: (failure) => {
        open--;
        if (failure === undefined) answered++;
        else failed[failure] = (failed[failure] ?? 0) + 1;
        // A call on a closed connection fails immediately, so a client pauses after a failure.
        if (rate === 0 && performance.now() < ends)
          if (failure === undefined) send(connection);
          else setTimeout(() => send(connection), 100);
      },
    });
  };
  if (rate === 0) for (let i = 0; i < clients; i++) send(connections[i % connections.length]!);
  const began = performance.now();
  while (performance.now() < ends) {
    await new Promise((resolve) => setTimeout(resolve, TICK_MILLIS));
    const due = (rate * (performance.now() - began)) / 1000;
    while (sent < due && open < clients) send(connections[sent % connections.length]!);
  }
  for (const connection of connections) connection.close();
  return { answered, failed };
}

if (!isMainThread && parentPort !== null) parentPort.postMessage(await run(workerData as Flood));
