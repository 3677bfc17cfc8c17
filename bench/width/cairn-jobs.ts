// The jobs that only Cairn has. Each is compared with etcd's nearest program, or else with reading and hashing the same
// bytes once, which no tool can beat by much.
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { Client } from "../../src/client/client.ts";
import { startCairn } from "../../src/testkit/index.ts";
import { planServer, secondsUntilWritten, snapshotOf } from "./etcd-jobs.ts";
import { type Job, PREFIX, type Side, secondsOf, secondsOfCalls, secondsOfCommand } from "./side.ts";

const CALLERS = 64;
/** Marks the rows whose peer is no program. */
export const AGAINST_HASH = " (hash)";

function secondsOfHash(path: string): Promise<number> {
  return secondsOf(() => pipeline(createReadStream(path, { highWaterMark: 1 << 20 }), createHash("sha256")));
}

function againstHash(name: string, args: (side: Side) => string[], fileOf = snapshotOf): Job {
  return async (side) => ({
    [`cairn ${name}${AGAINST_HASH}`]: side.isCairn
      ? await secondsOfCommand(...side.cairn, ...args(side))
      : await secondsOfHash(fileOf(side)),
  });
}

const store = ({ directory }: Side): string => `--store=${join(directory, "backup")}`;

export const backupJobs: readonly Job[] = [
  againstHash("backup run", (side) => ["backup", "run", "--once", store(side), ...side.server.clientFlags]),
  againstHash("backup status", (side) => ["backup", "status", store(side)]),
  againstHash("restore-keys", (side) => [
    "restore-keys",
    store(side),
    `--prefix=${PREFIX}secrets/`,
    ...side.server.clientFlags,
  ]),
  againstHash("export --store", (side) => ["export", store(side), join(side.directory, "from-store.db")]),
];

const directoryJobs: readonly Job[] = [
  againstHash("inspect", ({ server }) => ["inspect", server.options.dataDir]),
  againstHash("export --data-dir", ({ server, directory }) => [
    "export",
    `--data-dir=${server.options.dataDir}`,
    join(directory, "from-directory.db"),
  ]),
];

export const stoppedMember: Job = async (side) => {
  await side.server.stop();
  const rows: Record<string, number> = {};
  for (const job of directoryJobs) Object.assign(rows, await job(side));
  await side.server.restart();
  return rows;
};

export const memberList: Job = async ({ isCairn, cairn, etcdctl, server }) => ({
  "cairn member list": await secondsOfCommand(
    ...(isCairn
      ? [...cairn, "member", "list", `--data-dir=${server.options.dataDir}`]
      : [...etcdctl, "endpoint", "status", "--cluster"]),
    ...server.clientFlags,
  ),
});

/** Cairn's side, which runs first, writes the audit log. */
export const audit: Job = async (side) => {
  const name = `cairn audit${AGAINST_HASH}`;
  const log = join(side.directory, "../audit.log");
  if (!side.isCairn) return { [name]: await secondsOfHash(log) };
  const server = await planServer(side, "audited");
  server.more = [`--audit-log-path=${log}`];
  await server.restart();
  await secondsOfCalls(side, "fill", server.endpoint).finally(() => server.stop());
  return { [name]: await secondsOfCommand(...side.cairn, "audit", log, `--prefix=${PREFIX}secrets/team-1/`) };
};

/** Our client on Cairn, against clientv3 on etcd. */
export const client: Job = async (side) => {
  if (!side.isCairn)
    return {
      "client: list in pages": await secondsOfCalls(side, "list in pages"),
      "client: gets": await secondsOfCalls(side, "gets"),
    };
  const ours = new Client({ endpoints: [side.server.endpoint] });
  const keys: string[] = [];
  let left = side.keys / 4;
  const caller = async (): Promise<void> => {
    while (left-- > 0) await ours.get(keys[Math.floor(Math.random() * keys.length)]!);
  };
  try {
    return {
      "client: list in pages": await secondsOf(async () => {
        for await (const { key } of ours.scan(PREFIX)) keys.push(key);
      }),
      "client: gets": await secondsOf(() => Promise.all(Array.from({ length: CALLERS }, caller))),
    };
  } finally {
    await ours.close();
  }
};

/** A test's setup and teardown: the test kit, against an etcd process. */
export const testKit: Job = async (side) => ({
  "test kit: start, put and stop": await secondsOf(async () => {
    if (side.isCairn) {
      const kit = await startCairn();
      await kit.client().put("a", "1");
      return kit.close();
    }
    const server = await planServer(side, "for-a-test");
    await secondsUntilWritten(server).finally(() => server.stop());
  }),
});
