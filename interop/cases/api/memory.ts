// Checks that memory stays bounded while a hundred slow readers request 200 MB each. Checks that disk use stays bounded
// while ten times the quota is written and live data is a quarter of the quota. A real etcd is exempt, because it
// builds each response in memory.
import { spawnSync } from "node:child_process";
import { type ClientHttp2Session, connect } from "node:http2";
import { setTimeout as delay } from "node:timers/promises";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { callOnce, fixedCount } from "../../../test/framework/load/closed-loop.ts";
import { fieldOf } from "../../../test/framework/load/protobuf.ts";
import {
  compact,
  keyOf,
  keyPrefix,
  keyPrefixEnd,
  paths,
  put,
  range,
} from "../../../test/framework/load/requests.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";
import { etcdctl, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const valueBytes = 10_000;
const growthMaxMb = 256;
const quotaBytes = 64 * 1024 ** 2;
const segmentBytes = 64_000_000;

async function write(
  server: Server,
  keys: number,
  times: number,
  onProgress?: (done: number) => Promise<void>,
): Promise<void> {
  const targets = [{ host: "127.0.0.1", port: server.clientPort }];
  for (let round = 0; round < times; round++) {
    const value = Buffer.alloc(valueBytes, 97 + (round % 26));
    await fixedCount({
      targets,
      connections: 4,
      clients: 8,
      path: paths.put,
      request: (n) => put(keyOf(n), value),
      count: keys,
    });
    await onProgress?.(round);
  }
}

/** Requests the whole prefix and reads no more of the response than the first flow-control window. */
function slowReader(port: number, onResponse: () => void): ClientHttp2Session {
  const session = connect(`http://127.0.0.1:${port}`);
  session.on("error", () => {});
  const stream = session.request({
    ":method": "POST",
    ":path": paths.range,
    "content-type": "application/grpc",
    te: "trailers",
  });
  stream.on("error", () => {});
  stream.on("response", (headers) => {
    if (headers["grpc-status"] === undefined) onResponse();
  });
  const body = range(keyPrefix, { end: keyPrefixEnd });
  const head = Buffer.alloc(5);
  head.writeUInt32BE(body.length, 1);
  stream.end(Buffer.concat([head, body]));
  stream.pause();
  return session;
}

async function slowReaders(settings: Settings, server: Server): Promise<void> {
  const readers = settings.subject.label.startsWith("etcd") ? 2 : 100;
  await write(server, settings.quick ? 2_000 : 20_000, 1);
  await delay(2_000);
  const before = memoryMb(server.pid, "VmRSS");
  let responses = 0;
  const sessions = Array.from({ length: readers }, () => slowReader(server.clientPort, () => responses++));
  let highest = before;
  try {
    await until(async () => responses > 0, "the start of the unread response");
    for (let i = 0; i < 50; i++) {
      await delay(100);
      highest = Math.max(highest, memoryMb(server.pid, "VmRSS"));
    }
  } finally {
    for (const session of sessions) session.destroy();
  }
  console.log(`        ${readers} slow readers: ${before.toFixed(0)} → ${highest.toFixed(0)} MiB at most`);
  if (readers < 100) return;
  check(highest - before < growthMaxMb, `resident memory grew by ${(highest - before).toFixed(0)} MiB`);
}

async function diskBound(settings: Settings, server: Server): Promise<void> {
  const target = { host: "127.0.0.1", port: server.clientPort };
  const keys = Math.floor(quotaBytes / 4 / valueBytes);
  const rounds = settings.quick ? 12 : 40;
  await write(server, keys, rounds, async (round) => {
    if (round % 2 !== 1) return;
    const header = fieldOf(await callOnce(target, paths.range, range(keyOf(0))), 1)!.bytes;
    await callOnce(target, paths.compact, compact(fieldOf(header, 3)!.number, true));
  });
  const used = (): number =>
    Number.parseInt(spawnSync("du", ["-sB1", server.options.dataDir], { encoding: "utf8" }).stdout, 10);
  const live = keys * valueBytes;
  // The retained log: the current segment and the previous one.
  const usedMax = 2 * live + 2 * segmentBytes;
  if (!settings.subject.label.startsWith("etcd"))
    await until(async () => used() <= usedMax, `at most ${usedMax} bytes on disk`, 120_000);
  const alarms = await etcdctl(server, "alarm", "list");
  equal(alarms, "", "alarms");
  console.log(
    `        ${((live * rounds) / 1e6).toFixed(0)} MB written, ${(live / 1e6).toFixed(0)} MB live, ${(used() / 1e6).toFixed(0)} MB on disk`,
  );
}

export const suite: Suite = {
  schedule: "weekly/limits",
  covers: ["src/service/", "src/server/grpc/", "src/storage/log/", "src/member/upkeep/"],
};
export const cases: readonly Case[] = [
  {
    name: "memory: slow readers of 200 MB responses do not increase the server's memory",
    limitMs: 300_000,
    alone: true,
    run: (settings) => withServer(settings.subject, {}, (server) => slowReaders(settings, server)),
  },
  {
    name: "disk: writing ten times the quota needs no alarm and no admin command",
    limitMs: 600_000,
    run: (settings) =>
      withServer(settings.subject, { extra: ["--quota-backend-bytes", `${quotaBytes}`] }, (server) =>
        diskBound(settings, server),
      ),
  },
];
