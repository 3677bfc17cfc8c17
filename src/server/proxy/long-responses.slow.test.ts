// Goal: no long response keeps the thread of a member or a proxy, also if its reader keeps up. Method: the servers run in
// this process and each reader in another, and no socket may get more than a small part of a response in one turn.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { createServer, type Socket } from "node:net";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Client } from "../../client/client.ts";
import { nodeClock } from "../../node/clock.ts";
import { ownCommand } from "../../node/process/own-files.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { requireBuild } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { silentLogger } from "../../ports/logger.ts";
import { startTestServer } from "../embed/testing/test-server.ts";
import { GrpcServer } from "../grpc/server.ts";
import { proxiedMethods } from "./methods.ts";
import { TcpProxy } from "./tcp-proxy.ts";
import { Upstream } from "./upstream.ts";

requireBuild();

const [KEYS, VALUE_BYTES] = [3000, 8000];
/** libuv reads up to 2 MiB of a socket in one turn. */
const TURN_BYTES_MAX = 2.5 * 2 ** 20;
const ALL = JSON.stringify({ key: btoa("k"), range_end: btoa("l") });

const sockets = new Map<Socket, number>();
subscribe("net.server.socket", (message) => void sockets.set((message as { socket: Socket }).socket, 0));
let server: Awaited<ReturnType<typeof startTestServer>>;

before(async () => {
  server = await startTestServer(temporaryDirectory());
  await using client = new Client(server.endpoint);
  await Promise.all(Array.from({ length: KEYS }, (_, n) => client.put(`k${n}`, "v".repeat(VALUE_BYTES))));
});
after(() => server.close());

async function readsInTurns([program, ...args]: readonly string[]): Promise<void> {
  let [most, total] = [0, 0];
  const look = (): void => {
    for (const [socket, before] of sockets) {
      const written = socket.bytesWritten ?? before;
      [most, total] = [Math.max(most, written - before), total + written - before];
      sockets.set(socket, written);
    }
    next = setImmediate(look);
  };
  let next = setImmediate(look);
  await promisify(execFile)(program!, args).finally(() => clearImmediate(next));
  assert.ok(total > KEYS * VALUE_BYTES, `only ${total} bytes were sent`);
  assert.ok(most < TURN_BYTES_MAX, `${most} bytes were sent in one turn`);
}

const script = (text: string): string[] => [process.execPath, "--input-type=module", "--eval", text];
const posting = (path: string, body: string): string[] =>
  script(`const { body } = await fetch("http://${server.endpoint}/v3/${path}", { method: "POST", body: '${body}' });
    for await (const _ of body);`);
const listing = (endpoint: string): string[] => [
  ...["sh", "-c", '"$@" > /dev/null', "sh", ...ownCommand("etcdctl")],
  ...[`--endpoints=${endpoint}`, "--command-timeout=1h", "get", "k", "--prefix", "-w", "protobuf"],
];

test("a list in JSON is sent in turns", () => readsInTurns(posting("kv/range", ALL)));

test("a transaction in JSON is sent in turns", () =>
  readsInTurns(posting("kv/txn", `{"success":[{"request_range":${ALL}}]}`)));

test("a snapshot in JSON is sent in turns", () => readsInTurns(posting("maintenance/snapshot", "{}")));

test("a list over a WebSocket is sent in turns", () =>
  readsInTurns(
    script(`const socket = new WebSocket("ws://${server.endpoint}/v3/kv/range");
      socket.onopen = () => socket.send('${ALL}');`),
  ));

test("a snapshot is sent in turns", () => {
  const file = `${temporaryDirectory()}/snapshot.db`;
  return readsInTurns([...ownCommand("etcdctl"), `--endpoints=${server.endpoint}`, "snapshot", "save", file]);
});

test("a list through the TCP proxy is sent in turns", async (t) => {
  const targets = [{ host: "127.0.0.1", port: server.clientPorts[0]!, priority: 0, weight: 0 }];
  const proxy = new TcpProxy({ targets, retryMillis: 2 ** 30, logger: silentLogger });
  t.after(() => proxy.close());
  await readsInTurns(listing(`127.0.0.1:${await proxy.listen("127.0.0.1", 0)}`));
});

test("a list through the gRPC proxy is sent in turns", async (t) => {
  const upstream = new Upstream({
    endpoints: [server.endpoint],
    tls: undefined,
    keepaliveTimeMillis: 0,
    keepaliveTimeoutMillis: 0,
    pingsWithoutCalls: false,
    sendBytesMax: 2 ** 20,
    receiveBytesMax: 2 ** 30,
    now: () => performance.now(),
  });
  const proxy = new GrpcServer({
    methods: proxiedMethods({ upstream, namespace: undefined, isOrdered: false, memberList: undefined })
      .table,
    clock: nodeClock(),
    maxReceiveBytes: 2 ** 20,
    maxConcurrentStreams: 100,
    pingLimits: undefined,
    keepaliveIntervalMs: 0,
    keepaliveTimeoutMs: 0,
    onPlainRequest: undefined,
  });
  const listener = createServer((socket) => proxy.accept(socket, Buffer.alloc(0)));
  t.after(async () => {
    listener.close();
    upstream.close();
    await proxy.drain(0);
  });
  await readsInTurns(listing(`127.0.0.1:${await listenOnLoopback(listener)}`));
});
