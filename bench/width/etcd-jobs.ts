// The jobs that each side does with its own programs: calls, the proxy, etcdctl, etcdutl, and starts.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { callOnce } from "../../test/framework/load/closed-loop.ts";
import { paths, put, range } from "../../test/framework/load/requests.ts";
import { freePort } from "../../test/framework/ports.ts";
import { killOnExit } from "../../test/framework/process/children.ts";
import { etcdctl, Server } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import {
  JOB_MILLIS_MAX,
  type Job,
  PREFIX,
  type Side,
  secondsOf,
  secondsOfCalls,
  secondsOfCommand,
} from "./side.ts";

const POLL_MILLIS = 5;
const PROBE_KEY = Buffer.from("/probe");
const WRITE = { path: paths.put, request: put(PROBE_KEY, PROBE_KEY) };
const READ = { path: paths.range, request: range(PROBE_KEY) };

export const snapshotOf = ({ directory }: Side): string => join(directory, "snapshot.db");

export function calls(...names: string[]): Job[] {
  return names.map((name) => async (side) => ({ [name]: await secondsOfCalls(side, name) }));
}

async function untilServed(
  port: number,
  { path, request }: { path: string; request: Buffer },
): Promise<void> {
  const call = () => callOnce({ host: "127.0.0.1", port }, path, request).catch(() => undefined);
  await until(call, "a response", JOB_MILLIS_MAX, POLL_MILLIS);
}

export function secondsUntilWritten(server: Server): Promise<number> {
  return secondsOf(() => {
    server.spawn();
    return untilServed(server.clientPort, WRITE);
  });
}

export async function planServer(side: Side, name: string): Promise<Server> {
  const options = { ...side.server.options, name, dataDir: join(side.directory, name) };
  return Server.plan(side.server.command, options, await freePort(), await freePort());
}

function control(side: Side, ...args: string[]): Promise<number> {
  return secondsOfCommand(...side.etcdctl, ...side.server.clientFlags, "--command-timeout=10m", ...args);
}

export const etcdctlLists: Job = async (side) => ({
  "etcdctl get": await control(side, "get", "--prefix", PREFIX),
  "etcdctl get --keys-only": await control(side, "get", "--prefix", PREFIX, "--keys-only"),
  "etcdctl get -w json": await control(side, "get", "--prefix", PREFIX, "-w", "json"),
  "etcdctl get -w fields": await control(side, "get", "--prefix", PREFIX, "-w", "fields"),
});

export const snapshotSave: Job = async (side) => ({
  "etcdctl snapshot save": await control(side, "snapshot", "save", snapshotOf(side)),
});

export const etcdutlReads: Job = async (side) => ({
  "etcdutl snapshot status": await secondsOfCommand(...side.etcdutl, "snapshot", "status", snapshotOf(side)),
});

/** etcd's command writes into the file, after which no other job could use it. */
export const etcdutlHash: Job = async (side) => ({
  "etcdutl hashkv": await secondsOfCommand(...side.etcdutl, "hashkv", snapshotOf(side)),
});

export const restore: Job = async (side) => {
  const restored = await planServer(side, "restored");
  const { peerUrl, options } = restored;
  const written = await secondsOfCommand(
    ...[...side.etcdutl, "snapshot", "restore", snapshotOf(side), "--data-dir", options.dataDir],
    ...[
      "--name=restored",
      `--initial-cluster=restored=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ],
  );
  const started = await secondsUntilWritten(restored).finally(() => restored.kill());
  return {
    "etcdutl snapshot restore": written,
    "first start after a restore": started,
    "from a snapshot to the first write": written + started,
  };
};

export const proxy: Job = async (side) => {
  const port = await freePort();
  const address = `127.0.0.1:${port}`;
  const [program, ...args] = side.server.command.argv;
  const flags = [
    `--endpoints=${side.server.endpoint}`,
    `--listen-addr=${address}`,
    `--data-dir=${side.directory}`,
  ];
  const child = spawn(program!, [...args, "grpc-proxy", "start", ...flags], { stdio: "ignore" });
  killOnExit(child);
  const exited = once(child, "exit");
  try {
    await untilServed(port, READ);
    return {
      "grpc-proxy: gets": await secondsOfCalls(side, "gets", address),
      "grpc-proxy: list in pages": await secondsOfCalls(side, "list in pages", address),
    };
  } finally {
    child.kill("SIGKILL");
    await exited;
  }
};

export const restart: Job = async ({ server }) => {
  await server.stop();
  return { restart: await secondsUntilWritten(server) };
};

export const catchUp: Job = async (side) => {
  const learner = await planServer(side, "learner");
  const add = () =>
    etcdctl(side.server, "member", "add", "learner", "--learner", `--peer-urls=${learner.peerUrl}`);
  const id = /^Member +(\w+) added/.exec(await add())![1]!;
  learner.cluster = {
    state: "existing",
    initial: `default=${side.server.peerUrl},learner=${learner.peerUrl}`,
  };
  const serializable = { path: paths.range, request: range(PROBE_KEY, { serializable: true }) };
  try {
    learner.spawn();
    const seconds = await secondsOf(async () => {
      // An etcd whose snapshot ends at the last log entry serves only after another one.
      const writes = setInterval(() => untilServed(side.server.clientPort, WRITE), 100);
      await untilServed(learner.clientPort, serializable).finally(() => clearInterval(writes));
    });
    return { "a new member catches up": seconds };
  } finally {
    await learner.kill();
    await etcdctl(side.server, "member", "remove", id);
  }
};
