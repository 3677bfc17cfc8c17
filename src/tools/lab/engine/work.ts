// The clients of a lab: one that writes like an ordinary program and keeps the ledger, and others that
// overload the cluster, and a webhook's server. Each runs in its own process (`cairn lab work`), so that it does not
// slow down the lab's proxies. A fault must be the same after an hour, so no client may add data without a limit: each
// has a fixed set of keys, and compacts their history. All pause while nobody uses the lab (idle.ts).
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../../base/error-text.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { replaceFile } from "../../lab-state/files.ts";
import { paths } from "../../lab-state/layout.ts";
import { callApi, readAccess } from "./api-client.ts";
import { whilePaused } from "./idle.ts";
import type { Lab } from "./lab.ts";
import { acknowledge, ledgerKey, ledgerValue } from "./ledger.ts";
import { READER, type Work } from "./work-kinds.ts";

export type ClientReport = {
  readonly acknowledged: number;
  readonly failed: number;
  /** Duration of the last write. */
  readonly millis: number;
  readonly error: string;
};

/** All writes of the ledger take about 2 MB, which fits into the smallest quota of a lesson. */
const LEDGER = { fastWrites: 600, fastMillis: 100, writesMax: 10_000, slowMillis: 1000 };
/** A client compacts what it writes in this time. With longer intervals, the database would seem to be filling up. */
const HISTORY_SECONDS = 2;
/** A light load compacts less often, because a compaction is more work than its writes. */
const HISTORY_BYTES_MIN = 256 << 10;
/** The approximate size of a revision without its value. */
const REVISION_BYTES = 200;
const SESSIONS = "/lab/sessions/";
const WORK_MILLIS = 10_000;
const RETRY_MILLIS = 200;
/** Writers beyond this number share connections, to leave CPU time for the members. */
const CONNECTIONS_MAX = 20;

export async function runWork(lab: Lab, work: Work): Promise<void> {
  const client = lab.client(...(work.kind === "ledger" ? work.via : []));
  switch (work.kind) {
    case "ledger":
      return await keepLedger(lab, client);
    case "writes":
      return await writeRepeatedly(lab, work);
    case "big-reads":
      process.title = READER;
      return await inParallel(work.clients, async () => {
        const own = lab.client(...work.via);
        await repeat(
          lab,
          async () => void (await own.kv.get(work.prefix, { prefix: true, timeoutMillis: WORK_MILLIS })),
        );
      });
    case "stalled-watchers":
      return await watchWithoutReading(lab, work);
    case "leases":
      return await grantLeases(lab, client, work);
    case "api-requests": {
      const access = readAccess(lab.directory);
      return await inParallel(work.clients, () =>
        repeat(lab, async () => {
          await pause(work.pauseMillis);
          await callApi(access, "operator", work.request);
        }),
      );
    }
    case "webhook":
      return await serveWebhook(lab);
  }
}

async function serveWebhook({ directory }: Lab): Promise<void> {
  const read = (name: string): Buffer => readFileSync(join(paths(directory).kubernetes, name));
  const server = createServer({ cert: read("server.crt"), key: read("server.key") }, (request, response) => {
    void json(request)
      .then((body) => {
        const { request: asked, ...review } = body as { request: { uid: string } };
        response.setHeader("content-type", "application/json");
        response.end(JSON.stringify({ ...review, response: { uid: asked.uid, allowed: true } }));
      })
      .catch(() => response.destroy());
  });
  const { hostname, port } = new URL(readAccess(directory).webhook);
  await once(server.listen(Number(port), hostname), "close");
}

async function keepLedger(lab: Lab, client: ServiceClient): Promise<void> {
  const { ledger, clientReport } = paths(lab.directory);
  const { seed } = lab.state;
  let report: ClientReport = { acknowledged: 0, failed: 0, millis: 0, error: "" };
  for (let number = 1; report.acknowledged < LEDGER.writesMax; number++) {
    await whilePaused(lab.directory);
    const began = performance.now();
    const done = { ...report, millis: 0 };
    try {
      await client.kv.put(ledgerKey(number), ledgerValue(number, seed), {
        timeoutMillis: 2000,
      });
      acknowledge(ledger, number);
      report = { ...done, acknowledged: report.acknowledged + 1, error: "" };
    } catch (error) {
      report = { ...done, failed: report.failed + 1, error: errorText(error) };
    }
    report = { ...report, millis: Math.round(performance.now() - began) };
    replaceFile(clientReport, JSON.stringify(report));
    await pause(report.acknowledged < LEDGER.fastWrites ? LEDGER.fastMillis : LEDGER.slowMillis);
  }
}

async function writeRepeatedly(lab: Lab, work: Extract<Work, { kind: "writes" }>): Promise<void> {
  const { clients, valueBytes, keys, prefix, rate, total, via = [] } = work;
  const value = "v".repeat(valueBytes);
  const connections = Array.from({ length: Math.min(clients, CONNECTIONS_MAX) }, () => lab.client(...via));
  const history =
    total === undefined ? new History(connections[0]!, rate * (valueBytes + REVISION_BYTES)) : undefined;
  let sent = 0;
  await inParallel(clients, (at) => {
    const client = connections[at % connections.length]!;
    const write = async (): Promise<void> => {
      const began = performance.now();
      await history?.makeRoom(valueBytes + REVISION_BYTES);
      await client.kv.put(`${prefix}${sent++ % keys}`, value, { timeoutMillis: WORK_MILLIS });
      await pause(Math.max(0, (1000 * clients) / rate - (performance.now() - began)));
    };
    return repeat(lab, write, () => sent >= (total ?? Number.POSITIVE_INFINITY));
  });
}

async function grantLeases(
  lab: Lab,
  client: ServiceClient,
  { perSecond, ttlSeconds }: Extract<Work, { kind: "leases" }>,
): Promise<void> {
  const history = new History(client, 2 * perSecond * REVISION_BYTES);
  const options = { timeoutMillis: WORK_MILLIS };
  await repeat(lab, async () => {
    const began = performance.now();
    // etcd revokes at most 1,000 leases per second, so expired ones would pile up.
    const { count } = await client.kv.get(SESSIONS, { prefix: true, countOnly: true, ...options });
    const grants = count > perSecond * (ttlSeconds + 2) ? 0 : perSecond;
    // The key of a lease has two revisions: its creation and its deletion.
    await history.makeRoom(2 * grants * REVISION_BYTES);
    const sessions = Array.from({ length: grants }, async (_, at) => {
      const { id } = await client.lease.grant(ttlSeconds, options);
      await client.kv.put(`${SESSIONS}${at}/${id}`, "session", { lease: id, ...options });
    });
    await Promise.allSettled(sessions);
    await pause(Math.max(0, 1000 - (performance.now() - began)));
  });
}

/** Limits the history that a client leaves behind. */
class History {
  readonly #client: ServiceClient;
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(client: ServiceClient, bytesPerSecond: number) {
    this.#bytesMax = Math.max(HISTORY_BYTES_MIN, HISTORY_SECONDS * bytesPerSecond);
    this.#client = client;
  }

  /** Called before a write. The writer that reaches the limit compacts, and the others go on. */
  async makeRoom(bytes: number): Promise<void> {
    this.#bytes += bytes;
    if (this.#bytes < this.#bytesMax) return;
    this.#bytes = 0;
    const { header } = await this.#client.kv.get("/lab", { timeoutMillis: WORK_MILLIS });
    await this.#client.kv.compact(header!.revision, { timeoutMillis: WORK_MILLIS });
  }
}

async function watchWithoutReading(
  lab: Lab,
  { watchers, prefix }: Extract<Work, { kind: "stalled-watchers" }>,
): Promise<void> {
  const client = lab.client("m1");
  const held = Array.from({ length: watchers }, () => client.watch(prefix, { prefix: true }));
  // A second client writes a key. When every watcher has received an event, this process blocks and stops reading.
  await Promise.all(held.map((watcher) => watcher.next()));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}

async function inParallel(count: number, run: (at: number) => Promise<void>): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, at) => run(at)));
}

/** The loop of every load. An overloaded cluster rejects some requests, which is intended. */
async function repeat(
  { directory }: Lab,
  step: () => Promise<void>,
  isDone = (): boolean => false,
): Promise<void> {
  while (!isDone()) {
    await whilePaused(directory);
    await step().catch(() => pause(RETRY_MILLIS));
  }
}
