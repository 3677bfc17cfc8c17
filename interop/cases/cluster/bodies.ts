// Database snapshots between members in both directions: a Cairn member receives a snapshot from a real etcd, then
// becomes leader and sends a snapshot to another real etcd. All three must end with equal hashes. The Cairn member runs
// in this process so that its state can be inspected; the server under test is not used.
import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { type ClusterId, type MemberId, memberId } from "../../../src/base/brand.ts";
import type { ClusterMember } from "../../../src/core/cluster/membership.ts";
import { openBackup } from "../../../src/member/snapshot/backup.ts";
import { NO_TLS } from "../../../src/server/peer/testing/no-tls.ts";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { fillMixed, hashKv } from "../../../test/framework/load/fill.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { CairnMember, peerFlags } from "./cairn-member.ts";

const url = (port: number): string => `http://127.0.0.1:${port}`;

function flags(name: string, port: number, cluster: string, state: "new" | "existing"): string[] {
  const shortLog = ["--snapshot-count=100", "--snapshot-catchup-entries=10"];
  return [...peerFlags(name, url(port), cluster, state), "--strict-reconfig-check=false", ...shortLog];
}

/** `etcdctl member list`: id, status, name, peer URLs, client URLs, learner. */
async function membersOf(etcdctl: readonly string[]): Promise<ClusterMember[]> {
  const lines = (await mustRun([...etcdctl, "member", "list"])).trim().split("\n");
  return lines.map((line) => {
    const [id, , name, peerUrl] = line.split(", ") as [string, string, string, string];
    return { id: memberId(BigInt(`0x${id}`)), name, peerUrls: [peerUrl], clientUrls: [], isLearner: false };
  });
}

async function addMember(
  etcdctl: readonly string[],
  name: string,
  port: number,
  isLearner: boolean,
): Promise<{ readonly localId: MemberId; readonly clusterId: ClusterId }> {
  const output = await mustRun([
    ...etcdctl,
    "member",
    "add",
    name,
    `--peer-urls=${url(port)}`,
    `--learner=${isLearner}`,
  ]);
  const [, id, cluster] = /Member\s+(\w+) added (?:as learner )?to cluster\s+(\w+)/.exec(output)!;
  return { localId: memberId(BigInt(`0x${id}`)), clusterId: BigInt(`0x${cluster}`) as ClusterId };
}

/** The leader rejects the promotion until the learner has caught up. */
async function promote(etcdctl: readonly string[], id: MemberId): Promise<void> {
  const argv = [...etcdctl, "member", "promote", id.toString(16)];
  await until(async () => (await runCommand(argv)).code === 0, "the promotion of the learner");
}

async function bothWays(first: ServerCommand, third: ServerCommand, asLearners = false): Promise<void> {
  const dir = makeRunDir("bodies");
  const [realPort, ourPort, thirdPort] = [await freePort(), await freePort(), await freePort()];
  const extra = flags("real", realPort, `real=${url(realPort)}`, "new");
  const real = await Server.start(first, { dataDir: join(dir, "real"), extra });
  const etcdctl = [await peer("etcdctl"), ...real.clientFlags];
  let ours: CairnMember | undefined;
  let last: Server | undefined;
  const logs = (): string => `${ours?.lines.slice(-30).join("\n")}\n${last?.log().slice(-3000)}`;
  try {
    await fillMixed(real);
    const { localId, clusterId } = await addMember(etcdctl, "ours", ourPort, asLearners);
    ours = await CairnMember.start({
      name: "ours",
      dataDir: join(dir, "ours"),
      peerUrl: url(ourPort),
      tls: NO_TLS,
      initialCluster: {
        kind: "join",
        clusterId,
        localId,
        members: [
          { id: localId, name: "ours", peerUrls: [url(ourPort)], clientUrls: [], isLearner: asLearners },
        ],
      },
    });
    const joined = ours;
    await until(() => joined.hasDataOf(real), { what: "the Cairn member to catch up", logs });
    // The member serves the new state before it has tidied up and logged the line.
    await until(async () => joined.lines.some((line) => line.includes("applied snapshot")), {
      what: "the Cairn member to report a snapshot",
      logs,
    });
    equal(joined.member.replica.membership.members().length, 2, "members in Cairn's membership");
    equal(joined.member.replica.lessor.size, 1, "leases in Cairn's lessor");
    await mustRun([...etcdctl, "put", "behind", "the snapshot"]);
    await until(() => joined.hasDataOf(real), { what: "the Cairn member to apply the put", logs });
    if (asLearners) await promote(etcdctl, localId);
    await mustRun([...etcdctl, "move-leader", localId.toString(16)]);
    await until(async () => joined.member.replica.engine.isLeader, {
      what: "the Cairn member to become the leader",
      logs,
    });
    for (let n = 0; n < 20; n++) await mustRun([...etcdctl, "put", `while-we-lead/${n}`, `${n}`]);
    await joined.member.housekeeping.reclaimNow();
    const added = await addMember(etcdctl, "third", thirdPort, asLearners);
    last = await startThird(third, dir, etcdctl, thirdPort);
    const started = last;
    match(started.log(), /applied snapshot/, "the third member received a snapshot");
    if (asLearners) await promote(etcdctl, added.localId);
    await until(() => joined.hasDataOf(started), { what: "the third member to catch up", logs });
    await mustRun([...etcdctl, "put", "all", "three"]);
    await until(async () => (await joined.hasDataOf(started)) && joined.hasDataOf(real), {
      what: "equal hashes on all three members",
      logs,
    });
    await checkBody(joined, join(dir, "body.db"));
  } finally {
    await last?.stop();
    await ours?.close();
    await real.stop();
    removeRunDir(dir);
  }
}

async function startThird(
  command: ServerCommand,
  dir: string,
  etcdctl: readonly string[],
  port: number,
): Promise<Server> {
  const members = await membersOf(etcdctl);
  const named = members.map(({ name, peerUrls }) => `${name === "" ? "third" : name}=${peerUrls[0]}`);
  const extra = flags("third", port, named.join(","), "existing");
  return Server.start(command, { dataDir: join(dir, "third"), extra, logLevel: "info" });
}

/** Writes our snapshot to a file and checks it with the real etcdutl. */
async function checkBody(ours: CairnMember, file: string): Promise<void> {
  const backup = openBackup(ours.member.replica, 64 << 10);
  const fd = openSync(file, "w");
  while (!backup.writer.plan(1000));
  for (let chunk = backup.writer.next(); chunk !== undefined; chunk = backup.writer.next())
    writeSync(fd, chunk);
  backup.release();
  closeSync(fd);
  const { hash, hash_revision } = ours.hash();
  const etcdutl = await peer("etcdutl");
  const status = JSON.parse(await mustRun([etcdutl, "snapshot", "status", file, "-w", "json"])) as {
    revision: number;
  };
  equal(status.revision, hash_revision, "etcdutl snapshot status prints our revision");
  match(await mustRun([etcdutl, "hashkv", file]), new RegExp(`^${hash},`), "etcdutl hashkv");
}

/**
 * Starts a new cluster from three directories that were restored from one snapshot: two Cairn members and a
 * real etcd.
 */
async function restoredThree(etcdutl: string): Promise<void> {
  const dir = makeRunDir("bodies");
  const names = ["a", "b", "c"];
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const cluster = names.map((name, i) => `${name}=${url(ports[i]!)}`).join(",");
  const file = join(dir, "snapshot.db");
  let before: number;
  const source = await Server.start(await realEtcd(), { dataDir: join(dir, "source") });
  try {
    await fillMixed(source);
    before = (await hashKv(source)).hash;
    await mustRun([await peer("etcdctl"), ...source.clientFlags, "snapshot", "save", file]);
  } finally {
    await source.stop();
  }
  for (const [i, name] of names.entries()) {
    const own = [
      "--name",
      name,
      "--initial-advertise-peer-urls",
      url(ports[i]!),
      "--initial-cluster",
      cluster,
    ];
    await mustRun([etcdutl, "snapshot", "restore", file, ...own, "--data-dir", join(dir, name)]);
  }
  const ours: CairnMember[] = [];
  let real: Server | undefined;
  try {
    for (const [i, name] of ["a", "b"].entries()) {
      // The cluster ID, member ID and member list come from the restored directory.
      const initialCluster = {
        kind: "join",
        clusterId: 0n as ClusterId,
        localId: memberId(0n),
        members: [],
      } as const;
      ours.push(
        await CairnMember.start({
          name,
          dataDir: join(dir, name),
          peerUrl: url(ports[i]!),
          tls: NO_TLS,
          initialCluster,
        }),
      );
    }
    const extra = flags("c", ports[2], cluster, "new");
    real = await Server.start(await realEtcd(), { dataDir: join(dir, "c"), extra });
    const [etcd, logs] = [real, () => ours.flatMap(({ lines }) => lines.slice(-20)).join("\n")];
    equal((await hashKv(etcd)).hash, before, "the hash of the saved data");
    await mustRun([await peer("etcdctl"), ...etcd.clientFlags, "put", "new", "cluster"]);
    for (const each of ours) await until(() => each.hasDataOf(etcd), { what: "equal hashes", logs });
    equal(ours[0]!.member.replica.membership.members().length, 3, "members of the new cluster");
  } finally {
    await real?.stop();
    for (const each of ours) await each.close();
    removeRunDir(dir);
  }
}

const PAIRS = [
  ["etcd", "etcd"],
  ["etcd-3.6", "etcd-3.6"],
  ["etcd-3.6", "etcd"],
] as const;

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: ["src/server/peer/", "src/member/snapshot/", "src/storage/"],
};
export const cases: readonly Case[] = [
  ...PAIRS.map(([first, third]) => ({
    name: `bodies: ${first} sends us a snapshot, and we send one to ${third === first ? "another" : third}`,
    longOnly: third === first,
    run: async () => bothWays(await realEtcd(first), await realEtcd(third)),
  })),
  ...(["etcd", "etcd-3.6"] as const).map((version) => ({
    name: `bodies: learners receive snapshots from ${version} and from Cairn, and are promoted`,
    longOnly: version !== "etcd",
    run: async () => bothWays(await realEtcd(version), await realEtcd(version), true),
  })),
  {
    name: "bodies: two Cairn members and a real etcd start a cluster that our etcdutl restored",
    longOnly: true,
    run: async () => restoredThree(ownProgram("etcdutl")),
  },
  {
    name: "bodies: two Cairn members and a real etcd start a cluster that the real etcdutl restored",
    longOnly: true,
    run: async () => restoredThree(await peer("etcdutl")),
  },
];
