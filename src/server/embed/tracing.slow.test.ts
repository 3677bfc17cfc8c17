// Goal: with --enable-distributed-tracing, a collector receives etcd's spans for each call, within the client's trace.
// Method: a real server that exports over gRPC to a test collector.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { test } from "node:test";
import { Call } from "../../client/transport/call.ts";
import { Channel } from "../../client/transport/channel.ts";
import { secureContextOf } from "../../client/transport/secure-context.ts";
import { nodeClock } from "../../node/clock.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { createPutRequest, encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { GrpcServer } from "../grpc/server.ts";
import { startTestServer } from "./testing/test-server.ts";
import { INSTALL } from "./tracing.ts";

const EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const TRACE_ID = "0af7651916cd43dd8448eb211c80319c";

/** A collector that keeps the requests it gets. */
async function collector(): Promise<{ port: number; requests: Buffer[]; close(): void }> {
  const requests: Buffer[] = [];
  const server = new GrpcServer({
    methods: new Map([
      [
        EXPORT,
        {
          kind: "unary",
          handle: (call, message) => {
            requests.push(Buffer.concat([message]));
            call.send(new Uint8Array(0));
            call.end();
          },
        },
      ],
    ]),
    clock: nodeClock(),
    maxReceiveBytes: 2 ** 20,
    maxConcurrentStreams: 100,
    pingLimits: undefined,
    keepaliveIntervalMs: 0,
    keepaliveTimeoutMs: 0,
    onPlainRequest: undefined,
  });
  const sockets = createServer((socket) => server.accept(socket, Buffer.alloc(0)));
  const port = await listenOnLoopback(sockets);
  const close = (): void => {
    sockets.close();
    server.destroy();
  };
  return { port, requests, close };
}

async function put(port: number, traceparent: string): Promise<void> {
  const channel = new Channel([`127.0.0.1:${port}`], {
    tls: undefined,
    secureContext: secureContextOf(),
    keepaliveTimeMillis: 0,
    keepaliveTimeoutMillis: 0,
  });
  const connection = await channel.ready(Number.POSITIVE_INFINITY, undefined);
  await new Promise<void>((resolve, reject) => {
    const settings = {
      path: "/etcdserverpb.KV/Put",
      metadata: { traceparent },
      deadline: Number.POSITIVE_INFINITY,
      signal: undefined,
      sendBytesMax: 1000,
      receiveBytesMax: 1000,
    };
    const onEnd = (error: Error | undefined): void => (error === undefined ? resolve() : reject(error));
    const call = new Call(connection, settings, { onMessage: () => undefined, onEnd });
    call.send(encodePutRequest({ ...createPutRequest(), key: Buffer.from("traced-key") }));
    call.endRequests();
  });
  await channel.close();
}

test("a sampled call of a client is sent with etcd's names, others are not", async () => {
  const { port, requests, close } = await collector();
  const server = await startTestServer(
    temporaryDirectory(),
    ...["--enable-distributed-tracing", "--distributed-tracing-address", `127.0.0.1:${port}`],
    ...["--distributed-tracing-service-name", "my-etcd", "--distributed-tracing-instance-id", "one"],
  );
  try {
    await put(server.clientPorts[0]!, `00-${TRACE_ID}-b7ad6b7169203331-01`);
    await put(server.clientPorts[0]!, `00-${TRACE_ID.replace("0af", "fff")}-b7ad6b7169203331-00`);
  } finally {
    await server.close();
    close();
  }
  const sent = Buffer.concat(requests);
  for (const text of ["my-etcd", "one", "etcdserverpb.KV/Put", "rpc.response.status_code", "traced-key"])
    assert.ok(sent.includes(text), text);
  assert.ok(sent.includes(Buffer.from(TRACE_ID, "hex")));
  assert.ok(!sent.includes(Buffer.from(TRACE_ID.replace("0af", "fff"), "hex")));
});

test("a call of the gateway is traced, also if it is audited", async () => {
  const { port, requests, close } = await collector();
  const server = await startTestServer(
    temporaryDirectory(),
    ...["--enable-distributed-tracing", "--distributed-tracing-address", `127.0.0.1:${port}`],
    ...[
      "--distributed-tracing-sampling-rate",
      "1000000",
      "--audit-log-path",
      `${temporaryDirectory()}/audit.log`,
    ],
  );
  try {
    const body = JSON.stringify({ key: btoa("traced-key") });
    await (
      await fetch(`http://127.0.0.1:${server.clientPorts[0]}/v3/kv/put`, { method: "POST", body })
    ).text();
  } finally {
    await server.close();
    close();
  }
  assert.ok(Buffer.concat(requests).includes("traced-key"));
});

test("the documentation shows the command that the error names", () => {
  const text = readFileSync(projectFile("docs/operations.md"), "utf8");
  assert.ok(text.includes(`\n${INSTALL}\n`));
});
