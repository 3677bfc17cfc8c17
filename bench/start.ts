// Measures the time from the start of a command to its exit, and from the start of a member to its first answer. Cairn's
// programs run on the Node of its server command, and an empty script shows what that Node needs by itself.
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { makeCertificates } from "../test/framework/certificates.ts";
import { whyNoCgroups } from "../test/framework/cgroup.ts";
import { makeRunDir, removeRunDir } from "../test/framework/paths.ts";
import { peer } from "../test/framework/peers/go-programs.ts";
import { ownProgram } from "../test/framework/process/own-programs.ts";
import { cpuMs } from "../test/framework/process/process-usage.ts";
import { realEtcd, Server } from "../test/framework/server.ts";
import type { Measures } from "./session.ts";
import { tenthOfCore } from "./tenth.ts";
import type { Comparison, ComparisonOptions, StandaloneWorkload } from "./workloads.ts";

const RUNS = 7;
const ANSWER_MILLIS_MAX = 30_000;

/** The median in milliseconds, which leaves out a first run that writes a code cache. */
function millisOf([program, ...args]: readonly string[]): number {
  const times = Array.from({ length: RUNS }, () => {
    const from = performance.now();
    const { status, stderr } = spawnSync(program!, args, { env: {}, encoding: "utf8" });
    if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed: ${stderr}`);
    return performance.now() - from;
  });
  return times.sort((a, b) => a - b)[RUNS >> 1]!;
}

/** Restarts a member, and asks it every few milliseconds until it has answered a linearizable read. */
async function firstAnswer(server: Server): Promise<number> {
  await server.stop();
  const from = performance.now();
  const ready = server.restart();
  const ask = () => fetch(`${server.clientUrl}/v3/kv/range`, { method: "POST", body: '{"key":"YQ=="}' });
  while ((await ask().catch(() => undefined))?.ok !== true && performance.now() - from < ANSWER_MILLIS_MAX)
    await wait(5);
  const millis = performance.now() - from;
  await ready;
  return millis;
}

/** Returns no measure if this user cannot create a cgroup. */
async function withTenthOfCore(server: Server): Promise<Measures> {
  const reason = whyNoCgroups();
  if (reason !== undefined) {
    console.error(`firstAnswerTenth is not measured: it ${reason}`);
    return {};
  }
  const cgroup = tenthOfCore();
  const { command } = server;
  try {
    server.command = { ...command, argv: [...cgroup.launcher, ...command.argv] };
    return { firstAnswerTenth: await firstAnswer(server) };
  } finally {
    server.command = command;
    await server.stop();
    await cgroup.remove();
    await server.restart();
  }
}

export const startWorkload: StandaloneWorkload = { name: "start", compare: startTimes };

async function startTimes({ command, pairs }: ComparisonOptions): Promise<Comparison> {
  const dir = makeRunDir("bench-start");
  const servers: Server[] = [];
  try {
    const [etcd, tls] = [await realEtcd(), await makeCertificates(dir)];
    servers.push(await Server.start(command, { dataDir: join(dir, "ours") }));
    servers.push(await Server.start(etcd, { dataDir: join(dir, "plain") }));
    servers.push(await Server.start(etcd, { dataDir: join(dir, "secure"), tls }));
    const [ours, plain, secure] = servers as [Server, Server, Server];
    const node = command.argv.find((word) => word.endsWith("/node")) ?? process.execPath;
    const empty = join(dir, "empty.cjs");
    writeFileSync(empty, "");
    const measure = async (etcdctl: string[], etcdutl: string[], member: Server): Promise<Measures> => ({
      get: millisOf([...etcdctl, ...plain.clientFlags, "get", "a"]),
      getTls: millisOf([...etcdctl, ...secure.clientFlags, "get", "a"]),
      etcdutl: millisOf([...etcdutl, "version"]),
      firstAnswer: await firstAnswer(member),
      firstAnswerCpu: cpuMs(member.pid),
      ...(await withTenthOfCore(member)),
    });
    const results: Comparison = { ours: [], peer: [] };
    for (let pair = 0; pair < pairs; pair++) {
      results.ours.push({
        emptyNode: millisOf([node, empty]),
        ...(await measure([node, ownProgram("etcdctl")], [node, ownProgram("etcdutl")], ours)),
        help: millisOf([node, ownProgram("cairn"), "member", "--help"]),
      });
      results.peer.push(await measure([await peer("etcdctl")], [await peer("etcdutl")], plain));
    }
    return results;
  } finally {
    for (const server of servers) await server.stop();
    removeRunDir(dir);
  }
}
