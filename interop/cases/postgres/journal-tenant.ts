// Replicas as guests: set up by an administrator who is no superuser, and run as sidecars without a peer address. The
// default peer port is only ever bound inside a network namespace.
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { findPostgres, type Postgres } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { NETWORK, POSTGRES } from "../../../test/framework/needs.ts";
import { isHealthy, Network, type NetworkNamespace } from "../../../test/framework/network.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { withPostgres, withPostgresPair } from "../../../test/framework/peers/postgres.ts";
import { mustRun, tail } from "../../../test/framework/process/command.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

async function etcdctl(server: Server, ...args: string[]): Promise<string> {
  const argv = [await peer("etcdctl"), ...server.clientFlags, "--command-timeout=30s", ...args];
  return (await mustRun([...(server.options.namespace?.clients ?? []), ...argv])).trim();
}

/** Runs the page's own commands, and then a replica with the default durability. */
async function setUpAsAdministrator(subject: ServerCommand, postgres: Postgres): Promise<void> {
  await postgres.sql(
    "create role admin login createrole createdb",
    "grant pg_read_all_stats to admin with admin option",
  );
  writeFileSync(
    await postgres.sql("show hba_file"),
    "host all cairn all scram-sha-256\nhost all all all trust\n",
  );
  await postgres.sql("select pg_reload_conf()");
  const page = readFileSync(join(projectRoot, "docs/postgres.md"), "utf8");
  const script = match(page, /## Set-up\n\n```sh\n(.*?)\nbin\/etcd /s, "the set-up")[1]!;
  const env = ["env", "-i", `HOME=${postgres.dir}`, `PATH=${findPostgres()}:${process.env["PATH"]}`];
  const server = ["PGHOST=127.0.0.1", `PGPORT=${postgres.port}`];
  await mustRun([...env, ...server, "PGUSER=admin", "sh", "-ec", `createdb app\n${script}`]);
  const url = `postgres://cairn@127.0.0.1:${postgres.port}/app?require_auth=scram-sha-256`;
  await withServer(
    { ...subject, argv: [...env, ...subject.argv, "--journal-url", url] },
    {},
    async (replica) => equal(await etcdctl(replica, "put", "greeting", "hello"), "OK", "a write"),
  );
}

type Pods = {
  readonly dir: string;
  add(): Promise<NetworkNamespace>;
  /** Starts a replica that has only the journal's and the clients' flags, and waits until it is ready. */
  start(pod: NetworkNamespace, directory: string, clientPort?: number): Promise<Server>;
  /** Starts a real etcd on the default peer port. */
  startEtcd(pod: NetworkNamespace, directory: string): Promise<void>;
};

/** The pods reach PostgreSQL through its Unix socket. */
async function withPods(subject: ServerCommand, body: (pods: Pods) => Promise<void>): Promise<void> {
  await withPostgres(async (postgres) => {
    await postgres.sql(`alter system set unix_socket_directories = '${postgres.dir}'`);
    await postgres.crash();
    await postgres.start();
    const url = `postgres://postgres@:${postgres.port}/postgres?host=${postgres.dir}`;
    const command = {
      ...subject,
      argv: [...subject.argv, "--journal-url", url, "--journal-durability=single-copy"],
    };
    const network = await Network.create();
    const dir = makeRunDir("sidecars");
    const servers: Server[] = [];
    const start = async (pod: NetworkNamespace, directory: string, clientPort = 2379): Promise<Server> => {
      const namespace = { ...pod, clients: network.exec };
      const options = {
        dataDir: join(dir, directory),
        namespace,
        hasDefaultPeerUrls: true,
        logLevel: "info",
      };
      const server = Server.plan(command, options, clientPort, 0);
      servers.push(server);
      await server.restart();
      return server;
    };
    const startEtcd = async (pod: NetworkNamespace, directory: string): Promise<void> => {
      const namespace = { ...pod, peerHost: "127.0.0.1", clients: network.exec };
      const server = Server.plan(await realEtcd(), { dataDir: join(dir, directory), namespace }, 12379, 2380);
      servers.push(server);
      await server.restart();
    };
    try {
      await body({ dir, add: () => network.add(), start, startEtcd });
    } catch (error) {
      const logs = servers.map((server) => `${server.logFile}:\n${tail(server.log(), 8)}`);
      throw new Error([errorText(error), ...logs].join("\n"));
    } finally {
      await Promise.all(servers.map((server) => server.kill()));
      await network.close();
      removeRunDir(dir);
    }
  });
}

/** The peer URL of each name. */
async function peerUrls(server: Server): Promise<Map<string, string>> {
  const lines = (await etcdctl(server, "member", "list")).split("\n").map((line) => line.split(", "));
  return new Map(lines.map(([, , name, url]) => [name!, url!]));
}

async function inOnePod(pods: Pods): Promise<void> {
  const pod = await pods.add();
  const first = await pods.start(pod, "first");
  const second = await pods.start(pod, "second", 22379);
  await etcdctl(second, "put", "a", "1");
  equal(await etcdctl(first, "get", "a"), "a\n1", "the write of the other replica");
  const before = await peerUrls(first);
  match([...before.values()].join(" "), /localhost:2380\b/, "the first replica's port");
  equal(new Set(before.values()).size, 2, "the number of peer URLs");

  // The replicas exchange the default port, and keep their names.
  await first.stop();
  await second.stop();
  await second.restart();
  await first.restart();
  await etcdctl(first, "put", "a", "2");
  equal([...(await peerUrls(second)).keys()].sort(), [...before.keys()].sort(), "the names");

  await second.kill();
  renameSync(second.options.dataDir, join(pods.dir, "moved"));
  const moved = await pods.start(pod, "moved", 22379);
  equal(await etcdctl(moved, "get", "a"), "a\n2", "the data under a new name");
  check(first.running && !moved.log().includes("aside"), "the moved directory is used as it is");
}

/** A rolling update, its rollback, and the end of the old pod. The two replicas cannot reach each other. */
async function rollingUpdate(pods: Pods, isPortTaken: boolean): Promise<void> {
  const startPod = async (directory: string): Promise<Server> => {
    const pod = await pods.add();
    if (isPortTaken) await pods.startEtcd(pod, `${directory}-etcd`);
    return pods.start(pod, directory);
  };
  const status = async (server: Server) =>
    JSON.parse(await etcdctl(server, "endpoint", "status", "-w=json"))[0].Status;
  const older = await startPod("older");
  await etcdctl(older, "put", "a", "1");
  const newer = await startPod("newer");
  await etcdctl(newer, "put", "a", "2");
  const { raftTerm } = await status(newer);
  const isCutOff = async () => /reach the leader/.test(String((await status(older)).errors));
  await until(isCutOff, "the older replica to report that it is cut off", 60_000, 200);
  check(
    !(await isHealthy(older.options.namespace!.clients, older.clientFlags)),
    "the older replica is not ready",
  );
  await etcdctl(newer, "put", "a", "3");
  await until(
    async () => (await etcdctl(older, "get", "a", "--consistency=s")) === "a\n3",
    "the older to follow",
    60_000,
    200,
  );
  equal((await status(newer)).raftTerm, raftTerm, "the epoch while both run");
  check(
    !newer.log().includes("failed to find remote peer"),
    "the replica warns each time that it dials itself",
  );

  await newer.stop();
  await older.waitReady();
  equal(await etcdctl(older, "get", "a"), "a\n3", "the data after the rollback");
  await newer.restart();
  await older.stop();
  await etcdctl(newer, "put", "a", "4");
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/node/postgres/", "docs/postgres.md"],
};
export const cases: readonly Case[] = [
  {
    name: "journal: the set-up of the page works for an administrator who is no superuser",
    run: ({ subject }) => withPostgresPair(({ primary }) => setUpAsAdministrator(subject, primary)),
  },
  {
    name: "journal: two sidecars without peer flags form a cluster in one pod, and a directory may move",
    longOnly: true,
    needs: NETWORK,
    run: ({ subject }) => withPods(subject, inOnePod),
  },
  ...[false, true].map(
    (isPortTaken): Case => ({
      name: `journal: in a rolling update the newer sidecar takes over and the older stands by, ${isPortTaken ? "beside an etcd" : "on the default port"}`,
      longOnly: true,
      needs: NETWORK,
      run: ({ subject }) => withPods(subject, (pods) => rollingUpdate(pods, isPortTaken)),
    }),
  ),
];
