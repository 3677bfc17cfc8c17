// Flips bits in files that a real etcd wrote: a data directory that is imported, and a snapshot that is restored. The
// corruption must either be harmless or cause an error that names the file. Wrong data must never be served.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { usedBytes } from "../../../src/sim/flips.ts";
import { DATA_DIRECTORY } from "../../../src/sim/machine.ts";
import { type Case, type Settings, type Suite, withServer } from "../../../test/framework/case.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import type { Target } from "../../../test/framework/load/connection.ts";
import { paths, put } from "../../../test/framework/load/requests.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { flipEachKind } from "./flip-campaign.ts";

const PUTS = 300;
const KEYS = 60;
/** Makes etcd write .snap files frequently. */
const FLAGS = ["--snapshot-count", "100"];
/** How many bytes of a WAL file's preallocated zero tail are kept. */
const END_BYTES = 8192;

async function fill(server: Server): Promise<void> {
  const target: Target = { host: "127.0.0.1", port: server.clientPort };
  const etcdctl = [await peer("etcdctl"), ...server.clientFlags];
  for (let n = 0; n < PUTS; n++) {
    const value = `${n}.${"v".repeat((n * 37) % 600)}`;
    await callOnce(target, paths.put, put(Buffer.from(`key${n % KEYS}`), Buffer.from(value)));
  }
  const granted = await mustRun([...etcdctl, "lease", "grant", "100000"]);
  await mustRun([...etcdctl, "put", "leased", "x", "--lease", granted.split(" ")[1]!]);
  await mustRun([...etcdctl, "del", "key1"]);
  await mustRun([...etcdctl, "txn"], { input: 'ver("key2") > "0"\n\nput t1 a\nput t2 b\ndel key3\n\n\n' });
  await mustRun([...etcdctl, "compaction", "150", "--physical"]);
  for (let n = 0; n < 5; n++) await mustRun([...etcdctl, "put", `last${n}`, `value ${n}`]);
}

/** Returns the files of a stopped or killed member, keyed by their paths on a simulated host. */
function filesOf(dataDir: string): Map<string, Uint8Array> {
  const files = new Map<string, Uint8Array>();
  for (const name of readdirSync(dataDir, { recursive: true, encoding: "utf8" }).sort()) {
    if (!/(\.wal|\.snap|\/db)$/.test(name)) continue;
    const bytes = new Uint8Array(readFileSync(join(dataDir, name)));
    const length = name.endsWith(".wal")
      ? Math.min(bytes.length, usedBytes(bytes) + END_BYTES)
      : bytes.length;
    files.set(`${DATA_DIRECTORY}/${name}`, bytes.slice(0, length));
  }
  return files;
}

function kindOfEtcd(path: string): string {
  return path.endsWith("/db") ? "database" : path.endsWith(".wal") ? "log" : "raft snapshot";
}

async function imports({ rounds, seed, quick }: Settings): Promise<void> {
  for (const end of quick ? (["kill"] as const) : (["stop", "kill"] as const)) {
    await withServer(await realEtcd(), { extra: FLAGS }, async (server) => {
      await fill(server);
      await server[end]();
      await flipEachKind({
        title: `one flipped bit each in the files of an etcd after its ${end}`,
        files: filesOf(server.options.dataDir),
        kindOf: kindOfEtcd,
        rounds: quick ? 3 : rounds,
        seed,
      });
    });
  }
}

export const suite: Suite = { schedule: "weekly/storage", covers: ["src/storage/"] };
export const cases: readonly Case[] = [
  {
    name: "storage import: a flipped bit in an etcd data directory is harmless or reported with the file's name",
    limitMs: 1_800_000,
    run: imports,
  },
];
