// Sends every large kind of request at once, to find out whether a member stays within its memory limit. Any call may be
// rejected, and the caller judges the counts. It uses Node's HTTP/2, because large messages need the streams' flow control.
import { randomBytes } from "node:crypto";
import { request as httpRequest } from "node:http";
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from "node:http2";
import { setTimeout as delay } from "node:timers/promises";
import { bytesField, fieldOf, message, numberField } from "./protobuf.ts";
import { compact, paths, put, txnOfPuts, watchCreate } from "./requests.ts";

/** How often the calls of each kind have ended in which way: "ok", or an error. */
export type Outcomes = Map<string, Map<string, number>>;

const CALL_MILLIS_MAX = 20_000;
/** How long a slow reader reads nothing, and a watcher watches. */
const HOLD_MILLIS = 4000;
/** Slow readers come in waves, because the other large responses wait while they fill the memory. */
const WAVE_MILLIS = 12_000;
const COMPACTION_MILLIS = 2000;
const RETRY_MILLIS = 100;
const LARGE = { prefix: "/large/", keys: 48, value: randomBytes(1_000_000) };
const PODS = { prefix: "/pods/", keys: 2000, value: randomBytes(5000) };
const KEYS_PER_TXN = 125;

const text = (value: string): Buffer => Buffer.from(value);
const endOf = (prefix: string): string => `${prefix.slice(0, -1)}0`;
const under = (prefix: string): Buffer =>
  message(bytesField(1, text(prefix)), bytesField(2, text(endOf(prefix))));
const largeKey = (n: number): Buffer => text(`${LARGE.prefix}${n % LARGE.keys}`);
const largePut = (n: number): Buffer => put(largeKey(n), LARGE.value);
const putsOf = (prefix: string, first: number, value: Buffer): Buffer =>
  txnOfPuts(Array.from({ length: KEYS_PER_TXN }, (_, i) => put(text(`${prefix}${first + i}`), value)));
const podPuts = (n: number): Buffer => putsOf(PODS.prefix, (n * KEYS_PER_TXN) % PODS.keys, PODS.value);
const reading = (range: Buffer): Buffer => bytesField(2, bytesField(1, range));
const limited = (prefix: string, limit: number): Buffer => message(under(prefix), numberField(3, limit));
/** Descending, by modification revision (3) or by value (4). */
const sorted = (range: Buffer, target: 3 | 4): Buffer =>
  message(range, numberField(5, 2), numberField(6, target));
const SMALL_WRITE = txnOfPuts([put(text("/written"), text("x"))]);
const PREVIOUS = { put: numberField(4, 1), delete: numberField(3, 1) };
const base64 = (bytes: Buffer | string): string => Buffer.from(bytes).toString("base64");
const jsonRange = (prefix: string): object => ({ key: base64(prefix), range_end: base64(endOf(prefix)) });
const JSON_VALUE = base64(LARGE.value);

/** A slow client reads nothing, and a watching one everything. Both leave after HOLD_MILLIS. */
type Reader = "prompt" | "slow" | "watching";

/** The connection of one kind of request to one member. It is opened again if the member has closed it. */
class Client {
  readonly #port: number;
  readonly #stopped: AbortSignal;
  #session: ClientHttp2Session | undefined;

  constructor(port: number, stopped: AbortSignal) {
    this.#port = port;
    this.#stopped = stopped;
    stopped.addEventListener("abort", () => this.#session?.destroy());
  }

  #open(path: string): ClientHttp2Stream {
    if (this.#session === undefined || this.#session.destroyed || this.#session.closed) {
      const options = { maxSessionMemory: 1000, settings: { initialWindowSize: 1 << 20 } };
      const session = connect(`http://127.0.0.1:${this.#port}`, options).on("error", () => {});
      this.#session = session.on("connect", () => session.destroyed || session.setLocalWindowSize(64 << 20));
    }
    const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" };
    return this.#session.request(headers).on("error", () => {});
  }

  grpc(
    path: string,
    body: Buffer,
    reader: Reader = "prompt",
    onData?: (bytes: Buffer) => void,
  ): Promise<string> {
    if (this.#stopped.aborted) return Promise.resolve("closed");
    const { promise, resolve } = Promise.withResolvers<string>();
    const stream = this.#open(path);
    let outcome = "closed";
    const read = (headers: Record<string, unknown>): void => {
      const status = headers["grpc-status"] ?? "0";
      outcome = status === "0" ? "ok" : decodeURIComponent(`${headers["grpc-message"]}`);
    };
    const timer = setTimeout(() => stream.destroy(), reader === "prompt" ? CALL_MILLIS_MAX : HOLD_MILLIS);
    stream.on("response", (headers) => (reader !== "prompt" || "grpc-status" in headers) && read(headers));
    stream.on("trailers", read).on("close", () => resolve(outcome));
    if (reader !== "slow") stream.on("data", onData ?? (() => {}));
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(body.length, 1);
    stream.write(prefix);
    if (path === paths.watch) stream.write(body);
    else stream.end(body);
    return promise.finally(() => clearTimeout(timer));
  }

  json(path: string, body: object, reader: Reader = "prompt"): Promise<string> {
    const { promise, resolve } = Promise.withResolvers<string>();
    const limit = AbortSignal.timeout(reader === "prompt" ? CALL_MILLIS_MAX : HOLD_MILLIS);
    const options = { method: "POST", agent: false, signal: AbortSignal.any([this.#stopped, limit]) };
    let outcome = "closed";
    const request = httpRequest(`http://127.0.0.1:${this.#port}/v3/${path}`, options, (response) => {
      const status = response.statusCode === 200 ? "ok" : `status ${response.statusCode}`;
      if (reader !== "prompt") outcome = status;
      response.on("error", () => {}).on("end", () => resolve(status));
      if (reader !== "slow") response.resume();
    });
    request.on("error", () => {}).on("close", () => setImmediate(() => resolve(outcome)));
    request.end(JSON.stringify(body));
    return promise;
  }
}

/** `call` gets a number that differs for each call of its kind. */
type Kind = { readonly workers: number; readonly call: (client: Client, n: number) => Promise<string> };

function calls(workers: number, path: string, body: (n: number) => Buffer, reader?: Reader): Kind {
  return { workers, call: (client, n) => client.grpc(path, body(n), reader) };
}

/** Writes `count` requests below a prefix, and deletes their keys with `prev_kv`. */
function deletes(count: number, path: string, write: (prefix: string, i: number) => Buffer): Kind {
  const call = async (client: Client, n: number): Promise<string> => {
    const prefix = `/deleted/${count}/${n}/`;
    await Promise.all(Array.from({ length: count }, (_, i) => client.grpc(path, write(prefix, i))));
    const outcome = await client.grpc(paths.deleteRange, message(under(prefix), PREVIOUS.delete));
    if (outcome !== "ok") await client.grpc(paths.deleteRange, under(prefix));
    return outcome;
  };
  return { workers: 1, call };
}

/** Keeps the history from filling the quotas. */
async function compactAll(client: Client): Promise<string> {
  await delay(COMPACTION_MILLIS);
  const parts: Buffer[] = [];
  const key = bytesField(1, text("/none"));
  const outcome = await client.grpc(paths.range, key, "prompt", (bytes) => parts.push(bytes));
  if (outcome !== "ok") return outcome;
  const header = fieldOf(Buffer.concat(parts).subarray(5), 1)!.bytes;
  return client.grpc(paths.compact, compact(fieldOf(header, 3)!.number, false));
}

function kindsOf(keysPrefix: string): Record<string, Kind> {
  const watch = (prefix: string): Buffer => watchCreate(text(prefix), text(endOf(prefix)), true);
  const written = (range: Buffer): Buffer => message(SMALL_WRITE, reading(range));
  const gets = (count: number): Buffer[] =>
    Array.from({ length: count }, (_, i) => reading(bytesField(1, largeKey(i))));
  const json = (workers: number, path: string, body: (n: number) => object, reader?: Reader): Kind => ({
    workers,
    call: (client, n) => client.json(path, body(n), reader),
  });
  return {
    puts: calls(32, paths.put, largePut),
    "puts with prev_kv": calls(8, paths.put, (n) => message(largePut(n), PREVIOUS.put)),
    "transactions of puts": calls(4, paths.txn, podPuts),
    "writes that read 2 MB": calls(8, paths.txn, () => message(SMALL_WRITE, ...gets(2))),
    "writes that read 2 MB, slowly": calls(32, paths.txn, () => message(SMALL_WRITE, ...gets(2)), "slow"),
    "writes that read up to 48 MB": calls(2, paths.txn, (n) => written(limited(LARGE.prefix, 1 + (n % 48)))),
    "writes that read many keys": calls(2, paths.txn, (n) => written(limited(keysPrefix, 500 << (n % 9)))),
    "deletes of large values": deletes(6, paths.put, (prefix, i) => put(text(prefix + i), LARGE.value)),
    "deletes of many keys": deletes(4, paths.txn, (prefix, i) => putsOf(prefix, i * KEYS_PER_TXN, text("x"))),
    gets: calls(8, paths.range, (n) => bytesField(1, largeKey(n))),
    "gets, slowly": calls(32, paths.txn, () => message(...gets(3)), "slow"),
    "lists of large values": calls(2, paths.range, () => under(LARGE.prefix)),
    "lists of many keys": calls(2, paths.range, () => under(keysPrefix)),
    pages: calls(4, paths.range, () => limited(PODS.prefix, 500)),
    "lists, slowly": calls(32, paths.range, () => under(LARGE.prefix), "slow"),
    "sorted lists of many keys": calls(2, paths.range, () => sorted(under(keysPrefix), 3)),
    "lists sorted by value": calls(2, paths.range, () => sorted(under(LARGE.prefix), 4)),
    "sorted lists, slowly": calls(8, paths.range, () => sorted(under(PODS.prefix), 3), "slow"),
    "streamed lists": calls(2, paths.rangeStream, () => under(LARGE.prefix)),
    "streamed lists, slowly": calls(8, paths.rangeStream, () => under(LARGE.prefix), "slow"),
    watches: calls(2, paths.watch, () => watch("/"), "watching"),
    "watches, slowly": calls(16, paths.watch, () => watch("/"), "slow"),
    "JSON puts": json(8, "kv/put", (n) => ({ key: base64(largeKey(n)), value: JSON_VALUE, prev_kv: true })),
    "JSON lists": json(2, "kv/range", () => jsonRange(PODS.prefix)),
    "JSON lists, slowly": json(8, "kv/range", () => jsonRange(LARGE.prefix), "slow"),
    "JSON watches, slowly": json(4, "watch", () => ({ create_request: jsonRange("/") }), "slow"),
    snapshots: calls(1, paths.snapshot, () => message(), "watching"),
    "snapshots, slowly": calls(2, paths.snapshot, () => message(), "slow"),
    hashes: calls(1, paths.hashKv, () => message()),
    compactions: { workers: 1, call: compactAll },
  };
}

/** Writes the values that the requests read. */
export async function writeLargeValues(port: number): Promise<void> {
  const stop = new AbortController();
  const client = new Client(port, stop.signal);
  const write = async (path: string, body: Buffer): Promise<void> => {
    const outcome = await client.grpc(path, body);
    if (outcome !== "ok") throw new Error(`${path} failed: ${outcome}`);
  };
  try {
    for (let n = 0; n < LARGE.keys; n++) await write(paths.put, largePut(n));
    for (let n = 0; n < PODS.keys / KEYS_PER_TXN; n++) await write(paths.txn, podPuts(n));
  } finally {
    stop.abort();
  }
}

/** Sends all kinds to each port until `stopped`, and counts in `outcomes`. `keysPrefix` has many small keys. */
export async function sendLargeRequests(
  ports: readonly number[],
  keysPrefix: string,
  outcomes: Outcomes,
  stopped: AbortSignal,
): Promise<void> {
  const running: Promise<void>[] = [];
  const began = performance.now();
  const pause = (millis: number): Promise<void> =>
    delay(millis, undefined, { signal: AbortSignal.any([stopped]) }).catch(() => {});
  for (const [name, { workers, call }] of Object.entries(kindsOf(keysPrefix))) {
    const counts = new Map<string, number>();
    outcomes.set(name, counts);
    let sent = 0;
    const work = async (client: Client): Promise<void> => {
      while (!stopped.aborted) {
        const outcome = (await call(client, sent++)).replace(/ \(\d+ vs\. \d+\)/, "");
        if (outcome === "ok" || !stopped.aborted) counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
        const nextWave = WAVE_MILLIS - ((performance.now() - began) % WAVE_MILLIS);
        if (name.endsWith("slowly")) await pause(nextWave);
        else if (outcome !== "ok") await pause(RETRY_MILLIS);
      }
    };
    for (const port of ports) {
      const client = new Client(port, AbortSignal.any([stopped]));
      for (let i = 0; i < workers / ports.length; i++) running.push(work(client));
    }
  }
  await Promise.all(running);
}
