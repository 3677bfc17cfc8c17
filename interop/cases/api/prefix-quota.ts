// Tests what one prefix can take from the others: at a full quota beside a real etcd member and on PostgreSQL, and
// under --prefix-quota-bytes.
import { errorText } from "../../../src/base/error-text.ts";
import { Client } from "../../../src/client/client.ts";
import { ROW_BYTES } from "../../../src/core/mvcc/prefix-sizes.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { etcdctl, realEtcd, type Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const QUOTA_BYTES = 1024 ** 2;
const VALUE = "x".repeat(2000);
/** A value with its key and its row. */
const WRITE_BYTES_MAX = VALUE.length + 100;
const EVENTS = "/registry/events/";
const PODS = "/registry/pods/";

function withQuota({ label, argv }: ServerCommand, bytes = QUOTA_BYTES): ServerCommand {
  return { label, argv: [...argv, `--quota-backend-bytes=${bytes}`] };
}

/** Runs `body` with one client for each server. */
async function withClients(
  servers: readonly Server[],
  body: (clients: Client[]) => Promise<void>,
): Promise<void> {
  const clients = servers.map(({ endpoint }) => new Client({ endpoints: endpoint, timeoutMillis: 60_000 }));
  try {
    await body(clients);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

async function accepts(client: Client, key: string): Promise<boolean> {
  try {
    await client.kv.put(key, VALUE);
    return true;
  } catch (error) {
    match(errorText(error), /etcdserver: mvcc: database space exceeded/, `the refusal of ${key}`);
    return false;
  }
}

/** Each client has this many `writers`, which create keys until they are refused. */
async function fill(clients: readonly Client[], writers: number, prefix = EVENTS): Promise<void> {
  let count = 0;
  const write = async (client: Client): Promise<void> => {
    while (await accepts(client, `${prefix}default/${count++}`))
      check(count * VALUE.length < 8 * QUOTA_BYTES, `${prefix} has eight times its quota`);
  };
  await Promise.all(clients.flatMap((client) => times(writers, client)).map(write));
}

async function refusesOnlyEvents(clients: readonly Client[], name: string): Promise<void> {
  for (const [n, client] of clients.entries()) {
    check(await accepts(client, `${PODS}default/${name}-${n}`), `server ${n} has refused a pod`);
    check(!(await accepts(client, `${EVENTS}default/${name}-${n}`)), `server ${n} has accepted an event`);
  }
}

async function resumesAfterDeletion(clients: readonly Client[]): Promise<void> {
  const { kv } = clients[0]!;
  await kv.compact((await kv.delete(EVENTS, { prefix: true })).header!.revision);
  for (const [n, client] of clients.entries())
    await until(() => accepts(client, `${EVENTS}again/${n}`), "an event after the deletion", 60_000);
}

/** etcd ignores Cairn's alarm, and applies the writes from the reserve. Its own alarm stops all puts. */
async function besideEtcd({ subject }: Settings, etcdLeads: boolean): Promise<void> {
  const body = async (cluster: Cluster): Promise<void> => {
    await cluster.moveLeaderTo(cluster.members[etcdLeads ? 2 : 0]!);
    const servers = cluster.members.map(({ server }) => server);
    await withClients(servers, async (clients) => {
      const [ours, theirs] = [clients.slice(0, 2), clients.slice(2)];
      await fill(ours, 4);
      await refusesOnlyEvents(ours, "full");
      await cluster.equalHashes();
      // Pods are in flight when etcd raises its alarm, and all members must apply or refuse the same ones.
      await Promise.all([fill(theirs, 8, `${EVENTS}more/`), fill(clients, 2, PODS)]);
      for (const client of clients)
        check(!(await accepts(client, `${PODS}default/late`)), "a pod was accepted under etcd's alarm");
    });
    await cluster.equalHashes();
  };
  // With equal quotas etcd would be full first, because it counts the pages of its file.
  await withCluster([...times(2, withQuota(subject)), withQuota(await realEtcd(), 4 * QUOTA_BYTES)], body);
}

async function onReplicas(a: Server, b: Server): Promise<void> {
  await withClients([a, b], async (clients) => {
    await fill(clients, 4);
    await until(async () => /NOSPACE/.test(await etcdctl(a, "alarm", "list")), "the alarm");
    await refusesOnlyEvents(clients, "full");
  });
  await a.kill();
  a.spawn();
  // Under an alarm /health fails.
  for (const server of [a, b])
    await until(async () => (await server.httpStatus("/readyz")) === 200, "readiness", 60_000);
  await withClients([a, b], async (clients) => {
    await refusesOnlyEvents(clients, "restarted");
    await resumesAfterDeletion(clients);
    const [first, second] = await Promise.all(clients.map(({ kv }) => kv.get("/", { prefix: true })));
    equal(first!.kvs, second!.kvs, "the keys of the replicas");
  });
  await until(async () => (await etcdctl(b, "alarm", "list")) === "", "the end of the alarm");
}

function onPostgres({ subject }: Settings): Promise<void> {
  return withPostgres((postgres) => {
    const replica = onJournal(withQuota(subject), postgres);
    return withServer(replica, { name: "a" }, (a) =>
      withServer(replica, { name: "b" }, (b) => onReplicas(a, b)),
    );
  });
}

async function ownQuota(cluster: Cluster, clients: readonly Client[], writers: number): Promise<void> {
  await fill(clients, writers);
  // A member may have counted writes as pending that were applied already.
  await cluster.equalHashes();
  await fill(clients.slice(0, 1), 1, `${EVENTS}last/`);
  const { kvs } = await clients[0]!.kv.get(EVENTS, { prefix: true, keysOnly: true });
  const excess = kvs.reduce((sum, { key }) => sum + ROW_BYTES + key.length + VALUE.length, 0) - QUOTA_BYTES;
  const result = `with ${writers} writers on each member, the prefix is ${excess} bytes above its quota`;
  console.log(`        ${result}`);
  // Each writer can make one write beyond the quota, because its member has applied that write when it responds.
  check(excess > -WRITE_BYTES_MAX && excess <= clients.length * writers * WRITE_BYTES_MAX, result);
  await refusesOnlyEvents(clients, `${writers}`);
  for (const member of cluster.members) {
    const { code, stderr } = await cluster.etcdctlAt(member, ["put", `${EVENTS}default/by-etcdctl`, VALUE]);
    equal(code, 1, "the exit code of etcdctl");
    match(stderr, /^Error: etcdserver: mvcc: database space exceeded$/m, "the error of etcdctl");
    equal(await member.server.httpStatus("/health"), 200, `/health of ${member.name}`);
    match(member.server.log(), /reached its quota.*\/registry\/events\//, `the log of ${member.name}`);
  }
  equal(await cluster.etcdctl(["alarm", "list"]), "", "the alarms");
  await resumesAfterDeletion(clients);
}

async function withFlag({ subject, quick }: Settings): Promise<void> {
  const extra = [`--prefix-quota-bytes=${EVENTS}=${QUOTA_BYTES}`];
  for (const writers of quick ? [16] : [1, 16, 64]) {
    const body = (cluster: Cluster): Promise<void> => {
      const servers = cluster.members.map(({ server }) => server);
      return withClients(servers, (clients) => ownQuota(cluster, clients, writers));
    };
    await withCluster(times(3, subject), body, { extra });
  }
}

export const suite: Suite = { schedule: "weekly/limits", covers: ["src/core/apply/", "src/member/upkeep/"] };
export const cases: readonly Case[] = [
  {
    name: "quota: a prefix at its own quota gets etcd's error from every member, without an alarm",
    limitMs: 300_000,
    run: withFlag,
  },
  ...["leader", "follower"].map(
    (role): Case => ({
      name: `quota: beside an etcd ${role}, other prefixes have the reserve until etcd is full, and the hashes stay equal`,
      limitMs: 300_000,
      longOnly: true,
      run: (settings) => besideEtcd(settings, role === "leader"),
    }),
  ),
  {
    name: "quota: a prefix that fills replicas on PostgreSQL leaves the reserve to the others",
    limitMs: 300_000,
    longOnly: true,
    needs: [POSTGRES],
    run: onPostgres,
  },
];
