// Goal: a failed assertion ends the process with a fatal log line, wherever a request or a connection's input reaches it.
// Method: the real server in a child process, in which one method is replaced by a failing assertion.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { test } from "node:test";
import { moduleUrl } from "../../node/process/module-url.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { message } from "../grpc/testing/wire.ts";
import { http1, http2, type Request } from "./testing/hostile-input.ts";
import { clientUrlFlags } from "./testing/test-server.ts";

function post(path: string, body: Buffer, type = "application/json"): Request {
  const headers = { host: "localhost", "content-type": type, "content-length": `${body.length}` };
  return { method: "POST", path, headers, body };
}

const grpc = (path: string): Buffer => http2([post(path, message(Buffer.of(10, 1, 97)), "application/grpc")]);
const source = (path: `${string}.ts`): string =>
  JSON.stringify(moduleUrl(`../../${path}`, import.meta.url).href);

const CASES: readonly (readonly [
  where: string,
  file: `${string}.ts`,
  method: string,
  port: "client" | "peer",
  input: Buffer,
])[] = [
  ["while frames are read", "node/http2/frame-reader.ts", "FrameReader.read", "client", http2([])],
  ["in a handler", "service/kv.ts", "KvService.range", "client", grpc("/etcdserverpb.KV/Range")],
  [
    "behind the gateway",
    "service/kv.ts",
    "KvService.range",
    "client",
    http1([post("/v3/kv/range", Buffer.from("{}"))]),
  ],
  [
    "in an asynchronous handler",
    "service/concurrency/inner-calls.ts",
    "InnerCalls.unary",
    "client",
    grpc("/v3lockpb.Lock/Lock"),
  ],
  [
    "while a write is applied",
    "core/watch/hub.ts",
    "WatchHub.notify",
    "client",
    grpc("/etcdserverpb.KV/Put"),
  ],
  [
    "in a request of a peer",
    "member/upkeep/lease-keeper.ts",
    "LeaseKeeper.renew",
    "peer",
    http1([post("/leases", Buffer.of(8, 1))]),
  ],
];

for (const [where, file, method, port, input] of CASES) {
  test(`an assertion that fails ${where} ends the process with code 2`, async (t) => {
    const directory = temporaryDirectory();
    const [client = 0, peer = 0] = await freePorts(2);
    const [owner, name] = method.split(".");
    const script = `
      const { assert } = await import(${source("base/assert.ts")});
      const { ${owner} } = await import(${source(file)});
      await (await import(${source("main.ts")})).started;
      ${owner}.prototype.${name} = () => assert(false, "planted");
      console.log("ready");`;
    writeFileSync(`${directory}/server.mjs`, script);
    const flags = [
      ...["--unsafe-no-fsync", "--log-level=error", `--data-dir=${directory}/data`],
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
      ...clientUrlFlags(`http://127.0.0.1:${client}`),
    ];
    const child = spawn(process.execPath, [`${directory}/server.mjs`, ...flags]);
    t.after(() => child.kill("SIGKILL"));
    const closed = once(child, "close");
    let log = "";
    child.stderr.on("data", (chunk: Buffer) => {
      log += chunk.toString();
    });
    await Promise.race([once(child.stdout, "data"), closed]);
    const socket = connect({ client, peer }[port], "127.0.0.1").on("error", () => {});
    socket.resume().write(input);
    const [code] = await closed;
    assert.match(log, /"level":"fatal",.*"msg":"assertion failed","error":"planted","stacktrace":/);
    assert.equal(code, 2);
  });
}
