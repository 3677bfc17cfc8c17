// Starts the server under test on a data directory of a real etcd 3.5 to 3.7. It must serve the same contents
// under the same ids and must not change etcd's files.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { fillMixed, hashKv } from "../../../test/framework/load/fill.ts";
import { withMemoryLimit } from "../../../test/framework/memory-limit.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";

interface Seen {
  readonly hash: unknown;
  readonly members: string;
  readonly keys: string;
  readonly leases: string;
}

async function contentsOf(server: Server): Promise<Seen> {
  const keys = JSON.parse(await etcdctl(server, "get", "", "--prefix", "-w", "json")) as {
    kvs: unknown;
  };
  const members = JSON.parse(await etcdctl(server, "member", "list", "-w", "json")) as {
    members: { ID: number }[];
  };
  return {
    hash: await hashKv(server),
    members: JSON.stringify(members.members.map(({ ID }) => ID)),
    keys: JSON.stringify(keys.kvs),
    leases: await etcdctl(server, "lease", "list"),
  };
}

/** The digest of each of etcd's files, by name. */
function digests(dir: string): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of readdirSync(dir, { recursive: true, encoding: "utf8" }).sort()) {
    if (!/(\.wal|\.snap|\/db(\.frozen-at-import)?)$/.test(name)) continue;
    found[name.replace(".frozen-at-import", "")] = createHash("sha256")
      .update(readFileSync(join(dir, name)))
      .digest("hex");
  }
  return found;
}

/** Both servers advertise the same peer URL, because a member's id is computed from it. */
const advertise = { peer: "http://127.0.0.1:24597", client: "http://127.0.0.1:24596" };

async function importDirectory(
  from: ServerCommand,
  subject: ServerCommand,
  stop: "stop" | "kill",
): Promise<void> {
  const dir = makeRunDir("import");
  const dataDir = join(dir, "data");
  try {
    const original = await Server.start(from, { dataDir, advertise });
    await fillMixed(original);
    const before = await contentsOf(original);
    await original[stop]();
    const files = digests(dataDir);
    check(existsSync(join(dataDir, "member", "snap", "db")), "etcd left its database");
    const successor = await Server.start(subject, { dataDir, advertise });
    try {
      equal(await contentsOf(successor), before, "the data served after the import");
      await etcdctl(successor, "put", "after", "import");
      const written = await hashKv(successor);
      await successor.stop();
      await successor.restart();
      equal(await hashKv(successor), written, "the hash after a restart");
    } finally {
      await successor.stop();
    }
    if (subject.label === "cairn")
      equal(digests(dataDir), files, "etcd's own files, which must stay untouched");
  } finally {
    removeRunDir(dir);
  }
}

/** The database of etcd 3.5.16 lacks the client URLs of the members, both on disk and in a leader's snapshot. */
async function moveFromOldEtcd(subject: ServerCommand): Promise<void> {
  await withCluster(
    times(3, await realEtcd("etcd-3.5.16")),
    async (cluster) => {
      const listOf = async (name: string): Promise<string> =>
        (await cluster.etcdctlAt(cluster.member(name), ["member", "list"])).stdout;
      const moveOver = async (name: string, whileStopped?: () => Promise<unknown>): Promise<void> => {
        const { server } = cluster.member(name);
        await server.stop();
        await whileStopped?.();
        server.command = subject;
        await server.restart();
        await cluster.equalHashes();
        equal(await listOf(name), before, `the members that ${name} lists`);
      };
      await cluster.etcdctl(["put", "before", "import"]);
      await cluster.equalHashes();
      const before = await listOf("m1");
      // etcd 3.5 keeps 5,000 entries for a slow follower. After more than that, its leader must send a snapshot.
      await moveOver("m1", async () => {
        const { server } = await cluster.leader();
        await mustRun([
          await peer("benchmark"),
          ...server.clientFlags,
          "put",
          "--total=6500",
          "--clients=100",
        ]);
      });
      const log = cluster.member("m1").server.log();
      check(log.includes("received and saved database snapshot"), "m1 has received a snapshot");
      await moveOver("m2");
      await moveOver("m3");
      await cluster.etcdctl(["put", "after", "import"]);
    },
    { extra: ["--snapshot-count=500", "--log-level=info"] },
  );
}

/** etcd serves a long history in less memory than Cairn's index takes. Its WAL also has several full segments. */
async function moveWithinLimit(subject: ServerCommand): Promise<void> {
  const [etcd, benchmark, limitBytes] = [await realEtcd(), await peer("benchmark"), 128 * 2 ** 20];
  await withServer(etcd, { extra: ["--snapshot-count=1000"], readyTimeoutMs: 120_000 }, async (server) => {
    const load = (...words: string[]) =>
      mustRun([benchmark, ...server.clientFlags, ...words], { timeoutMs: 300_000 });
    await load("put", "--total=1500", "--val-size=100000");
    await load("txn-put", "--txn-ops=128", "--total=3000", "--key-space-size=1280", "--val-size=8");
    const before = await hashKv(server);
    const restartAs = async (command: ServerCommand): Promise<void> => {
      server.command = command;
      await server.restart();
    };
    const plan = () =>
      runCommand([
        ...[ownProgram("cairn"), "member", "switch", "cairn", `--data-dir=${server.options.dataDir}`],
        ...["--stop-command=true", "--start-command=true"],
      ]);
    await server.stop();
    let advised = 0;
    await withMemoryLimit(etcd, limitBytes, async (limited) => {
      await restartAs(limited);
      const { code, stdout, stderr } = await plan().finally(() => server.stop());
      equal(code, 1, stdout + stderr);
      advised = Number(
        match(stderr, /may use 128 MiB of memory, but Cairn needs a limit of (\d+) MiB/, "the dry run")[1],
      );
    });
    await withMemoryLimit(subject, limitBytes, async (limited) => {
      server.command = limited;
      server.spawn();
      equal(await server.ended(120_000).finally(() => server.kill()), 1, "the exit code of the import");
      match(
        server.log(),
        /limit of 128 MiB.*Set a limit of \d+ MiB. To go back instead, start etcd/,
        "the refusal",
      );
    });
    await restartAs(etcd);
    equal(await hashKv(server), before, "the hash of etcd after the refusal");
    await server.stop();
    await withMemoryLimit(subject, advised * 2 ** 20, async (limited) => {
      await restartAs(limited);
      equal(await hashKv(server).finally(() => server.stop()), before, "the hash within the advised limit");
    });
  });
}

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: ["src/storage/", "src/member/snapshot/", "src/member/open/"],
};
export const cases: readonly Case[] = [
  {
    name: "import: a data directory of etcd 3.7 is imported",
    run: async ({ subject }) => importDirectory(await realEtcd(), subject, "stop"),
  },
  {
    name: "import: a data directory of etcd 3.6 is imported",
    longOnly: true,
    run: async ({ subject }) => importDirectory(await realEtcd("etcd-3.6"), subject, "stop"),
  },
  {
    name: "import: a cluster of etcd 3.5.16 keeps its member list, one member at a time",
    limitMs: 300_000,
    longOnly: true,
    run: ({ subject }) => moveFromOldEtcd(subject),
  },
  {
    name: "import: a dry run names the memory limit, and the import refuses a smaller one without harm",
    needs: [CGROUPS],
    limitMs: 600_000,
    longOnly: true,
    run: ({ subject }) => moveWithinLimit(subject),
  },
  {
    name: "import: a data directory of an etcd that was killed is imported",
    longOnly: true,
    run: async ({ subject }) => importDirectory(await realEtcd(), subject, "kill"),
  },
];
