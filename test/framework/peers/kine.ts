// A temporary kine, the etcd shim of k3s, on loopback.

import { freePort } from "../ports.ts";
import { runCommand, tail } from "../process/command.ts";
import { until } from "../until.ts";
import { peer } from "./go-programs.ts";

/** As long as the longest case. */
const LIFETIME_MS = 3 * 3_600_000;

/** Runs `body` with a kine on the database at `url`. kine has exited when this resolves. */
export async function withKine<T>(
  url: string,
  body: (kine: { readonly endpoint: string }) => Promise<T>,
  more: readonly string[] = [],
): Promise<T> {
  const endpoint = `127.0.0.1:${await freePort()}`;
  const stop = new AbortController();
  const flags = [`--endpoint=${url}`, `--listen-address=${endpoint}`, "--metrics-bind-address=0", ...more];
  let log = "";
  const ended = runCommand([await peer("kine"), ...flags], {
    signal: stop.signal,
    timeoutMs: LIFETIME_MS,
  }).then(({ stderr }) => {
    log = tail(stderr);
  });
  try {
    const get = [await peer("etcdctl"), `--endpoints=${endpoint}`, "get", "/registry/health"];
    await until(async () => (await runCommand(get)).code === 0, { what: "kine's start", logs: () => log });
    return await body({ endpoint });
  } finally {
    stop.abort();
    await ended;
  }
}
