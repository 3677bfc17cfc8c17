// Goal: no input from an unauthenticated client causes an exception, not even a contained one, and no forged token is
// accepted. Method: seeded input over real connections to every listener of a member. FUZZ_SEED=seed FUZZ_RUNS=1
// repeats a single seed.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { ServiceClient } from "../../client/services/service-client.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SeededRandom } from "../../sim/random.ts";
import { gatewayRoutes } from "../gateway/routes.ts";
import { message } from "../grpc/testing/wire.ts";
import {
  damaged,
  http1,
  http2,
  oddJson,
  oddRequest,
  oddText,
  type Request,
  UPGRADE,
  webSocketFrame,
} from "./testing/hostile-input.ts";
import { JWT_SECRET, type OpenMember, openMember, type Port, received } from "./testing/open-member.ts";

const RUNS = fuzzRuns({ short: 10, long: 100 });
const FIRST = Number(process.env["FUZZ_SEED"] ?? 1);

const words = (text: string): string[] => text.split(" ");
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
const PAGES = words(
  "/health /health?exclude=NOSPACE&serializable=true /livez /readyz?verbose /metrics /version /debug/vars /v3",
);
/** Excludes the calls that legitimately stop a member from serving. */
const ROUTES = [...gatewayRoutes].filter(([path]) => !/cluster|alarm|downgrade|enable/.test(path));
const FIELDS = words(
  "key value range_end ID TTL name lease leader perm revision success compare request_put create_request",
);
const PEER_GETS = words(
  "/raft/probing /raft/stream/message/1 /raft/stream/msgapp/2 /raft/snapshot/1 /members /members/hashkv /version /downgrade/enabled",
);
const PEER_POSTS = words(
  "/raft /raft/snapshot /leases /leases/internal /members/promote/1 /cairn/leases /cairn/copies /cairn/holdings",
);
const VIEWS = words("setup login logout list search usage head value history write leases lease access");

const get = (path: string): Request => ({ method: "GET", path, headers: {}, body: Buffer.alloc(0) });
const page = (random: SeededRandom): Request => get(random.pick(PAGES));

function gatewayCall(random: SeededRandom): Request {
  return { method: "POST", path: random.pick(ROUTES)[0], headers: {}, body: json(oddJson(random, FIELDS)) };
}

function grpcCall(random: SeededRandom): Request {
  const body = message(damaged(random, Buffer.from("0a016112016218012001", "hex")), random.once(8) ? 1 : 0);
  const headers = { "content-type": "application/grpc", "client-api-version": "3.7" };
  return { method: "POST", path: random.pick(ROUTES)[1], headers, body };
}

function peerRequest(random: SeededRandom, { server }: OpenMember): Request {
  const headers = {
    "x-etcd-cluster-id": hexId(server.member.replica.membership.clusterId),
    "x-server-from": random.below(1000).toString(16),
    "x-server-version": "3.7.0",
    "x-min-cluster-version": "3.0.0",
    "x-peerurls": oddText(random, "http://127.0.0.1:1"),
    "x-raft-to": hexId(server.member.replica.localId),
    "x-cairn-ticket": "1",
  };
  if (random.once(2))
    return { ...get(random.pick(PEER_GETS)), headers, body: json(oddJson(random, ["revision"])) };
  const body = Buffer.from(random.pick(["080810011802", "0000000000000006080710011802", "0a020801"]), "hex");
  return { method: "POST", path: random.pick(PEER_POSTS), headers, body: damaged(random, body) };
}

function dashboardRequest(random: SeededRandom): Request {
  if (random.once(5)) return get("/");
  const query = oddJson(random, words("cluster session user password key prefix from text revision id"));
  const headers = { "content-type": "application/json" };
  return {
    method: "POST",
    path: `/api/${random.pick(VIEWS)}`,
    headers,
    body: json({ cluster: "c", ...query }),
  };
}

type Conversation = (random: SeededRandom, member: OpenMember) => Promise<string>;

/** `reached` matches a response that is only sent after parsing succeeds, to prove that some input gets that far. */
async function fuzz(member: OpenMember, reached: RegExp, converse: Conversation): Promise<void> {
  let deep = 0;
  for (let seed = FIRST; seed < FIRST + RUNS; seed++) {
    const reply = await converse(new SeededRandom(seed), member).catch((cause: unknown) => {
      throw new Error(`seed ${seed}`, { cause });
    });
    if (reached.test(reply)) deep++;
    const [exception] = await member.exceptions();
    assert.ok(exception === undefined, `seed ${seed}: ${exception}`);
  }
  assert.ok(RUNS < 40 || deep > 0, `no response matched ${reached}`);
  assert.equal((await fetch(`http://127.0.0.1:${member.ports.client}/livez`)).status, 200);
}

function requests(port: Port, encode: typeof http1, valid: typeof peerRequest): Conversation {
  return (random, member) => {
    const count = 1 + random.below(encode === http2 ? 12 : 3);
    const bytes = encode(Array.from({ length: count }, () => oddRequest(random, valid(random, member))));
    const socket = member.dial(port);
    const sent = random.once(6) ? damaged(random, bytes) : bytes;
    // The HTTP/2 server discards its responses when the client half-closes, so wait for its first frames before
    // half-closing.
    if (encode === http2 && sent === bytes) socket.once("data", () => socket.end()).write(sent);
    else socket.end(sent);
    return received(socket);
  };
}

const webSocket: Conversation = (random, member) => {
  const path = random.pick(["/v3/watch", "/v3/lease/keepalive", random.pick(ROUTES)[0]]);
  const opening = { ...get(path), headers: { host: "localhost", ...UPGRADE } };
  const frames = Array.from({ length: 6 }, () =>
    webSocketFrame(random, oddRequest(random, gatewayCall(random)).body),
  );
  const socket = member.dial("client");
  if (random.once(3)) socket.end(Buffer.concat([http1([oddRequest(random, opening)]), ...frames]));
  else socket.once("data", () => socket.end(Buffer.concat(frames))).write(http1([opening]));
  return received(socket);
};

/**
 * Runs a real TLS handshake with one group of messages corrupted. The seed determines the corruption, but not the keys.
 */
const handshake: Conversation = (random, { ports }) => {
  const socket = connect(ports.secure, "127.0.0.1").on("error", () => {});
  let intact = random.below(2);
  const write = (bytes: Buffer, _encoding: string, done: () => void): void => {
    if (intact-- > 0) socket.write(bytes);
    else if (socket.writable) socket.end(damaged(random, bytes));
    done();
  };
  const wire = new Duplex({ read: () => {}, write });
  const maxVersion = random.pick(["TLSv1.2", "TLSv1.3"] as const);
  const options = { maxVersion, servername: "localhost", ALPNProtocols: ["h2"], rejectUnauthorized: false };
  const client = connectTls({ socket: wire, ...options }).on("error", () => socket.end());
  return received(socket.on("data", (bytes) => wire.push(bytes))).finally(() => client.destroy());
};

const PARSERS: readonly (readonly [string, RegExp, Conversation])[] = [
  ["TLS records", /^.{500}/s, handshake],
  ["HTTP/1", /200 OK/, requests("client", http1, page)],
  [
    "HTTP over HTTP/2",
    /etcdcluster/,
    requests("secure", http2, (random) => random.pick([page, gatewayCall])(random)),
  ],
  ["gRPC", /unmarshal/, requests("client", http2, grpcCall)],
  ["gateway", /"code":/, requests("client", http1, gatewayCall)],
  ["WebSocket", /101 Switching.*"(code|result)":/s, webSocket],
  ["peer requests", /raft message/, requests("peer", http1, peerRequest)],
  ["metrics port", /200 OK/, requests("metrics", http1, page)],
  ["dashboard", /"kind":/, requests("dashboard", http1, dashboardRequest)],
];
for (const [name, reached, converse] of PARSERS)
  test(`${name}: no input causes an exception`, async (t) => fuzz(await openMember(t), reached, converse));

/** Either the key is wrong, or the claims do not name root. */
function forgedJwt(random: SeededRandom, valid: string): string {
  const isRoot = random.once(2);
  const header = {
    alg: random.pick(["HS256", "HS256", "none", "RS256"]),
    ...oddJson(random, words("crit b64 jwk kid typ")),
  };
  const claims = {
    username: "nobody",
    revision: 9,
    ...oddJson(random, words("username revision exp nbf iat")),
  };
  const signed = `${json(header).toString("base64url")}.${isRoot ? valid.split(".")[1] : json(claims).toString("base64url")}`;
  const signature = createHmac("sha256", isRoot ? "" : JWT_SECRET)
    .update(signed)
    .digest("base64url");
  return `${signed}.${random.once(5) ? "" : signature}`;
}

for (const kind of ["simple", "jwt"] as const)
  test(`${kind} tokens: no forged one is accepted or causes an exception`, async (t) => {
    const member = await openMember(t, kind);
    const url = `http://127.0.0.1:${member.ports.client}`;
    const client = new ServiceClient({ endpoints: [url] });
    await client.auth.userAdd("root", "pw", false);
    await client.auth.userGrantRole("root", "root");
    await client.auth.enable();
    client.close();
    const login = await fetch(`${url}/v3/auth/authenticate`, {
      method: "POST",
      body: '{"name":"root","password":"pw"}',
    });
    const { token } = (await login.json()) as { token: string };
    const read = (authorization: string, timeout: string): Promise<string> => {
      const body = json({ key: "YQ==" });
      const headers = {
        host: "localhost",
        connection: "close",
        "content-length": `${body.length}`,
        "grpc-timeout": timeout,
        authorization,
      };
      const socket = member.dial("client");
      socket.write(http1([{ method: "POST", path: "/v3/kv/range", headers, body }]));
      return received(socket);
    };
    assert.match(await read(token, "1H"), /200 OK/);
    await fuzz(member, /invalid auth token/, async (random) => {
      const forged = kind === "jwt" ? forgedJwt(random, token) : `${"a".repeat(16)}.${random.below(4)}`;
      // A call with a simple token for a future index waits until its deadline.
      const reply = await read(
        random.once(2) ? oddText(random, forged) : forged,
        kind === "jwt" ? "1H" : "50m",
      );
      assert.doesNotMatch(reply, /200 OK/);
      return reply;
    });
  });
