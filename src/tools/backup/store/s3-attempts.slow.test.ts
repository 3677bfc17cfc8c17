// Goal: an attempt lives as long as its own socket moves. Method: real HTTP requests, with controlled time.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent, createServer, get, type IncomingMessage } from "node:http";
import { test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { manualTime } from "../../../node/testing/manual-time.ts";
import { Attempts } from "./s3-attempts.ts";

test("a slow response is not abandoned, on a new or a reused connection", async (t) => {
  const server = createServer();
  const port = await listenOnLoopback(server);
  const attempts = new Attempts();
  const agent = attempts.observe(new Agent({ keepAlive: true }));
  t.after(() => {
    attempts.close();
    server.close().closeAllConnections();
  });
  const pass = manualTime(t);
  for (const isReused of [false, true]) {
    let arrived = (): void => {};
    let signal: AbortSignal | undefined;
    const result = attempts.run({ action: "list" }, async (own) => {
      signal = own;
      const request = get({ host: "127.0.0.1", port, agent });
      const [body] = (await once(request, "response")) as [IncomingMessage];
      body.on("data", () => arrived());
      await once(agent, "free");
      return request.reusedSocket;
    });
    const [, response] = await once(server, "request");
    for (let sent = 0; sent < 12; sent++) {
      await new Promise<void>((resolve) => {
        arrived = resolve;
        response.write("x");
      });
      pass(1500);
      assert.equal(signal?.aborted, false);
    }
    response.end();
    assert.equal(await result, isReused);
  }
});
