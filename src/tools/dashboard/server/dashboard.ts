// The dashboard's HTTP server. Calls are POST /api/NAME with JSON. A call that fails, as is usual during an election,
// still has status 200, with `error` and `kind`. A call never holds a concurrency slot during client I/O.
import type { IncomingMessage, ServerResponse } from "node:http";
import { socketOf } from "../../../node/http1/connection.ts";
import { createHttpServer, type HttpServer } from "../../../node/http1/server.ts";
import { PendingConnections } from "../../../node/listener/pending-connections.ts";
import { exceptionHandlerOf } from "../../../node/net/containment.ts";
import { sendText, serveAsset } from "./assets.ts";
import type { Context } from "./context.ts";
import { deletion } from "./deletion.ts";
import { Failure, failureOf } from "./failure.ts";
import { hasToken, refusalOf } from "./guard.ts";
import { access, lease, leases } from "./inventory.ts";
import { current, head, history, value, write } from "./key.ts";
import { Pacer } from "./pacer.ts";
import { type Query, queryBytes, readQuery } from "./query.ts";
import { Sampler } from "./sampler.ts";
import { list, search, usage } from "./scan.ts";
import type { Source } from "./source.ts";
import { Throttle } from "./throttle.ts";
import { Transfers } from "./transfers.ts";
import { Viewers } from "./viewers.ts";

export type DashboardOptions = {
  readonly sources: readonly Source[];
  readonly writable: boolean;
  readonly forbidsSecrets: boolean;
  readonly hosts: readonly string[];
  /** The access token that every call must carry; "" for none. */
  readonly token: string;
  /** How long browsers share one sample before a new sample is taken. */
  readonly sampleMillis?: number;
  /** How often the plots get a point while no page is open. */
  readonly recordMillis?: number;
};

/** Slightly less than the page's polling interval. */
const SAMPLE_MILLIS = 4800;
const RECORD_MILLIS = 20_000;
const CALLS_MAX = 64;
/** At this limit the connection with the oldest request is closed, so that idle connections cannot lock users out. */
const CONNECTIONS_MAX = 256;
const HEADER_TIMEOUT_MILLIS = 60_000;
/** A browser that neither sends nor reads for this time is disconnected. */
const STALL_MILLIS = 30_000;
/** JSON encoding can double the size of a 1.5 MiB value. */
const BODY_BYTES_MAX = { write: 4 << 20, read: 256 << 10 } as const;
const HANDLERS = new Map<string, (context: Context) => Promise<object>>(
  Object.entries({
    list,
    search,
    usage,
    head,
    value,
    current,
    history,
    deletion,
    write,
    leases,
    lease,
    access,
  }),
);

export class Dashboard {
  /** The caller makes it listen, or passes it connections. */
  readonly server: HttpServer = createHttpServer((request, response) => this.#handle(request, response), {
    headerTimeoutMillis: HEADER_TIMEOUT_MILLIS,
  });
  readonly #connections = new PendingConnections(CONNECTIONS_MAX);
  readonly #options: DashboardOptions;
  readonly #clusters = new Map<string, { viewers: Viewers; sampler: Sampler; pacer: Pacer }>();
  readonly #throttle = new Throttle();
  readonly #transfers = new Transfers();
  #calls = 0;

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.server.on("connection", (socket) => this.#connections.add(socket));
    const { sources, sampleMillis = SAMPLE_MILLIS, recordMillis = RECORD_MILLIS } = options;
    for (const source of sources)
      this.#clusters.set(source.name, {
        viewers: new Viewers(source, sampleMillis),
        sampler: new Sampler(source, sampleMillis, recordMillis),
        pacer: new Pacer(),
      });
  }

  #handle(request: IncomingMessage, response: ServerResponse): void {
    this.#connections.refresh(socketOf(request));
    const delay = this.#throttle.delayAt(performance.now());
    const serve = (): void => void this.#serve(request, response).catch(exceptionHandlerOf(request));
    if (delay === undefined) request.socket.destroy();
    else if (delay === 0) serve();
    else setTimeout(serve, delay).unref();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const refusal = refusalOf(request, "encrypted" in socketOf(request), this.#options.hosts);
    if (refusal !== undefined) sendText(response, 403, refusal);
    else if (request.method !== "POST") serveAsset(request, response);
    else await this.#call(request, response);
  }

  async close(): Promise<void> {
    this.server.close().closeAllConnections();
    for (const { sampler } of this.#clusters.values()) sampler.close();
    for (const { viewers } of this.#clusters.values()) await viewers.close();
    for (const source of this.#options.sources) await source.close();
  }

  async #call(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { socket } = request;
    if (socket.destroyed) return;
    const closed = new AbortController();
    response.setTimeout(STALL_MILLIS).once("close", () => {
      this.#transfers.end(response);
      if (!response.writableEnded) closed.abort();
    });
    const result = await this.#read(request, response, closed.signal).catch((error: unknown) => {
      if (error instanceof Failure) return { kind: error.kind, error: error.message };
      throw error;
    });
    if (socket.destroyed) return;
    const text = JSON.stringify(result);
    this.#transfers.begin(response, Buffer.byteLength(text));
    sendText(response, 200, text, "application/json");
  }

  async #read(request: IncomingMessage, response: ServerResponse, signal: AbortSignal): Promise<object> {
    const { writable, forbidsSecrets, token } = this.#options;
    if (!hasToken(request, token))
      throw new Failure("token", "Open the link that cairn dashboard printed: it contains the access token.");
    const name = request.url!.replace(/^\/api\//, "");
    if (name === "setup") return { clusters: [...this.#clusters.keys()], writable, forbidsSecrets };
    if (name === "write" && !writable)
      throw new Failure("denied", "The dashboard is read-only. Start it with --allow-writes.");
    this.#transfers.begin(response, queryBytes(request, BODY_BYTES_MAX[name === "write" ? "write" : "read"]));
    const query = await readQuery(request);
    this.#transfers.end(response);
    if (this.#calls >= CALLS_MAX) throw new Failure("busy", "The dashboard is busy. Try again in a moment.");
    this.#calls++;
    try {
      return await this.#respond(name, query, signal);
    } catch (error) {
      throw failureOf(error);
    } finally {
      this.#calls--;
    }
  }

  async #respond(name: string, query: Query, signal: AbortSignal): Promise<object> {
    const cluster = this.#clusters.get(query.text("cluster"));
    if (cluster === undefined)
      throw new Failure("invalid", "There is no such cluster. Choose one from the list.");
    const { viewers, sampler, pacer } = cluster;
    if (name === "login") return { session: await viewers.login(query.text("user"), query.text("password")) };
    if (name === "logout") return viewers.logout(query.text("session")).then(() => ({}));
    const viewer = viewers.get(query.text("session"));
    const { client, user, openServices } = viewer;
    await viewer.checkEndpoints();
    if (name === "overview")
      return await viewer.admit().then(
        async (roster) => viewer.overviewOf(await sampler.get(roster)),
        async (error) => (await sampler.withoutLogin()) ?? Promise.reject(error),
      );
    const handler = HANDLERS.get(name);
    if (handler === undefined) throw new Failure("invalid", "There is no such call. Reload the page.");
    const { forbidsSecrets } = this.#options;
    return await handler({ client, openServices, user, query, pacer, signal, forbidsSecrets });
  }
}
