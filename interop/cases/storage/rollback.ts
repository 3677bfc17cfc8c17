// Tests the rollback from the server under test to etcd, as described in docs/migration.md, and data
// directories that both servers have used.
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { compareHashes, times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { fillMixed, hashKv } from "../../../test/framework/load/fill.ts";
import { withMemberCommands } from "../../../test/framework/member-commands.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

async function clusterVersions(cluster: Cluster): Promise<string[]> {
  const pages = await Promise.all(cluster.members.map(({ server }) => server.httpText("/version")));
  return pages.map((page) => (JSON.parse(page) as { etcdcluster: string }).etcdcluster);
}

async function isDowngrading(cluster: Cluster): Promise<boolean> {
  const asked = cluster.members.map(({ server }) => server.httpText("/downgrade/enabled", server.peerUrl));
  return (await Promise.all(asked)).some((text) => text.trim() !== "false");
}

/**
 * Downgrades a cluster of version 3.7 and replaces its members one by one with etcd 3.6, following README.
 */
async function downgrade(command: ServerCommand): Promise<void> {
  const old = await realEtcd("etcd-3.6");
  await withCluster(times(3, command), async (cluster) => {
    await until(
      async () => (await clusterVersions(cluster)).every((version) => version === "3.7.0"),
      "the cluster has version 3.7",
    );
    await underLoad(cluster, ["--clients", "4", "--think", "2ms"], async (load) => {
      match(await cluster.etcdctl(["downgrade", "enable", "3.6"]), /Downgrade enable success/, "enable");
      await until(
        async () => (await clusterVersions(cluster)).every((version) => version === "3.6.0"),
        "the cluster has version 3.6",
      );
      for (const { name } of [...cluster.members]) {
        await cluster.replace(name, old);
        await load.setEndpoints(cluster.endpoints);
        await compareHashes(cluster, load);
        // The next 3.6 member can join only when no member reports a downgrade in progress.
        await until(async () => !(await isDowngrading(cluster)), "the downgrade to finish");
      }
    });
    equal(await clusterVersions(cluster), times(3, "3.6.0"), "the final cluster version");
  });
}

/**
 * Follows docs/migration.md for members that are started by hand: to Cairn, and back to etcd 3.5.16. A single member has no
 * others that could send it the data, so it is restored.
 */
async function backToOldEtcd(subject: ServerCommand, count: number): Promise<void> {
  const old = await realEtcd("etcd-3.5.16");
  await withCluster(times(count, old), (cluster) =>
    withMemberCommands(cluster, async ({ apply }) => {
      const reaches = (minor: string): Promise<boolean> =>
        until(
          async () => (await clusterVersions(cluster)).every((version) => version === `${minor}.0`),
          `the cluster has version ${minor}`,
        );
      const keys: string[] = [];
      const switchTo = async (server: string, member: ClusterMember): Promise<void> => {
        keys.push(`key${keys.length}`);
        await cluster.etcdctl(["put", keys.at(-1)!, "value"]);
        member.server.command = server === "etcd" ? old : subject;
        await apply(member, `member switch ${server}`);
        if (server === "etcd" && count === 1) await apply(member, "restore --from-member");
        await cluster.equalHashes();
      };
      // While one member runs etcd 3.5, the cluster keeps that version.
      for (const server of count === 1 ? [] : ["cairn", "etcd"]) await switchTo(server, cluster.members[0]!);
      for (const member of cluster.members) await switchTo("cairn", member);
      await reaches("3.7");
      for (const minor of ["3.6", "3.5"]) {
        await cluster.etcdctl(["downgrade", "enable", minor]);
        await reaches(minor);
      }
      for (const member of cluster.members) await switchTo("etcd", member);
      for (const member of cluster.members) await apply(member, "member restart");
      for (const { server } of cluster.members)
        match(await server.httpText("/version"), /"etcdserver":"3\.5\.16"/, "the server");
      const found = await cluster.etcdctl(["get", "key", "--prefix", "--keys-only"]);
      equal(found.split(/\s+/).filter(Boolean), keys, "the keys");
    }),
  );
}

/** Runs different servers one after the other on the same data directory and ports. */
class Turns {
  readonly #server: Server;

  private constructor(server: Server) {
    this.#server = server;
  }

  static async begin(command: ServerCommand, dataDir: string): Promise<Turns> {
    const server = await Server.start(command, { dataDir });
    await fillMixed(server);
    await server.stop();
    return new Turns(server);
  }

  /** Starts the server and puts a key. Returns false if it refuses to start; its log must then match `reason`. */
  async put(command: ServerCommand, key: string, reason: RegExp): Promise<boolean> {
    const server = this.#server;
    const before = server.log().length;
    server.command = command;
    server.spawn();
    try {
      await server.waitReady();
    } catch {
      match(server.log().slice(before), reason, `why ${command.label} rejects the directory`);
      return false;
    }
    await etcdctl(server, "put", key, "v");
    await server.stop();
    return true;
  }

  async keys(command: ServerCommand): Promise<string> {
    this.#server.command = command;
    await this.#server.restart();
    try {
      return await etcdctl(this.#server, "get", "turn/", "--prefix", "--keys-only");
    } finally {
      await this.#server.stop();
    }
  }
}

const etcdRefuses = /member\/snap\/\.touch: is a directory/;
const cairnRefuses = /contains two different histories: etcd has written to it since Cairn did/;

/** A server that cannot read what the other one wrote must refuse to start. It must never serve stale data. */
async function inTurns(subject: ServerCommand, etcd: ServerCommand): Promise<void> {
  const dir = makeRunDir("turns");
  const dataDir = join(dir, "data");
  try {
    const turns = await Turns.begin(etcd, dataDir);
    check(await turns.put(subject, "turn/1", /^$/), "the server under test takes over from etcd");
    const seen = ["turn/1"];
    if (await turns.put(etcd, "turn/2", etcdRefuses)) seen.push("turn/2");
    equal(
      (await turns.keys(subject)).split(/\s+/).filter(Boolean),
      seen,
      "the keys of the server under test",
    );
    // Rolls back to the old data manually.
    const database = join(dataDir, "member", "snap", "db");
    if (!existsSync(database)) renameSync(`${database}.frozen-at-import`, database);
    rmSync(join(dataDir, "member", "snap", ".touch"), { recursive: true, force: true });
    check(await turns.put(etcd, "turn/3", /^$/), "etcd starts when its marker is gone");
    if (await turns.put(subject, "turn/4", cairnRefuses)) return;
    renameSync(join(dataDir, "member", "cairn"), join(dir, "away"));
    equal((await turns.keys(subject)).trim(), "turn/3", "the keys after choosing etcd's history");
  } finally {
    removeRunDir(dir);
  }
}

/** Follows the rollback that the startup error recommends: save a snapshot, and restore it in the same directory. */
async function bySnapshot(subject: ServerCommand, how: "save" | "export"): Promise<void> {
  const dir = makeRunDir("back");
  const dataDir = join(dir, "data");
  try {
    const server = await Server.start(subject, { dataDir });
    await fillMixed(server);
    const before = await hashKv(server);
    const backup = join(dir, "backup.db");
    if (how === "save") await etcdctl(server, "snapshot", "save", backup);
    await server.kill();
    if (how === "export") await mustRun([ownProgram("cairn"), "export", "--data-dir", dataDir, backup]);
    renameSync(dataDir, join(dir, "away"));
    const place = ["--name", "default", "--initial-advertise-peer-urls", server.peerUrl];
    const cluster = ["--initial-cluster", `default=${server.peerUrl}`];
    const restore = ["snapshot", "restore", backup, "--data-dir", dataDir, ...place, ...cluster];
    await mustRun([await peer("etcdutl"), ...restore]);
    server.command = await realEtcd();
    await server.restart();
    try {
      equal(await hashKv(server), before, "HashKV of etcd");
    } finally {
      await server.stop();
    }
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: ["src/storage/", "src/member/directory/", "src/tools/member/", "src/tools/export/"],
};
export const cases: readonly Case[] = [
  ...(["etcd", "etcd-3.6"] as const).map((version) => ({
    name: `rollback: ${version} and Cairn each reject a directory with newer data from the other`,
    longOnly: version !== "etcd",
    run: async ({ subject }: Settings) => inTurns(subject, await realEtcd(version)),
  })),
  {
    name: "rollback: etcd serves a snapshot of Cairn in the same directory",
    run: ({ subject }) => bySnapshot(subject, "save"),
  },
  {
    name: "rollback: etcd serves the export of a killed member",
    longOnly: true,
    run: ({ subject }) => bySnapshot(subject, subject.label === "cairn" ? "export" : "save"),
  },
  {
    name: "rollback: a cluster of version 3.7 is downgraded and replaced by etcd 3.6, under load",
    longOnly: true,
    limitMs: 400_000,
    run: ({ subject }) => downgrade(subject),
  },
  ...[3, 1].map((count) => ({
    name: `rollback: a cluster of ${count} moves from etcd 3.5.16 to Cairn and back`,
    limitMs: 900_000,
    longOnly: true,
    run: ({ subject }: Settings) => backToOldEtcd(subject, count),
  })),
];
