// Goal: a finished call is freed by a young collection, and never moved to the old generation. Method: make calls, force
// two young collections, and compare the size of the old generation.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { test } from "node:test";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { HeldMemory } from "../../base/held-memory.ts";
import { nodeClock } from "../../node/clock.ts";
import { createHttpServer } from "../../node/http1/server.ts";
import type { Method } from "../../ports/call.ts";
import { Gateway } from "./gateway.ts";
import { gatewayRoutes } from "./routes.ts";

const CALLS = 200;
/** Calls that are kept alive take over 3 kB each, and the first use of their code about 300 B. */
const PROMOTED_BYTES_MAX = 1200;

test("finished calls do not reach the old generation", async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options: { type: "minor" }) => void;
  const oldBytes = (): number =>
    getHeapSpaceStatistics().find(({ space_name }) => space_name === "old_space")!.space_used_size;
  const promote = (): number => {
    const before = oldBytes();
    for (let i = 0; i < 2; i++) collect({ type: "minor" });
    return oldBytes() - before;
  };
  const method: Method = {
    kind: "unary",
    handle(call) {
      call.send(new Uint8Array(0));
      call.end();
    },
  };
  const methods = new Map([...gatewayRoutes].map(([, name]) => [name, method]));
  const gateway = new Gateway({
    methods,
    clock: nodeClock(),
    memory: new HeldMemory(),
    maxReceiveBytes: 1 << 20,
  });
  const server = createHttpServer((request, response) => gateway.handle(request, response, request.url!));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  t.after(() => {
    socket.destroy();
    server.close();
  });
  promote();
  for (let i = 0; i < CALLS; i++) {
    socket.write('POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}');
    assert.match(`${await once(socket, "data")}`, /^HTTP\/1.1 200 .*\{\}$/s);
  }
  const promoted = promote() / CALLS;
  assert.ok(promoted < PROMOTED_BYTES_MAX, `${promoted} bytes per call`);
});
