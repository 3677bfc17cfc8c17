// The health probes and scrapes that every member of a real cluster gets. In a small cluster they are a noticeable
// part of the load.
import { Agent } from "node:https";
import { noResponse, request } from "../test/framework/http.ts";
import type { Session } from "./session.ts";

const PROBE_MS = 10_000;
const SCRAPE_MS = 30_000;
const SCRAPE_TIMEOUT_MS = 10_000;

/** Starts to monitor members under TLS, and returns the function that stops it. Failures are logged. */
export function monitor({ cluster, target, log }: Session): () => void {
  // Prometheus keeps its connection and asks for gzip. The kubelet connects again for each probe.
  const agent = new Agent({ keepAlive: true, ...target.tls });
  const scrape = { agent, timeout: SCRAPE_TIMEOUT_MS, headers: { "accept-encoding": "gzip" } };
  let isStopped = false;
  const timers = cluster.members.flatMap(({ name, server }) => {
    const check = (path: string, status: number): void => {
      if (status !== 200 && !isStopped) log(`${path} of ${name} FAILED: ${status || "no response"}`);
    };
    const url = `https://${target.host}:${server.options.httpPort}/metrics`;
    return [
      setInterval(async () => check("/health", await server.httpStatus("/health")), PROBE_MS),
      setInterval(
        async () => check("/metrics", (await request(url, scrape).catch(noResponse)).status),
        SCRAPE_MS,
      ),
    ];
  });
  return () => {
    isStopped = true;
    for (const timer of timers) clearInterval(timer);
    agent.destroy();
  };
}
