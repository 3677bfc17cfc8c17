// HTTP/1 requests for both ports: health, metrics, the JSON gateway, and requests between members. Peer requests carry
// a wrong cluster id, because a sender with the right id is fully trusted.
import type { SeededRandom } from "../../../src/sim/random.ts";

const CLIENT_PATHS = [
  ...[
    "/health",
    "/health?serializable=true",
    "/livez",
    "/readyz?verbose",
    "/metrics",
    "/version",
    "/debug/vars",
  ],
  ...["/v3/kv/range", "/v3/kv/put", "/v3beta/kv/txn", "/v2/keys", "/%", "/%zz", "//", "/?".repeat(500)],
];
const PEER_PATHS = [
  ...[
    "/raft",
    "/raft/snapshot",
    "/raft/probing",
    "/raft/stream/message/1",
    "/raft/stream/msgapp/zz",
    "/members",
  ],
  ...[
    "/members/hashkv",
    "/members/promote/9",
    "/members/promote/x",
    "/leases",
    "/leases/internal",
    "/cairn/leases",
    "/version",
  ],
  ...["/downgrade/enabled", "/health", "/metrics", "/cairn/copy/1", "/%"],
];
const METHODS = ["GET", "GET", "GET", "POST", "POST", "PUT", "HEAD", "DELETE", "OPTIONS", "CONNECT", "x"];

type Plan = { readonly port: "client" | "peer"; readonly parts: readonly Buffer[] };

export function plainRequests(random: SeededRandom): Plan {
  const port = random.pick(["client", "peer"] as const);
  const parts = Array.from({ length: 1 + random.below(6) }, () => plainRequest(random, port));
  return { port, parts };
}

function plainRequest(random: SeededRandom, port: "client" | "peer"): Buffer {
  const path = random.pick(port === "client" ? CLIENT_PATHS : PEER_PATHS);
  const body = Buffer.from(random.bytes(random.pick([0, 0, 2, 100, 5000])));
  const lines = [`${random.pick(METHODS)} ${path} HTTP/1.${random.once(20) ? 7 : 1}`, "Host: member"];
  if (random.once(3)) lines.push(`X-Etcd-Cluster-ID: ${random.pick(["1", "ffffffffffffffff", "zz", ""])}`);
  if (random.once(3))
    lines.push(`X-Server-From: ${random.pick(["1", "-1", "x"])}`, "X-Server-Version: 3.7.4");
  if (random.once(8)) lines.push("Content-Type: application/grpc");
  if (random.once(8)) lines.push(`X-Long: ${"y".repeat(random.pick([1000, 20_000, 200_000]))}`);
  if (random.once(12)) lines.push(Buffer.from(random.bytes(20)).toString("latin1"));
  if (random.once(6)) return chunked(random, lines, body);
  // Sometimes the announced length is too large or not a number.
  const length = random.once(8)
    ? random.pick(["300000000", "-1", "1e9", "9".repeat(30)])
    : String(body.length);
  return Buffer.concat([
    Buffer.from(`${[...lines, `Content-Length: ${length}`].join("\r\n")}\r\n\r\n`, "latin1"),
    body,
  ]);
}

function chunked(random: SeededRandom, lines: readonly string[], body: Buffer): Buffer {
  const size = random.once(4) ? random.pick(["ffffffffffffffffff", "-1", "zz"]) : body.length.toString(16);
  const head = `${[...lines, "Transfer-Encoding: chunked"].join("\r\n")}\r\n\r\n${size}\r\n`;
  return Buffer.concat([Buffer.from(head, "latin1"), body, Buffer.from("\r\n0\r\n\r\n")]);
}
