// Tests the peer protocol against real etcd members: Raft messages, and the HTTP requests between members. The other
// member is a CairnMember in this process; the server under test is not used.
import { join } from "node:path";
import { type ClusterId, type LeaseId, type MemberId, memberId } from "../../../src/base/brand.ts";
import { errorText } from "../../../src/base/error-text.ts";
import { errors } from "../../../src/base/errors.ts";
import { newCluster } from "../../../src/member/membership/initial-cluster.ts";
import { EtcdFault } from "../../../src/member/requests/fault.ts";
import { nodeDigest } from "../../../src/node/digest.ts";
import { NO_TLS } from "../../../src/server/peer/testing/no-tls.ts";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { request } from "../../../test/framework/http.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { CairnMember, peerFlags } from "./cairn-member.ts";

interface Pair {
  readonly etcd: Server;
  readonly ours: CairnMember;
  readonly etcdctl: readonly string[];
  readonly etcdPeerUrl: string;
  readonly ourPeerUrl: string;
  readonly etcdId: MemberId;
  readonly ourId: MemberId;
  readonly clusterId: ClusterId;
}

/** Starts a new cluster of a real etcd and our member. */
async function withPair(
  command: ServerCommand,
  secure: boolean,
  body: (pair: Pair) => Promise<void>,
): Promise<void> {
  const dir = makeRunDir("peer");
  const scheme = secure ? "https" : "http";
  const ports = [await freePort(), await freePort()] as const;
  const [etcdPeerUrl, ourPeerUrl] = ports.map((port) => `${scheme}://127.0.0.1:${port}`) as [string, string];
  const peerUrls = new Map([
    ["real", [etcdPeerUrl]],
    ["ours", [ourPeerUrl]],
  ]);
  const initialCluster = newCluster(peerUrls, "ours", "etcd-cluster", nodeDigest().sha1);
  const { clusterId, localId: ourId, members } = initialCluster;
  const etcdId = members.find(({ id }) => id !== ourId)!.id;
  const extra = peerFlags("real", etcdPeerUrl, `real=${etcdPeerUrl},ours=${ourPeerUrl}`, "new");
  let tls = NO_TLS;
  if (secure) {
    const files = await makeCertificates(join(dir, "tls"));
    extra.push("--peer-cert-file", files.serverCert, "--peer-key-file", files.serverKey);
    extra.push("--peer-client-cert-auth", "--peer-trusted-ca-file", files.ca);
    const own = { certFile: files.serverCert, keyFile: files.serverKey, trustedCaFile: files.ca };
    tls = { ...NO_TLS, ...own, clientCertAuth: true };
  }
  const ours = await CairnMember.start({
    name: "ours",
    dataDir: join(dir, "ours"),
    peerUrl: ourPeerUrl,
    tls,
    initialCluster,
  });
  try {
    const etcd = await Server.start(command, { dataDir: join(dir, "data"), extra });
    try {
      const etcdctl = [await peer("etcdctl"), ...etcd.clientFlags];
      await body({ etcd, ours, etcdctl, etcdPeerUrl, ourPeerUrl, etcdId, ourId, clusterId });
    } catch (error) {
      throw new Error(`${errorText(error)}\n${ours.lines.slice(-25).join("\n")}\n${etcd.log().slice(-3000)}`);
    } finally {
      await etcd.stop();
    }
  } finally {
    await ours.close();
    removeRunDir(dir);
  }
}

/** A new leader serves leases only when it has applied the first entry of its term, which a linearizable read waits for. */
async function awaitFirstEntry({ ours, etcdctl }: Pair): Promise<void> {
  const { engine } = ours.member.replica;
  await mustRun([...etcdctl, "get", "any"]);
  await until(
    () => engine.appliedIndex === engine.committedIndex,
    "Cairn to apply the first entry of the term",
  );
}

async function moveLeaderToUs(pair: Pair): Promise<void> {
  const { ours, etcdctl, ourId } = pair;
  const { engine } = ours.member.replica;
  if (!engine.isLeader) await mustRun([...etcdctl, "move-leader", ourId.toString(16)]);
  await until(() => engine.isLeader, "the leadership transfer to Cairn");
  await awaitFirstEntry(pair);
}

async function moveLeaderToEtcd(pair: Pair): Promise<void> {
  const { ours, etcdId } = pair;
  const { engine } = ours.member.replica;
  if (engine.isLeader) engine.transferLeader(etcdId);
  await until(() => engine.leader === etcdId, "the leadership transfer to etcd");
  await awaitFirstEntry(pair);
}

/** Writes through the real member; both members must commit the entry, whichever leads. */
async function writes(pair: Pair, key: string): Promise<void> {
  const { ours, etcd, etcdctl } = pair;
  const value = `${key}-${"x".repeat(2000)}`;
  await mustRun([...etcdctl, "put", key, value]);
  await until(() => ours.hasDataOf(etcd), `Cairn to apply ${key}`);
  equal((await mustRun([...etcdctl, "get", key, "--print-value-only"])).trim(), value, `the value of ${key}`);
}

async function replicate(pair: Pair): Promise<void> {
  const { ours, etcd } = pair;
  await writes(pair, "first");
  await moveLeaderToUs(pair);
  await writes(pair, "while-we-lead");
  const before = ours.hash().hash_revision;
  const load = ["put", ...etcd.clientFlags, "--total=3000", "--clients=50", "--conns=5", "--val-size=200"];
  await mustRun([await peer("benchmark"), ...load]);
  await until(() => ours.hash().hash_revision >= before + 3000, "Cairn to apply the 3,000 puts");
  await moveLeaderToEtcd(pair);
  await writes(pair, "while-it-leads");
  const lost = ours.lines.filter((line) => /dropped|lost TCP/.test(line));
  equal(lost, [], "streams that broke or dropped messages");
}

async function queryEtcd(pair: Pair): Promise<void> {
  const { ours, etcdctl, etcdPeerUrl, etcdId: real } = pair;
  const { client } = ours.network;
  const urls = ["http://127.0.0.1:1", etcdPeerUrl];
  const seen = await client.members(urls, 5000);
  equal(seen.clusterId, pair.clusterId, "the cluster's id");
  equal(
    seen.members.map((member) => member.id).includes(real),
    true,
    "the member list contains the etcd member",
  );
  const versions = await client.versions(urls, 5000);
  match(versions.server, /^3\.[67]\.\d+$/, "the version of the server");
  const granted = await mustRun([...etcdctl, "lease", "grant", "500"]);
  const lease = BigInt(`0x${granted.split(" ")[1]}`) as LeaseId;
  await mustRun([...etcdctl, "put", "leased", "x", "--lease", lease.toString(16)]);
  await moveLeaderToEtcd(pair);
  equal(await client.renewLease(urls, lease, 5000), 500, "the renewed time to live");
  const alive = await client.leaseTimeToLive(urls, lease, true, 5000);
  equal(alive.grantedTtl, 500, "the granted time to live");
  equal(
    alive.keys.map((key) => Buffer.from(key).toString()),
    ["leased"],
    "the lease's keys",
  );
  equal(await client.renewLease(urls, 12345n as LeaseId, 5000), 0, "the renewal of an unknown lease");
  equal(
    (await client.leaseTimeToLive(urls, 12345n as LeaseId, false, 5000)).ttl,
    -1,
    "the TTL of an unknown lease",
  );
  const hash = await client.hashKv(urls, 0, 5000);
  const own = JSON.parse(await mustRun([...etcdctl, "endpoint", "hashkv", "-w", "json"])) as [
    { HashKV: { hash: number } },
  ];
  equal(hash.hash, own[0].HashKV.hash, "the hash of the key space");
  await assertFails(client.hashKv(urls, 100_000, 5000), errors.futureRevision.message);
  await assertFails(client.promote(urls, memberId(77n), 5000), errors.memberNotFound.message);
  await assertFails(client.promote(urls, real, 5000), errors.memberNotLearner.message);
  equal(await client.downgradeEnabled(urls, 5000), false, "whether a downgrade is in progress");
}

interface Request {
  readonly method: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

/**
 * Sends the same valid and invalid requests to both members. The responses must be equal except for versions and IDs.
 */
async function compareResponses(pair: Pair): Promise<void> {
  const good = {
    "X-Server-From": "77",
    "X-Server-Version": "3.7.4",
    "X-Min-Cluster-Version": "3.0.0",
    "X-Etcd-Cluster-ID": pair.clusterId.toString(16),
  };
  const requests: Request[] = [];
  for (const path of PEER_PATHS) {
    for (const method of ["GET", "POST", "PUT", "HEAD", "OPTIONS"]) requests.push({ method, path });
  }
  const bodies = ["", "\u00ff", "[]", Buffer.from("00000000000000020803", "hex"), Buffer.alloc(70_000)];
  for (const body of bodies) {
    for (const path of ["/raft", "/raft/snapshot"])
      requests.push({ method: "POST", path, headers: good, body });
    for (const path of ["/leases", "/leases/internal"]) requests.push({ method: "POST", path, body });
    requests.push({ method: "GET", path: "/members/hashkv", body });
  }
  for (const change of [
    { "X-Etcd-Cluster-ID": "1" },
    { "X-Server-Version": "2.2.0" },
    { "X-Min-Cluster-Version": "9.0.0" },
    { "X-Raft-To": "1" },
    {},
  ]) {
    const headers = { ...good, ...change };
    for (const path of STREAM_PATHS) requests.push({ method: "GET", path, headers });
    requests.push(
      { method: "POST", path: "/raft", headers },
      { method: "POST", path: "/raft/snapshot", headers },
    );
    requests.push({ method: "GET", path: "/members/hashkv", headers, body: '{"revision":1000000}' });
  }
  // Only a leader reports missing leases, so each member is queried while it is the leader.
  await moveLeaderToEtcd(pair);
  const expected: unknown[] = [];
  for (const each of requests) expected.push(await send(pair.etcdPeerUrl, each));
  await moveLeaderToUs(pair);
  for (const [i, each] of requests.entries()) {
    const what = `${each.method} ${each.path} ${JSON.stringify(each.headers)} ${String(each.body).slice(0, 20)}`;
    // A few requests make etcd's handlers panic, which closes the connection.
    if (expected[i] !== "socket hang up") equal(await send(pair.ourPeerUrl, each), expected[i], what);
  }
}

const STREAM_PATHS = [
  "/raft/stream/msgapp/77",
  "/raft/stream/message/xyz",
  "/raft/stream/other/77",
  "/raft/stream/77",
];
const PEER_PATHS = [
  "/",
  "/raft",
  "/raft/",
  "/raft/nothing",
  "/raft/snapshot",
  "/raft/stream",
  "/raft/stream/",
  ...STREAM_PATHS,
  "/members/promote",
  "/members/promote/",
  "/members/promote/x",
  "/members/promote/99999999999999999999",
  "/members/nothing",
  "/members/hashkv",
  "/leases",
  "/leases/",
  "/leases/internal",
  "/downgrade/enabled",
  "/downgrade",
  "//raft",
  "/raft/../members/x",
  "/health",
  "/metrics",
];

/** Headers that may differ: the version, the time, and those of the connection. */
const OWN_HEADERS = new Set([
  "x-server-version",
  "date",
  "connection",
  "keep-alive",
  "transfer-encoding",
  "content-length",
]);

/** Returns the comparable parts of the response, or the message of the error. */
function send(url: string, { method, path, headers, body = "" }: Request): Promise<unknown> {
  const all = { ...headers, "Content-Length": Buffer.byteLength(body) };
  return request(url, { method, path, headers: all, body, allowTruncated: true }).then(
    (response) => [
      response.status,
      Object.entries(response.headers)
        .filter(([name]) => !OWN_HEADERS.has(name))
        .sort(),
      // Go's protobuf randomly uses non-breaking spaces, so that nobody relies on its error messages.
      response.text.replaceAll("\u00a0", " "),
    ],
    (error: Error) => error.message,
  );
}

async function assertFails(reply: Promise<unknown>, text: string): Promise<void> {
  const error = await reply.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof EtcdFault)) throw new Error(`expected "${text}", got ${error}`);
  equal(error.etcdError.message, text, "the error");
}

const VERSIONS = ["etcd", "etcd-3.6"] as const;

export const suite: Suite = {
  schedule: "weekly/cluster",
  covers: ["src/server/peer/", "src/node/net/", "src/node/http1/", "src/member/network/"],
};
export const cases: readonly Case[] = VERSIONS.flatMap((version): Case[] => {
  const name = version === "etcd" ? "etcd 3.7" : "etcd 3.6";
  return [
    {
      name: `peer: Cairn elects a leader and replicates with ${name}, each leading in turn`,
      longOnly: version === "etcd",
      run: async () => withPair(await realEtcd(version), false, replicate),
    },
    {
      name: `peer: Cairn elects a leader and replicates with ${name} over TLS`,
      longOnly: version !== "etcd",
      run: async () => withPair(await realEtcd(version), true, replicate),
    },
    {
      name: `peer: requests between members get the correct responses from ${name}`,
      longOnly: version !== "etcd",
      run: async () => withPair(await realEtcd(version), false, queryEtcd),
    },
    {
      name: `peer: valid and invalid requests get the same responses as from ${name}, including headers`,
      longOnly: version !== "etcd",
      run: async () => withPair(await realEtcd(version), false, compareResponses),
    },
  ];
});
