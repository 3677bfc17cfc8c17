// The operations of the budget, on three members with mutual TLS. Each request is sent alone, and is charged with all
// that the members do until they are idle again.
import { once } from "node:events";
import { Agent, request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { computeClusterId, computeMemberId } from "../../src/core/cluster/ids.ts";
import { nodeDigest } from "../../src/node/digest.ts";
import { makeCertificates } from "../../test/framework/certificates.ts";
import type { Connection } from "../../test/framework/load/connection.ts";
import { countField, fieldOf } from "../../test/framework/load/protobuf.ts";
import * as requests from "../../test/framework/load/requests.ts";
import { freePort } from "../../test/framework/ports.ts";
import { readTls, Server } from "../../test/framework/server.ts";
import { type Cost, combined } from "./counts.ts";
import { measureLists, PAGE_KEYS, writePage } from "./lists.ts";
import { expect, SAMPLES, sample } from "./samples.ts";
import { SteppedCluster } from "./stepped-cluster.ts";
import type { SteppedMember } from "./stepped-member.ts";

const { paths } = requests;
const POD_KEY = Buffer.from("/registry/pods/default/web-7c5ddbdf54-x2x9k");
const POD = Buffer.alloc(5000, "p");
const Field = { header: 1, revision: 3, succeeded: 2, kvs: 2, created: 3, events: 11 } as const;

/** The first start may write a code cache, and one of the others may meet the periodic probes of its peers. */
const STARTS = 3;

/** With these flags, the first calls of a function allocate as much as the later ones. */
const STEADY = [
  // Optimized code allocates less, from whichever request makes it hot.
  "--no-turbofan",
  "--no-maglev",
  "--no-sparkplug",
  "--no-lazy-feedback-allocation",
  "--no-flush-bytecode",
  // A garbage collection adds a system call and some kilobytes to its sample, so there should be few.
  "--min-semi-space-size=8",
];

/** Returns the cost of each operation. `program` is a copy of bin/etcd, and `directory` takes the data. */
export async function measure(program: string, directory: string): Promise<Record<string, Cost>> {
  const tls = await makeCertificates(directory);
  const shared = { tls, peerTls: tls, logLevel: "info", extra: ["--max-txn-ops", `${PAGE_KEYS}`] };
  const servers: Server[] = [];
  for (const name of ["m1", "m2", "m3"]) {
    const options = { name, dataDir: join(directory, name), ...shared };
    servers.push(Server.plan({ label: "cairn", argv: [] }, options, await freePort(), await freePort()));
  }
  const initial = servers.map(({ options, peerUrl }) => `${options.name}=${peerUrl}`).join(",");
  const token = tokenForLongIds(servers);
  for (const server of servers) {
    server.cluster = { state: "new", initial };
    server.more = ["--initial-cluster-token", token];
  }
  // The first member always wins the election. The others would wait five times as long.
  for (const server of servers.slice(1))
    server.more = [...server.more, "--election-timeout=5000", "--initial-election-tick-advance=false"];
  const cluster = new SteppedCluster(servers, program, STEADY);
  try {
    await cluster.elect();
    const [leader, follower] = cluster.members;
    const clients = { leader: await cluster.connect(leader!), follower: await cluster.connect(follower!) };
    const requestCosts = await measureRequests(cluster, clients);
    await writePage(cluster, clients.leader, 0);
    const start = await measureStart(cluster);
    return {
      ...requestCosts,
      ...(await measureLists(cluster, clients.leader, STEADY)),
      ...(await measureGateway(cluster, leader!)),
      "start of a follower": start,
    };
  } finally {
    await cluster.stop();
  }
}

/**
 * IDs are hashes of the ports and the token. Their length as varints would shift the log's entries across pages from
 * one run to the next, so this finds a token with which all have the greatest length, and the same order.
 */
function tokenForLongIds(servers: readonly Server[]): string {
  const { sha1 } = nodeDigest();
  // A request's ID begins with the low 16 bits of its member's. A half with bit 31 does not fit V8's small integers.
  const highBits = 0x8000_8000n;
  const isLong = (id: bigint): boolean => id >= 10n ** 19n && (id & highBits) === highBits;
  // About one token in 40,000 fits.
  for (let n = 1_000_000; ; n++) {
    const ids = servers.map(({ peerUrl }) => computeMemberId([peerUrl], `${n}`, undefined, sha1));
    const doesFit = ids.every((id, i) => isLong(id) && id > (ids[i - 1] ?? 0n));
    if (doesFit && isLong(computeClusterId(ids, sha1))) return `${n}`;
  }
}

type Clients = Readonly<Record<"leader" | "follower", Connection>>;

async function measureRequests(cluster: SteppedCluster, clients: Clients): Promise<Record<string, Cost>> {
  let revision = 0;
  const update = (connection: Connection) => async () => {
    const response = await cluster.call(connection, paths.txn, requests.txnPut(POD_KEY, POD, revision));
    expect(countField(response, Field.succeeded), 1, "successful updates");
    revision = fieldOf(fieldOf(response, Field.header)!.bytes, Field.revision)!.number;
  };
  // The members start their flush threads meanwhile.
  await sample(cluster, update(clients.leader));
  const costs = {
    "update at a follower": await sample(cluster, update(clients.follower)),
    "update at the leader": await sample(cluster, update(clients.leader)),
    "get at a follower": await sample(cluster, () => get(cluster, clients.follower)),
    "get at the leader": await sample(cluster, () => get(cluster, clients.leader)),
  };

  const seen = { created: 0, events: 0 };
  const onMessage = (body: Buffer): void => {
    seen.created += countField(body, Field.created);
    seen.events += countField(body, Field.events);
  };
  for (const member of cluster.members)
    (await cluster.connect(member)).stream(paths.watch, { onMessage, onEnd() {} })(
      requests.watchCreate(POD_KEY),
    );
  await cluster.runUntil(() => seen.created === cluster.members.length, "the watchers");
  const watched = await sample(cluster, update(clients.leader));
  expect(seen.events, seen.created * SAMPLES, "events");
  const events = combined([watched, costs["update at the leader"]], ([all, alone]) => all! - alone!);
  // An event writes no file. The two updates differ only in where their entries meet the end of a page.
  events.counts.fileBytes = 0;
  return { ...costs, "watch event on each member": events };
}

async function measureGateway(
  cluster: SteppedCluster,
  { server }: SteppedMember,
): Promise<Record<string, Cost>> {
  const agent = new Agent({ ...readTls(server.options.tls!), keepAlive: true });
  const post = (method: string, fields: object, wanted: string) => async () => {
    const sent = request(`https://127.0.0.1:${server.clientPort}/v3/kv/${method}`, { method: "POST", agent });
    sent.end(JSON.stringify(fields));
    const body = once(sent, "response").then(([response]) => text(response));
    expect((await cluster.finish(body, "the gateway's response")).split(wanted).length - 1, 1, wanted);
  };
  const [key, value] = [Buffer.from("/apisix/routes/1"), POD].map((bytes) => bytes.toString("base64"));
  const put = post("put", { key, value }, '"revision"');
  try {
    // The restarted follower starts its flush thread meanwhile.
    await sample(cluster, put);
    return {
      "put through the gateway": await sample(cluster, put),
      "get through the gateway": await sample(cluster, post("range", { key }, '"value"')),
    };
  } finally {
    agent.destroy();
    await cluster.settle();
  }
}

/** Counts what a follower that was killed does in its first half second, and for its first get. */
async function measureStart(cluster: SteppedCluster): Promise<Cost> {
  const starts: Cost[] = [];
  for (let i = 0; i < STARTS; i++) {
    // With the flags of the requests, V8 would reject its code caches.
    const member = await cluster.restartFollower([]);
    await get(cluster, await cluster.connect(member));
    starts.push(member.cost);
  }
  return combined(starts, (values) => Math.min(...values));
}

async function get(cluster: SteppedCluster, connection: Connection): Promise<void> {
  expect(
    countField(await cluster.call(connection, paths.range, requests.range(POD_KEY)), Field.kvs),
    1,
    "keys",
  );
}
