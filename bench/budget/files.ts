// The operations of the budget that read a whole snapshot file: etcdutl's commands, and the first start after a restore.
// One more pass over the file shows in the system calls, and an object or a buffer more for each row in the bytes.
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFileSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { cursorOfRows, type Row } from "../../src/storage/bbolt/rows.ts";
import { backendBuckets } from "../../src/storage/etcdfile/backend-writer.ts";
import { encodeRevision } from "../../src/storage/etcdfile/key-row.ts";
import { writeDatabase } from "../../src/tools/datafile/database.ts";
import { NO_MEMBERS } from "../../src/tools/journal/state.ts";
import { encodeKeyValue } from "../../src/wire/generated/mvccpb.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { freePort } from "../../test/framework/ports.ts";
import { Server } from "../../test/framework/server.ts";
import { shippedNode } from "../shipped-node.ts";
import { type Cost, childrenIn, costOfTrace, straceCommand } from "./counts.ts";
import { SteppedCluster } from "./stepped-cluster.ts";

const KEYS = 10_000;
const VALUE = Buffer.alloc(1000, "v");
/** An optimizing compiler would remove a share of the allocations that depends on when it runs. */
const UNOPTIMIZED = ["--no-turbofan", "--no-maglev"];

/** `program` is a copy of bin/etcd, and `directory` takes the data. */
export async function measureFiles(program: string, directory: string): Promise<Record<string, Cost>> {
  const snapshot = join(directory, "snapshot.db");
  writeSnapshot(snapshot);
  const options = { name: "restored", dataDir: join(directory, "restored"), logLevel: "info" };
  const server = Server.plan({ label: "cairn", argv: [] }, options, await freePort(), await freePort());
  const etcdutl = commandCosts(join(dirname(program), "etcdutl"), directory);
  const member = [
    ...["--name=restored", `--data-dir=${options.dataDir}`, `--initial-cluster=restored=${server.peerUrl}`],
    `--initial-advertise-peer-urls=${server.peerUrl}`,
  ];
  return {
    "etcdutl snapshot status": etcdutl("snapshot", "status", snapshot),
    "etcdutl hashkv": etcdutl("hashkv", snapshot),
    "etcdutl snapshot restore": etcdutl("snapshot", "restore", snapshot, ...member),
    "first start after a restore": await measureStart(server, program),
  };
}

/** The keys come in no order, and half of the revisions are compacted. */
function writeSnapshot(path: string): void {
  function* rows(): Generator<Row> {
    for (let revision = 2; revision < KEYS + 2; revision++) {
      const key = Buffer.from(
        `/registry/pods/${createHash("sha256").update(`${revision}`).digest("hex").slice(0, 20)}`,
      );
      const pair = {
        key,
        value: VALUE,
        createRevision: revision,
        modRevision: revision,
        version: 1,
        lease: 0n,
      };
      yield { key: encodeRevision(revision, 0), value: encodeKeyValue(pair) };
    }
  }
  const tables = {
    ...NO_MEMBERS,
    ...{ consistentIndex: KEYS, term: 2, storageVersion: "3.7.0", clusterVersion: "3.7.0" },
    ...{ scheduledCompactRevision: KEYS / 2, finishedCompactRevision: KEYS / 2 },
    ...{ leases: [], authEnabled: undefined, authRevision: 0, users: [], roles: [] },
  };
  writeDatabase(
    path,
    backendBuckets(tables, () => cursorOfRows(rows())),
    createHash("sha256"),
  );
}

/** Returns a function that runs `program`, and counts what it does from its first line on. */
function commandCosts(program: string, directory: string): (...words: string[]) => Cost {
  for (const name of ["probe.cjs", "command-probe.cjs"])
    copyFileSync(join(projectRoot, "bench/budget", name), join(directory, name));
  const [trace, env] = [join(directory, "command.trace"), { PATH: process.env["PATH"] }];
  const [launcher, ...node] = shippedNode([]);
  // The first run on this Node writes the code cache.
  execFileSync(launcher!, [...node, program, "version"], { env });
  return (...words) => {
    const probe = ["--predictable", ...UNOPTIMIZED, "--require", join(directory, "command-probe.cjs")];
    const [strace, ...line] = [...straceCommand(trace), launcher!, ...node, ...probe, program, ...words];
    const { status, pid, output } = spawnSync(strace!, line, {
      env,
      stdio: ["ignore", "ignore", "pipe", "pipe"],
    });
    if (status !== 0) throw new Error(`${words.join(" ")} has failed:\n${output[2]}`);
    // Only the calls on the data count. Those on the program, and those of flock(1), differ between hosts.
    const traced = readFileSync(trace, "latin1");
    const children = childrenIn(traced);
    const own = traced
      .split("\n")
      .filter(
        (call) => /snapshot\.db|\/restored/.test(call) && !children.includes(Number.parseInt(call, 10)),
      );
    const cost = costOfTrace(own.join("\n"), pid, trace);
    [cost.counts.heapBytes, cost.counts.bufferBytes] = JSON.parse(`${output[3]}`);
    return cost;
  };
}

async function measureStart(server: Server, program: string): Promise<Cost> {
  const cluster = new SteppedCluster([server], program, UNOPTIMIZED);
  try {
    await cluster.runUntil(() => server.log().includes("ready to serve client requests"), "the start");
    return cluster.members[0]!.cost;
  } finally {
    await cluster.stop();
  }
}
