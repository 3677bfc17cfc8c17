// Tests snapshots in both directions between Cairn and etcd. The real etcdctl saves a snapshot of the server under
// test, the real etcdutl checks and restores it, and a real etcd must serve it with the same hash.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { fillMixed, hashKv } from "../../../test/framework/load/fill.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";

/**
 * A snapshot of `from`, restored by the real etcdutl and served by `to`, must have the same hash and accept
 * writes.
 */
async function carryOver(from: ServerCommand, to: ServerCommand): Promise<void> {
  const etcdctl = await peer("etcdctl");
  const etcdutl = await peer("etcdutl");
  await withServer(from, {}, async (server, dir) => {
    await fillMixed(server);
    const before = await hashKv(server);
    const file = join(dir, "snapshot.db");
    match(
      await mustRun([etcdctl, ...server.clientFlags, "snapshot", "save", file]),
      /Snapshot saved at/,
      "snapshot save",
    );
    const status = JSON.parse(await mustRun([etcdutl, "snapshot", "status", file, "-w", "json"])) as {
      revision: number;
      totalKey: number;
      version: string;
    };
    equal(status.revision, before.hash_revision, "snapshot status prints the revision");
    check(status.totalKey > 0, "snapshot status counts keys");
    // Works on a copy, because etcdutl hashkv opens the file for writing and invalidates its trailing checksum.
    copyFileSync(file, `${file}.copy`);
    match(
      await mustRun([etcdutl, "hashkv", `${file}.copy`]),
      new RegExp(`^${before.hash},`),
      "etcdutl hashkv",
    );
    const dataDir = join(dir, "restored");
    await mustRun([etcdutl, "snapshot", "restore", file, "--data-dir", dataDir]);
    const restored = await Server.start(to, { dataDir });
    try {
      equal(await hashKv(restored), before, "HashKV of the restored server");
      await mustRun([etcdctl, ...restored.clientFlags, "put", "after", "restore"]);
    } finally {
      await restored.stop();
    }
  });
}

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: ["src/storage/", "src/member/snapshot/", "src/tools/etcdutl/", "src/tools/datafile/"],
};
export const cases: readonly Case[] = [
  {
    name: "snapshot: a real etcd serves the restored snapshot of the server under test with equal HashKV",
    run: async ({ subject }) => carryOver(subject, await realEtcd()),
  },
  {
    name: "snapshot: the server under test serves a data directory that the real etcdutl restored",
    run: async ({ subject }) => carryOver(await realEtcd(), subject),
  },
  {
    name: "snapshot: the server under test serves a snapshot of etcd 3.6 that the real etcdutl restored",
    longOnly: true,
    run: async ({ subject }) => carryOver(await realEtcd("etcd-3.6"), subject),
  },
];
