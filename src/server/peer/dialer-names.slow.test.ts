// Tests how a member dials a peer URL with a host name.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { nodeClock } from "../../node/clock.ts";
import { type LookupOptions, nameResolver } from "../../node/dns/resolver.ts";
import type { DialTls } from "./dial-tls.ts";
import { Dialer } from "./dialer.ts";
import { PEER_TIMINGS } from "./limits.ts";

function newDialer(): Dialer {
  return new Dialer({
    dialTimeoutMillis: 600_000,
    localAddress: "127.0.0.1",
    tls: {} as DialTls,
    clock: nodeClock(),
    timings: PEER_TIMINGS,
  });
}

/** Resolves with the status, or with the error's message. */
function get(dialer: Dialer, url: string): Promise<unknown> {
  return new Promise((resolve) => {
    let outcome: unknown;
    const responded = (value: unknown): void => {
      outcome = value;
    };
    dialer
      .call(
        { url, path: "/", headers: {}, method: "GET", once: true },
        (response) => responded(response.resume().statusCode),
        (error) => responded(error.message),
      )
      .on("close", () => resolve(outcome))
      .end();
  });
}

const skip = process.platform !== "linux" && "needs a second loopback address";

test("after a failure, the next address of the local address's family is dialled", { skip }, async (t) => {
  const server = createServer((_request, response) => response.end());
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.mock.method(nameResolver, "addresses", async () => ["::1", "127.9.9.9", "127.0.0.1"]);
  const dialer = newDialer();
  t.after(() => dialer.close());
  const url = `http://m.test:${(server.address() as AddressInfo).port}`;
  assert.match(String(await get(dialer, url)), /127\.9\.9\.9.*connection refused/);
  assert.deepEqual([await get(dialer, url), await get(dialer, url)], [200, 200]);
});

test("a closed dialer stops waiting for its lookups", async (t) => {
  const dialer = newDialer();
  let waiting: AbortSignal | undefined;
  t.mock.method(nameResolver, "addresses", (_name: string, { signal }: LookupOptions) => {
    waiting = signal;
    setImmediate(() => dialer.close());
    return new Promise(() => {});
  });
  await get(dialer, "http://m.test:2380");
  assert.equal(waiting?.aborted, true);
});
