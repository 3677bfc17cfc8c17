// The thread that serves does not wait for a disk. strace delays every disk operation of one follower by a second, and
// names the thread that made it. The case counts the operations of the main thread, so no clock decides it.
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { filePath, logDirectory } from "../../../src/storage/log/files/paths.ts";
import { type Case, check, equal, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { callOn, callOnce, fixedCount } from "../../../test/framework/load/closed-loop.ts";
import { Connection } from "../../../test/framework/load/connection.ts";
import { bytesField, countField, message, numberField } from "../../../test/framework/load/protobuf.ts";
import {
  compact,
  keyOf,
  keyPrefix,
  keyPrefixEnd,
  paths,
  put,
  range,
} from "../../../test/framework/load/requests.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

/** Together they are larger than the block cache at its start. */
const OBJECTS = 2000;
const VALUE_BYTES = 4000;
const DELAYED = "pread64,preadv,pwrite64,pwritev,fdatasync,fsync,ftruncate,fallocate,rename,unlink,statfs";
const RECORDED = "openat,statx,getdents64,write,writev,access";
const FILE_KINDS = ["segment", "run", "footer", "image", "manifest"] as const;
const FILE_NUMBERS = 30;
const PROBE_PAUSE_MILLIS = 100;
const KVS_FIELD = 2;
const PREV_KV_OF_PUT = 4;
const NOTHING = Buffer.alloc(0);

const targetOf = ({ clientPort }: Server) => ({ host: "127.0.0.1", port: clientPort });

/**
 * The files that the member has or may create. strace needs their names, or it would also delay the reads of /proc, by
 * which the member tells a slow disk from a busy CPU.
 */
function filesOf({ logFile, options: { dataDir } }: Server): string[] {
  const future = FILE_KINDS.flatMap((kind) =>
    Array.from({ length: FILE_NUMBERS }, (_, number) => filePath(logDirectory(".", ""), number, kind)),
  );
  const names = [...readdirSync(dataDir, { recursive: true, encoding: "utf8" }), ...future];
  return [logFile, dataDir, ...names.flatMap((name) => [join(dataDir, name), join(dataDir, `${name}.tmp`)])];
}

/** Returns the operations on the member's files that its main thread has made during `body`, and the number of all. */
async function withSlowDisk(server: Server, body: () => Promise<void>): Promise<[string[], number]> {
  const { pid, logFile, options } = server;
  const output = `${logFile}.strace`;
  const filter = ["-e", `trace=${DELAYED},${RECORDED}`, "-e", `inject=${DELAYED}:delay_enter=1000000`];
  filter.push(...filesOf(server).map((path) => `--trace-path=${path}`));
  const strace = spawn("strace", ["-f", "-qq", "-y", "-s0", "-o", output, ...filter, "-p", `${pid}`], {
    stdio: "ignore",
  });
  const ended = once(strace, "exit");
  try {
    await until(async () => !/^TracerPid:\s0$/m.test(readFileSync(`/proc/${pid}/status`, "utf8")), "strace");
    await body();
  } finally {
    strace.kill();
    await ended;
  }
  const onFiles = readFileSync(output, "utf8")
    .split("\n")
    .filter((line) => line.includes(options.dataDir) || line.includes(`${logFile}>`));
  return [onFiles.filter((line) => line.startsWith(`${pid} `)), onFiles.length];
}

async function everyKindOfRequest(cluster: Cluster, member: ClusterMember): Promise<void> {
  const call = (path: string, body: Buffer) => callOnce(targetOf(member.server), path, body);
  const ctl = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await cluster.etcdctlAt(member, ["--command-timeout=5m", ...args]);
    equal(code, 0, `etcdctl ${args[0]}: ${stderr}`);
  };
  const list = async (byValue: boolean): Promise<void> => {
    const reply = await call(paths.range, range(keyPrefix, { end: keyPrefixEnd, byValue }));
    equal(countField(reply, KVS_FIELD), OBJECTS, "the keys of a list");
  };
  const connection = await Connection.open(targetOf(member.server));
  const watchFromStart = message(bytesField(1, keyPrefix), bytesField(2, keyPrefixEnd), numberField(3, 1));
  connection.stream(paths.watch, { onMessage() {}, onEnd() {} }, false)(bytesField(1, watchFromStart));
  try {
    await call(paths.range, range(keyOf(0)));
    await call(paths.put, message(put(keyOf(100), randomBytes(VALUE_BYTES)), numberField(PREV_KV_OF_PUT, 1)));
    await Promise.all([
      list(false),
      list(true),
      callOn(connection, paths.hashKv, NOTHING),
      ctl("snapshot", "save", `${member.server.logFile}.db`),
      ctl("endpoint", "status"),
      member.server.httpText("/metrics"),
      until(async () => connection.received > OBJECTS * VALUE_BYTES, "the watcher's events", 120_000),
    ]);
    await call(paths.compact, compact(OBJECTS, false));
  } finally {
    connection.close();
  }
}

async function followerWithSlowDisk(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  const follower = cluster.members.find((each) => each !== leader)!;
  const { server } = follower;
  await fixedCount({
    ...{ targets: [targetOf(leader.server)], connections: 1, clients: 50, path: paths.put },
    ...{ count: OBJECTS, request: (n) => put(keyOf((n * 7919) % OBJECTS), randomBytes(VALUE_BYTES)) },
  });
  await cluster.equalHashes();
  const { raftTerm } = (await cluster.status(leader))!;
  let [isOver, slowestMillis] = [false, 0];
  const probe = async (): Promise<void> => {
    for (; !isOver; await delay(PROBE_PAUSE_MILLIS)) {
      const began = performance.now();
      equal(await server.httpStatus("/livez"), 200, "/livez");
      slowestMillis = Math.max(slowestMillis, performance.now() - began);
    }
  };
  const [blocking, all] = await withSlowDisk(server, async () => {
    const requests = everyKindOfRequest(cluster, follower).finally(() => {
      isOver = true;
    });
    await Promise.all([probe(), requests]);
  });
  console.log(
    `        ${blocking.length} of ${all} disk operations blocked; the slowest /livez took ${Math.round(slowestMillis)} ms`,
  );
  check(all > 10, "the requests have used the disk");
  // The first slow read is how the member learns that its disk is slow.
  check(
    blocking.length <= 1,
    `the main thread has waited for the disk:\n${blocking.slice(0, 10).join("\n")}`,
  );
  equal((await cluster.status(await cluster.leader()))!.raftTerm, raftTerm, "the term");
  await cluster.equalHashes();
}

export const suite: Suite = {
  schedule: "weekly/failover",
  covers: ["src/storage/log/", "src/member/reads/", "src/member/consensus/", "src/node/logger/"],
};
export const cases: readonly Case[] = [
  {
    name: "slow disk: with every disk operation delayed by a second, a follower's main thread waits at most once",
    limitMs: 300_000,
    alone: true,
    longOnly: true,
    run: ({ subject }) => withCluster(times(3, subject), followerWithSlowDisk),
  },
];
