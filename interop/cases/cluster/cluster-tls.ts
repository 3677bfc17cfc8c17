// TLS between members, with real etcd members among them: mutual authentication, self-signed certificates,
// and certificates that are replaced on disk while the cluster runs.
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import {
  type Certificates,
  makeCertificates,
  replaceFile,
  replaceFiles,
} from "../../../test/framework/certificates.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { compareHashes, times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { noResponse, request } from "../../../test/framework/http.ts";
import type { ClusterLoad } from "../../../test/framework/load/cluster-load.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const clients = ["--clients", "4", "--think", "5ms"];

async function inDirectory(body: (dir: string) => Promise<void>): Promise<void> {
  const dir = makeRunDir("cluster-tls");
  try {
    await body(dir);
  } finally {
    removeRunDir(dir);
  }
}

/**
 * Kills and restarts each member, so that all connections between members are opened again in both
 * directions.
 */
async function reconnectAll(
  cluster: Cluster,
  load: ClusterLoad,
  before: (member: ClusterMember) => void = () => undefined,
): Promise<void> {
  for (const member of [...cluster.members]) {
    await member.server.kill();
    before(member);
    await waitForWrites(load, `writes without ${member.name}`);
    await member.server.restart();
    await compareHashes(cluster, load);
  }
}

async function waitForWrites(load: ClusterLoad, what: string): Promise<void> {
  const { puts } = await load.report();
  await until(async () => (await load.report()).puts > puts + 20, what);
}

function withCertificates(commands: readonly ServerCommand[]): Promise<void> {
  return inDirectory(async (dir) => {
    const files = await makeCertificates(join(dir, "tls"));
    const body = (cluster: Cluster): Promise<void> =>
      underLoad(cluster, clients, async (load) => {
        await leadsOnce(cluster, load);
        await reconnectAll(cluster, load);
        await rejectsUnknownCertificates(cluster, files, join(dir, "unknown"));
      });
    await withCluster(commands, body, { peerTls: () => files });
  });
}

/** Makes every member leader once, so that each of them sends entries. */
async function leadsOnce(cluster: Cluster, load: ClusterLoad): Promise<void> {
  for (const member of cluster.members) {
    const leader = await cluster.leader();
    if (leader.name === member.name) continue;
    const moved = await cluster.etcdctlAt(leader, ["move-leader", await cluster.idOf(member.name)]);
    match(moved.stdout, /Leadership transferred/, `move-leader to ${member.name}: ${moved.stderr}`);
    await waitForWrites(load, `writes while ${member.name} leads`);
  }
}

/**
 * The peer port must reject clients with no certificate or one from an unknown CA, and accept a certificate from the
 * members' CA.
 */
async function rejectsUnknownCertificates(cluster: Cluster, known: Certificates, dir: string): Promise<void> {
  const unknown = await makeCertificates(dir);
  for (const { name, server } of cluster.members) {
    const url = `${server.peerUrl}/members`;
    check((await statusOf(url, known)) === 200, `${name} rejects a valid certificate`);
    check((await statusOf(url, unknown)) === 0, `${name} accepts a certificate from another CA`);
    check((await statusOf(url, undefined)) === 0, `${name} accepts a client without a certificate`);
  }
}

/** Resolves to the HTTP status; 0 when the connection is refused or closed. */
async function statusOf(url: string, own: Certificates | undefined): Promise<number> {
  const pair =
    own === undefined ? {} : { cert: readFileSync(own.clientCert), key: readFileSync(own.clientKey) };
  return (await request(url, { ...pair, rejectUnauthorized: false, timeout: 5_000 }).catch(noResponse))
    .status;
}

/** Both sides of a connection check the other's common name. */
function withNames(commands: readonly ServerCommand[]): Promise<void> {
  return inDirectory(async (dir) => {
    const files = await makeCertificates(join(dir, "tls"));
    const { subject } = new X509Certificate(readFileSync(files.serverCert));
    const name = /^CN=(.*)$/m.exec(subject)?.[1];
    check(name !== undefined, `a certificate without a common name: ${subject}`);
    const extra = ["--peer-cert-allowed-cn", name!];
    const body = (cluster: Cluster): Promise<void> =>
      underLoad(cluster, clients, (load) => reconnectAll(cluster, load));
    await withCluster(commands, body, { peerTls: () => files, extra });
  });
}

async function withOwnCertificates(settings: Settings): Promise<void> {
  const commands = [settings.subject, settings.subject, await realEtcd()];
  const body = (cluster: Cluster): Promise<void> =>
    underLoad(cluster, clients, async (load) => {
      await leadsOnce(cluster, load);
      await reconnectAll(cluster, load);
    });
  await withCluster(commands, body, { peerTls: () => "auto" });
}

/**
 * Rotates all certificates without restarting a Cairn member: first both CAs are trusted, then all members get
 * certificates from the new CA, then only the new CA is trusted. A real etcd reads its CA file only at startup, so it
 * trusts both from the beginning, and drops the old CA at its next restart.
 */
function rotating(commands: readonly ServerCommand[]): Promise<void> {
  return inDirectory(async (dir) => {
    const [old, fresh] = [await makeCertificates(join(dir, "old")), await makeCertificates(join(dir, "new"))];
    const both = readFileSync(old.ca, "utf8") + readFileSync(fresh.ca, "utf8");
    const files = new Map<string, Certificates>();
    for (let i = 1; i <= commands.length; i++) {
      const own = await makeCertificates(join(dir, `m${i}`));
      replaceFiles(old, own);
      if (commands[i - 1]!.label.startsWith("etcd")) replaceFile(own.ca, both);
      files.set(`m${i}`, own);
    }
    const body = (cluster: Cluster): Promise<void> =>
      underLoad(cluster, clients, async (load) => {
        for (const own of files.values()) replaceFile(own.ca, both);
        const { serverCert, serverKey } = fresh;
        for (const own of files.values()) replaceFiles({ serverCert, serverKey }, own);
        const onlyNew = ({ name }: ClusterMember): void =>
          replaceFile(files.get(name)!.ca, readFileSync(fresh.ca));
        for (const member of cluster.members)
          if (!member.server.command.label.startsWith("etcd")) onlyNew(member);
        await reconnectAll(cluster, load, onlyNew);
      });
    await withCluster(commands, body, { peerTls: (name) => files.get(name)! });
  });
}

/**
 * Go trusts every certificate in the file, even one signed by another CA. Members, servers and clients must do the
 * same.
 */
function withIntermediate(commands: readonly ServerCommand[]): Promise<void> {
  return inDirectory(async (dir) => {
    const tls = await makeCertificates(join(dir, "tls"), true);
    const body = (cluster: Cluster): Promise<void> =>
      underLoad(cluster, clients, (load) => reconnectAll(cluster, load));
    await withCluster(commands, body, { peerTls: () => tls });
    for (const command of commands.slice(0, 2)) await servesBoth(command, tls, join(dir, command.label));
  });
}

async function servesBoth(command: ServerCommand, tls: Certificates, dataDir: string): Promise<void> {
  const server = await Server.start(command, { dataDir, tls });
  try {
    for (const program of [await peer("etcdctl"), ownProgram("etcdctl")]) {
      const put = await mustRun([program, ...server.clientFlags, "put", "trust", "k"]);
      equal(put, "OK\n", `${program} at ${command.label}`);
    }
  } finally {
    await server.stop();
  }
}

export const suite: Suite = {
  schedule: "weekly/cluster",
  covers: ["src/server/peer/", "src/node/tls/", "src/node/x509/"],
};
export const cases: readonly Case[] = [
  {
    name: "cluster: one Cairn member and two etcd members use peer TLS and reject unknown certificates",
    longOnly: true,
    run: async ({ subject }) => withCertificates([subject, ...times(2, await realEtcd())]),
  },
  {
    name: "cluster: two Cairn members and one etcd member check common names",
    longOnly: true,
    run: async ({ subject }) => withNames([...times(2, subject), await realEtcd()]),
  },
  {
    name: "cluster: members and clients trust an intermediate CA",
    run: async ({ subject }) => withIntermediate([subject, await realEtcd(), subject]),
  },
  {
    name: "cluster: Cairn members and one etcd member work together with --peer-auto-tls",
    longOnly: true,
    run: withOwnCertificates,
  },
  {
    name: "cluster: certificates and CAs of three members can be replaced without a restart",
    longOnly: true,
    run: ({ subject }) => rotating(times(3, subject)),
  },
  {
    name: "cluster: certificates and CAs can be replaced in a mixed cluster",
    longOnly: true,
    run: async ({ subject }) => rotating([subject, await realEtcd(), subject]),
  },
];
