// Members whose keys take 95 % of their memory quota get every large kind of request at once. They may make a request
// wait or reject it, but the kernel must not kill them, and afterwards they must agree and accept large writes again.
import { setTimeout as delay } from "node:timers/promises";
import { type Case, check, type Settings, type Suite, say } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { fixedCount } from "../../../test/framework/load/closed-loop.ts";
import {
  type Outcomes,
  sendLargeRequests,
  writeLargeValues,
} from "../../../test/framework/load/large-requests.ts";
import { paths, put, txnOfPuts } from "../../../test/framework/load/requests.ts";
import { withMemoryLimit } from "../../../test/framework/memory-limit.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { memoryReader } from "../../../test/framework/process/process-usage.ts";
import type { Server, ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const MIB = 2 ** 20;
const QUOTA_USED = 0.95;
const KEYS_PREFIX = "/keys/";
const KEYS_PER_TXN = 125;
const KEY_BYTES = 200;
/** More than a key takes of the memory quota, so that no round of the fill overshoots. */
const KEY_MEMORY_BYTES = 400;
const SECONDS = { short: 8, full: 120 };
/** On a slow machine the short form lasts longer, so that no member passes by serving nothing. */
const PUTS_MIN = 8;
const WAIT_MILLIS = 120_000;
const SAMPLE_MILLIS = 10;
/** No election is wanted on a crowded machine, and the history of the large values must fit between two compactions. */
const OPTIONS = {
  extra: ["--heartbeat-interval=200", "--election-timeout=4000", `--quota-backend-bytes=${8 * 2 ** 30}`],
};

async function quotaUsed(server: Server): Promise<number> {
  return (await server.metrics())["cairn_memory_quota_used_ratio"]!;
}

async function fillQuota(server: Server, memoryBytes: number): Promise<void> {
  const targets = [{ host: "127.0.0.1", port: server.clientPort }];
  let keys = 0;
  const next = (): Buffer =>
    put(Buffer.from(`${KEYS_PREFIX}${keys++}/`.padEnd(KEY_BYTES, "k")), Buffer.of(1));
  const request = (): Buffer => txnOfPuts(times(KEYS_PER_TXN, 0).map(next));
  for (let used = 0; used < QUOTA_USED; used = await quotaUsed(server)) {
    const count = Math.ceil(((QUOTA_USED - used) * memoryBytes) / 4 / KEY_MEMORY_BYTES / KEYS_PER_TXN);
    await fixedCount({ targets, connections: 1, clients: 8, path: paths.txn, count, request });
  }
}

/** Returns the highest unreclaimable memory of each member in MiB. Ends early if one of them exits. */
async function peaksUntil(servers: readonly Server[], isDone: () => boolean): Promise<number[]> {
  const readers = servers.map(({ pid }) => memoryReader(pid, "RssAnon"));
  let peaks = times(servers.length, 0);
  while (!isDone() && servers.every(({ running }) => running)) {
    peaks = peaks.map((peak, i) => Math.max(peak, Math.round(readers[i]!())));
    await delay(SAMPLE_MILLIS);
  }
  return peaks;
}

function report(outcomes: Outcomes): void {
  for (const [kind, counts] of outcomes)
    say(
      `${kind}: ${[...counts].map(([outcome, count]) => `${count} ${outcome}`).join(", ") || "none ended"}`,
    );
}

async function survive(cluster: Cluster, memoryBytes: number, quick: boolean): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  const ports = servers.map(({ clientPort }) => clientPort);
  await writeLargeValues(ports[0]!);
  await fillQuota(servers[0]!, memoryBytes);
  const used = await quotaUsed(servers[0]!);
  const stop = new AbortController();
  const outcomes: Outcomes = new Map();
  const load = sendLargeRequests(ports, KEYS_PREFIX, outcomes, stop.signal);
  const end = performance.now() + 1000 * (quick ? SECONDS.short : SECONDS.full);
  const puts = (): number => outcomes.get("puts")?.get("ok") ?? 0;
  const peaks = await peaksUntil(servers, () => performance.now() >= end && (!quick || puts() >= PUTS_MIN));
  stop.abort();
  await load;
  report(outcomes);
  say(`${Math.round(100 * used)} % of the memory quota; peaks of ${peaks.join(", ")} MiB unreclaimable`);
  for (const { name, server } of cluster.members) check(server.running, `the kernel has not killed ${name}`);
  // A member may still be busy with what the load has sent, and reject a write for some seconds.
  const acceptsWrites = (port: number): Promise<boolean> =>
    writeLargeValues(port).then(
      () => true,
      () => false,
    );
  for (const port of ports)
    await until(() => acceptsWrites(port), "large writes after the load", WAIT_MILLIS);
  await cluster.equalHashes(WAIT_MILLIS);
}

/** Gives each member a cgroup of its own. */
function withLimits(
  subject: ServerCommand,
  limits: readonly number[],
  body: (commands: ServerCommand[]) => Promise<void>,
): Promise<void> {
  const [first, ...rest] = limits;
  if (first === undefined) return body([]);
  return withMemoryLimit(subject, first, (limited) =>
    withLimits(subject, rest, (others) => body([limited, ...others])),
  );
}

function run({ subject, quick }: Settings, members: number, memoryBytes: number): Promise<void> {
  return withLimits(subject, times(members, memoryBytes), (commands) =>
    withCluster(commands, (cluster) => survive(cluster, memoryBytes, quick), OPTIONS),
  );
}

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [CGROUPS],
  covers: ["src/base/held-memory.ts", "src/core/apply/", "src/node/process/", "src/server/", "src/service/"],
};
export const cases: readonly Case[] = [160, 256, 512].flatMap((mib) =>
  [1, 3].map(
    (members): Case => ({
      name: `large requests: ${members === 1 ? "one member survives" : "three members survive"} in ${mib} MiB`,
      limitMs: 900_000,
      alone: true,
      longOnly: mib > 160 || members > 1,
      run: (settings) => run(settings, members, mib * MIB),
    }),
  ),
);
