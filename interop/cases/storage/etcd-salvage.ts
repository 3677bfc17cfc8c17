// Damages the files of a real etcd in the ways that its users report after a power cut (etcd#11220, #11949, #12237,
// #16596). What is salvaged is compared with what that etcd served, and etcd itself must start on a restore.
import * as fs from "node:fs";
import { join } from "node:path";
import { PAGE_SIZE } from "../../../src/storage/bbolt/page.ts";
import {
  salvagedKeys,
  unnamedDifferences,
} from "../../../src/tools/host/data-directory/testing/salvaged-keys.ts";
import { type Case, check, match, type Suite } from "../../../test/framework/case.ts";
import { withCluster } from "../../../test/framework/cluster-case.ts";
import { doctor } from "../../../test/framework/doctor.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";

const WRITES = 120;

type Reply = { header: { revision: string }; kvs?: { key: string; value: string; mod_revision: string }[] };

async function call({ clientUrl }: Server, path: string, request: object): Promise<Reply> {
  const response = await fetch(`${clientUrl}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(request),
    headers: { connection: "close" },
  });
  check(response.ok, `${path}: ${response.status}`);
  return (await response.json()) as Reply;
}

async function served(server: Server): Promise<Map<string, string>> {
  const { kvs = [] } = await call(server, "kv/range", { key: "AA==", range_end: "AA==" });
  return new Map(kvs.map(({ key, value }) => [atob(key), atob(value)]));
}

/** Writes as Kubernetes does, and returns earlier contents of the database. */
async function fill(server: Server, database: string): Promise<Buffer[]> {
  const earlier: Buffer[] = [];
  for (const ID of [1, 2]) await call(server, "lease/grant", { ID, TTL: 3000 });
  for (let n = 0; n < WRITES; n++) {
    const key = btoa(`key/${n < 40 ? n : 20 + (n % 37)}`);
    const { header, kvs } = await call(server, "kv/range", { key });
    const value = btoa(`<${n}>`.padEnd(n % 50 === 7 ? 9000 : 300, "v"));
    await call(server, "kv/txn", {
      compare: [{ key, target: "MOD", mod_revision: kvs?.[0]?.mod_revision ?? 0 }],
      success: [
        n % 11 === 0
          ? { request_delete_range: { key } }
          : { request_put: { key, value, lease: n < 100 ? n % 3 : 0 } },
      ],
    });
    if (n === 60) await call(server, "kv/compaction", { revision: header.revision, physical: true });
    if (n === 105) await call(server, "lease/revoke", { ID: 2 });
    if (n > 100 && n % 6 === 0) earlier.push(fs.readFileSync(database));
  }
  return earlier;
}

function salvages(command: ServerCommand, isSweep: boolean): Promise<void> {
  return withCluster(
    [command],
    async (cluster) => {
      const { server } = cluster.member("m1");
      const { dataDir } = server.options;
      const [snap, segment] = [
        join(dataDir, "member/snap"),
        join(dataDir, `member/wal/${"0".repeat(16)}-${"0".repeat(16)}.wal`),
      ];
      const earlier = await fill(server, join(snap, "db"));
      const expected = await served(server);
      await server.stop();
      const exports = async (...words: string[]): Promise<void> => {
        const said = await mustRun([ownProgram("cairn"), "export", `--data-dir=${dataDir}`, ...words]);
        match(said, new RegExp(`Snapshot saved.* ${expected.size} keys`), "the export");
      };
      await exports(`${dataDir}.whole.db`);
      const database = fs.readFileSync(join(snap, "db")).subarray(0, 128 * PAGE_SIZE);
      const wal = fs.readFileSync(segment).subarray(0, 32 * PAGE_SIZE);
      const withPage = (bytes: Buffer, at: number, from?: Buffer): Buffer => {
        const copy = Buffer.from(bytes).fill(0, at, at + PAGE_SIZE);
        from?.subarray(at, at + PAGE_SIZE).copy(copy, at);
        return copy;
      };
      let [rounds, largest] = [0, 0];
      const judge = async (what: string, db: Buffer, log: Buffer, isExact = true): Promise<void> => {
        fs.writeFileSync(join(snap, "db"), db);
        fs.writeFileSync(segment, log);
        const found = await salvagedKeys(dataDir);
        const all = unnamedDifferences(expected, { keys: found.keys });
        const wrong = isExact ? all : unnamedDifferences(expected, found);
        check(wrong.length === 0, `${what}: ${wrong} differ: ${JSON.stringify(found.loss)}`);
        [rounds, largest] = [rounds + 1, Math.max(largest, all.length)];
      };
      // As in an old store, the first entries are gone.
      const late = Buffer.from(wal).fill(0, 0, wal.indexOf("<45>"));
      for (let at = 0; isSweep && at < database.length; at += PAGE_SIZE)
        for (const from of [undefined, ...earlier]) {
          const db = withPage(database, at, from);
          if (db.equals(database)) continue;
          const what = `page ${at / PAGE_SIZE} is ${from ? "stale" : "zeros"}`;
          await judge(what, db, wal);
          await judge(`${what} in an old store`, db, late, false);
        }
      for (const old of isSweep ? earlier : []) {
        const db = Buffer.concat([
          database.subarray(0, 2 * PAGE_SIZE),
          old.subarray(2 * PAGE_SIZE, database.length),
        ]);
        await judge("only the meta pages were written", db, wal);
        await judge("only the meta pages of an old store were written", db, late, false);
      }
      for (let at = 0; at < wal.indexOf(`<${WRITES - 1}>`); at += (isSweep ? 1 : 8) * PAGE_SIZE) {
        await judge(`the WAL has zeros at ${at}`, database, withPage(wal, at));
        await judge(`the WAL ends at ${at}`, database, wal.subarray(0, at));
      }
      for (const page of [0, 1])
        await judge(`meta page ${page} is zeros`, withPage(database, page * PAGE_SIZE), wal);
      await judge("a leaf is zeros", withPage(database, database.indexOf("<85>") & -PAGE_SIZE), wal);
      await judge("the database is older than the snapshot", earlier[0]!.subarray(0, database.length), late);
      for (const name of fs.readdirSync(snap)) fs.truncateSync(join(snap, name));
      await judge("the .snap files are empty", database, late);
      await judge("the database is empty", Buffer.alloc(0), wal);
      console.log(
        `        ${rounds} kinds of damage; the largest loss is ${largest} of ${expected.size} keys`,
      );

      const report = await doctor([`--endpoints=${server.clientUrl}`, `--data-dir=${dataDir}`]);
      match(report.stdout, /is\s+damaged.*cairn restore --from-member/s, "the doctor");
      await exports("--accept-loss", `${dataDir}.salvaged.db`);
      const restore = [
        ownProgram("cairn"),
        "restore",
        "--from-member",
        "--apply",
        "--name=m1",
        `--data-dir=${dataDir}`,
        `--initial-advertise-peer-urls=${server.peerUrl}`,
        `--advertise-client-urls=${server.clientUrl}`,
      ];
      match(await mustRun(restore).catch(String), /needs --accept-loss/, "a salvage needs consent");
      await mustRun([...restore, "--accept-loss"]);
      await server.restart();
      check(
        unnamedDifferences(expected, { keys: await served(server) }).length === 0,
        "etcd serves all keys",
      );
      const { header } = await call(server, "kv/put", { key: btoa("new"), lease: 1 });
      check(Number(header.revision) > 1000 * WRITES, "the revision is raised");
    },
    { extra: ["--snapshot-count=10", "--backend-batch-limit=3"] },
  );
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/storage/", "src/tools/host/data-directory/", "src/tools/export/"],
};
export const cases: readonly Case[] = [
  {
    name: "salvage: etcd starts on what is left of its damaged directory",
    longOnly: true,
    limitMs: 300_000,
    run: async () => salvages(await realEtcd(), false),
  },
  ...(["etcd", "etcd-3.6", "etcd-3.5"] as const).map(
    (name): Case => ({
      name: `salvage: a directory of ${name} survives damage to each page`,
      limitMs: 300_000,
      longOnly: true,
      run: async () => salvages(await realEtcd(name), true),
    }),
  ),
];
