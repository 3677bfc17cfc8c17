// The benchmark `width`: every feature through each interface, once, on a small store and on one ten times as large.
// Each pair draws new keys and values, so that nothing can be tuned to them.
import { randomInt } from "node:crypto";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { makeRunDir, removeRunDir } from "../../test/framework/paths.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { Server } from "../../test/framework/server.ts";
import { median } from "../../test/framework/statistics.ts";
import type { Measures } from "../session.ts";
import { shippedNode } from "../shipped-node.ts";
import type { Comparison, ComparisonOptions, StandaloneWorkload } from "../workloads.ts";
import { audit, backupJobs, client, memberList, stoppedMember, testKit } from "./cairn-jobs.ts";
import {
  calls,
  catchUp,
  etcdctlLists,
  etcdutlHash,
  etcdutlReads,
  proxy,
  restart,
  restore,
  snapshotSave,
} from "./etcd-jobs.ts";
import { type Job, type Side, secondsOfCommand } from "./side.ts";

/** A job that takes longer than this many times as long on the larger store is named. */
const GROWTH_MAX = 13;

const EVERY_JOB: readonly Job[] = [
  ...calls("fill", "list whole", "list in pages", "list keys", "count", "newest ten", "last ten by key"),
  ...calls("sort by value", "list an old revision", "watch from the start", "open watches", "hash", "gets"),
  ...calls("gateway gets", "gateway list", "metrics", "send a snapshot"),
  ...[etcdctlLists, snapshotSave, etcdutlReads, restore, proxy, client, testKit],
  ...[...backupJobs, memberList, stoppedMember, audit, etcdutlHash, restart, catchUp],
  ...calls("grant leases", "list leases", "one lease with many keys", "values of 1 MB", "contended lock"),
  ...calls("gateway puts", "delete a watched prefix", "compact and defragment", "logins", "puts of a user"),
];

async function runSide(name: keyof Comparison, run: Run, options: ComparisonOptions): Promise<Measures> {
  const isCairn = name === "ours";
  const directory = join(run.directory, name);
  mkdirSync(directory);
  const server = await Server.start(isCairn ? options.command : options.other, {
    dataDir: join(directory, "data"),
    extra: ["--quota-backend-bytes", `${16 * 1024 ** 3}`],
    logLevel: "error",
  });
  const own = (program: Parameters<typeof ownProgram>[0]): string[] => [
    ...shippedNode([]),
    ownProgram(program),
  ];
  const side: Side = {
    ...{ isCairn, server, directory, keys: run.keys, seed: run.seed, cairn: own("cairn") },
    etcdctl: isCairn ? own("etcdctl") : [await peer("etcdctl")],
    etcdutl: isCairn ? own("etcdutl") : [await peer("etcdutl")],
  };
  const rows: Measures = {};
  try {
    for (const job of run.jobs)
      for (const [row, seconds] of Object.entries(await job(side))) {
        options.log(`${run.keys} keys, seed ${run.seed}, ${name}: ${row}, ${seconds.toFixed(2)} s`);
        rows[`${run.keys}: ${row}`] = seconds;
      }
    return rows;
  } finally {
    await server.kill();
    // Otherwise the kernel would still write this side's files while the other one is measured.
    rmSync(directory, { recursive: true });
  }
}

interface Run {
  readonly jobs: readonly Job[];
  readonly keys: number;
  readonly seed: number;
  readonly directory: string;
}

async function compare(jobs: readonly Job[], small: number, options: ComparisonOptions): Promise<Comparison> {
  await peer("width");
  const sizes = options.quick ? [small] : [small, 10 * small];
  const results: Comparison = { ours: [], peer: [] };
  for (let pair = 0; pair < options.pairs; pair++) {
    const ours: Measures = { "an empty Node": await secondsOfCommand(...shippedNode([]), "/dev/null") };
    const other: Measures = {};
    for (const keys of sizes) {
      const run = { jobs, keys, seed: randomInt(2 ** 31), directory: makeRunDir("bench-width") };
      Object.assign(ours, await runSide("ours", run, options));
      Object.assign(other, await runSide("peer", run, options));
      removeRunDir(run.directory);
    }
    results.ours.push(ours);
    results.peer.push(other);
  }
  if (!options.quick) logGrowth(results.ours, small, options.log);
  return results;
}

function logGrowth(runs: readonly Measures[], small: number, log: (text: string) => void): void {
  for (const name of Object.keys(runs[0]!).filter((one) => one.startsWith(`${small}:`))) {
    const large = name.replace(`${small}`, `${10 * small}`);
    const growth = median(runs.map((one) => one[large]! / one[name]!));
    if (growth > GROWTH_MAX)
      log(`${large} takes ${growth.toFixed(0)} times as long as with a tenth of the keys`);
  }
}

const SECONDS = { unit: "s", lessIsBetter: true };

export const widthWorkloads: readonly StandaloneWorkload[] = [
  { name: "width", metric: SECONDS, compare: (options) => compare(EVERY_JOB, 20_000, options) },
  {
    name: "last-resort",
    metric: SECONDS,
    onlyByName: true,
    compare: (options) => compare([...calls("fill"), snapshotSave, restore], 170_000, options),
  },
];
