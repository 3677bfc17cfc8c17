// The clients of a lab: one that writes like an ordinary program and keeps the ledger, and others that
// overload the cluster, and a webhook's server. Each runs in its own process (`cairn lab work`), so that it does not
// slow down the lab's proxies.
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
import { type ApiRequest, callApi, readAccess } from "./api-client.ts";
import type { Lab } from "./lab.ts";
import { acknowledge, ledgerKey, ledgerValue } from "./ledger.ts";

export type Work =
  /** The ordinary client, with ten writes per second. */
  | { readonly kind: "ledger"; readonly via: readonly string[] }
  /** A `rate` of 0 means as fast as the cluster responds. */
  | {
      readonly kind: "writes";
      readonly clients: number;
      readonly valueBytes: number;
      readonly keys: number;
      readonly prefix: string;
      readonly rate?: number;
      /** Members that the clients use; all by default. */
      readonly via?: readonly string[];
    }
  /** Reads everything below the prefix in one response, repeatedly. */
  | { readonly kind: "big-reads"; readonly clients: number; readonly prefix: string }
  /** Watchers that stop reading after their first event. */
  | { readonly kind: "stalled-watchers"; readonly watchers: number; readonly prefix: string }
  | { readonly kind: "leases"; readonly perSecond: number; readonly ttlSeconds: number }
  /** Repeats a request to the API server. */
  | {
      readonly kind: "api-requests";
      readonly clients: number;
      readonly pauseMillis: number;
      readonly request: ApiRequest;
    }
  /** An admission webhook that allows everything. */
  | { readonly kind: "webhook" };

export type ClientReport = {
  readonly acknowledged: number;
  readonly failed: number;
  /** Duration of the last write. */
  readonly millis: number;
  readonly error: string;
};

const LEDGER_PAUSE_MILLIS = 100;
const WORK_MILLIS = 10_000;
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
      return await inParallel(work.clients, async () => {
        const own = lab.client();
        await forever(
          async () => void (await own.kv.get(work.prefix, { prefix: true, timeoutMillis: WORK_MILLIS })),
        );
      });
    case "stalled-watchers":
      return await watchWithoutReading(lab, work);
    case "leases":
      return await forever(async () => {
        const began = performance.now();
        const grants = Array.from({ length: work.perSecond }, async (_, at) => {
          const { id } = await client.lease.grant(work.ttlSeconds, { timeoutMillis: WORK_MILLIS });
          await client.kv.put(`/lab/sessions/${at}/${id}`, "session", {
            lease: id,
            timeoutMillis: WORK_MILLIS,
          });
        });
        await Promise.allSettled(grants);
        await pause(Math.max(0, 1000 - (performance.now() - began)));
      });
    case "api-requests": {
      const access = readAccess(lab.directory);
      return await inParallel(work.clients, () =>
        forever(async () => {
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
  for (let number = 1; ; number++) {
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
    await pause(LEDGER_PAUSE_MILLIS);
  }
}

async function writeRepeatedly(lab: Lab, work: Extract<Work, { kind: "writes" }>): Promise<void> {
  const { clients, valueBytes, keys, prefix, rate = 0, via = [] } = work;
  const value = "v".repeat(valueBytes);
  let sent = 0;
  const connections = Array.from({ length: Math.min(clients, CONNECTIONS_MAX) }, () => lab.client(...via));
  await inParallel(clients, async (at) => {
    const client = connections[at % connections.length]!;
    await forever(async () => {
      const began = performance.now();
      await client.kv.put(`${prefix}${sent++ % keys}`, value, { timeoutMillis: WORK_MILLIS });
      if (rate > 0) await pause(Math.max(0, (1000 * clients) / rate - (performance.now() - began)));
    });
  });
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

/** An overloaded cluster rejects some requests, which is intended. */
async function forever(step: () => Promise<void>): Promise<never> {
  for (;;) {
    try {
      await step();
    } catch {
      await pause(20);
    }
  }
}
