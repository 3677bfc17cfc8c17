// Goal: a call goes to the right member at the right time, is repeated only if that is safe, and its error says whether
// it may have been applied. Method: scripted servers that record connections and calls, and a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import type { RetryPolicy } from "../../wire/rpcs.ts";
import { whenAborted } from "../background.ts";
import type { RpcError } from "../errors.ts";
import { transportOptions } from "../options.ts";
import { headerAt, ScriptedServer } from "../testing/scripted-server.ts";
import { type CallOptions, type ClientOptions, Rpc } from "./rpc.ts";
import { resetError, statusError } from "./status.ts";

/** Each letter of `hosts` is an endpoint. */
function setUp(hosts: string, options?: Partial<ClientOptions>) {
  const server = new ScriptedServer();
  const endpoints = [...hosts].map((host) => `${host}:1`);
  const rpc = new Rpc({ ...server.options, endpoints, plainErrors: true, ...options });
  const call = (policy: RetryPolicy, own?: CallOptions) =>
    rpc.unary("/KV/Call", EMPTY, () => "done", own, policy);
  /** Connects to all endpoints, so that the next call goes to the first. */
  const connect = () => Promise.all(endpoints.map((text) => rpc.channel.ready(Infinity, undefined, text)));
  /** The calls since the last look, each as its host and time. */
  const seen = () =>
    server.calls
      .splice(0)
      .map(({ endpoint, at }) => `${endpoint[0]}${at || ""}`)
      .join(" ");
  return { server, rpc, call, connect, seen };
}

test("each failure is retried as often as is safe, and says whether the call may be applied", async () => {
  const status = (code: number) => ({ code, message: "other" });
  for (const [policy, options, error, attempts, maybeApplied] of [
    ["once", {}, errors.timeout, 1, true],
    ["once", {}, status(1), 1, true],
    ["once", {}, status(4), 1, true],
    ["once", {}, status(13), 1, true],
    ["once", {}, errors.noSpace, 1, false],
    ["once", {}, errors.noLeader, 1, false],
    ["once", {}, errors.userEmpty, 1, false],
    ["once", { requireLeader: true }, errors.noLeader, 3, false],
    ["once", { requireLeader: true }, errors.timeout, 1, true],
    ["once", { requireLeader: true, endpoint: "b:1" }, errors.noLeader, 1, false],
    ["once", { endpoint: "b:1" }, errors.notSupportedForLearner, 1, false],
    ["once", {}, errors.invalidAuthToken, 1, false],
    ["once", {}, errors.authOldRevision, 1, false],
    ["repeatable", {}, errors.timeout, 100, false],
    ["read", { timeoutMillis: 20 }, errors.timeout, 3, false],
    ["read", {}, status(13), 1, false],
  ] as const) {
    const { server, call, connect } = setUp("abc", { token: "given" });
    server.handle = (served) => served.end(error);
    await connect();
    const failure = call(policy, options).catch((e: RpcError) => [e.maybeApplied, e.attempts.length]);
    const actual = [await server.outcome(failure, 2000), server.calls.length];
    assert.deepEqual(
      actual,
      [[maybeApplied, Math.min(attempts, 16)], attempts],
      `${policy} ${error.message}`,
    );
  }
});

test("HTTP statuses and resets have the codes of gRPC's specification", () => {
  const shown = (error: RpcError | undefined): string => `${error?.code}${error?.maybeApplied ? "?" : ""}`;
  const http = [200, 400, 401, 403, 404, 429, 499, 500, 502, 503, 504];
  const codes = http.map((status) => shown(statusError(`${status}`, undefined, "")));
  assert.equal(codes.join(" "), "13 13 16 7 12 14 2 2? 14? 14? 14?");
  assert.equal([0, 2, 7, 8, 11, 12].map(resetError).map(shown).join(" "), "13? 13? 14 1? 8? 7?");
  assert.equal(statusError("200", "x", "%C3%a4 5% %4")?.status, "rpc error: code = Unknown desc = ä 5% %4");
});

test("a request and a response may have exactly the maximum size", async () => {
  const { server, rpc } = setUp("a", { sendBytesMax: 9, receiveBytesMax: 9 });
  server.handle = (call, message) => call.end(new Uint8Array(message[0]!));
  const call = (sent: number, received: number) =>
    rpc.unary("/KV/Put", Buffer.alloc(sent, received), ({ length }) => length);
  assert.equal(await call(9, 9), 9);
  await assert.rejects(call(10, 9), { code: 8, maybeApplied: false });
  await assert.rejects(call(9, 10), { code: 8, maybeApplied: true });
});

test("calls take turns, avoid a failing member for 15 s, and follow a new list of endpoints", async () => {
  const { server, rpc, call, connect, seen } = setUp("abc");
  server.handle = (served) => served.end(served.endpoint === "b:1" ? errors.noLeader : EMPTY);
  await connect();
  const round = async (millis: number): Promise<string> => {
    await server.pass(millis);
    for (let n = 0; n < 3; n++) await server.outcome(call("once"));
    return seen().replace(/\d| /g, "");
  };
  assert.deepEqual([await round(0), await round(14_999), await round(1)], ["abc", "aca", "bca"]);
  rpc.channel.setEndpoints(["c:1", "d:1"]);
  assert.equal([...new Set(await round(0))].sort().join(""), "cd");
  assert.equal(server.dials.map(({ wire }) => wire!.destroyed).join(), "true,true,false,false");
});

test("reconnects back off from 250 ms to 10 s, and start again after a success", async () => {
  const { server, rpc, call } = setUp("a", { connectTimeoutMillis: 100 });
  const delays = async (millis: number): Promise<string> => {
    server.down.add("a:1");
    await Promise.all([
      assert.rejects(call("once"), { code: 14, systemCode: "ECONNREFUSED" }),
      server.pass(millis),
    ]);
    return server.dials
      .slice(1)
      .map(({ at }, i) => Math.round(at - server.dials[i]!.at))
      .join(" ");
  };
  assert.equal(await delays(40_000), "250 400 640 1024 1638 2621 4194 6711 10000 10000");
  server.down.clear();
  await server.pass(10_000);
  server.dials.splice(0).at(-1)!.wire!.destroy();
  await server.pass();
  assert.equal(await delays(1000), "250 400");
  await rpc.close();
  assert.equal(server.timers.nextDue, Infinity);
});

test("only a read is hedged, to three members at most, and the slower members are then avoided", async () => {
  for (const [policy, options, expected] of [
    ["read", {}, "a b1000 c2000"],
    ["read", { timeoutMillis: 2000 }, "a b500 c1000"],
    ["read", { endpoint: "a:1" }, "a"],
    ["repeatable", {}, "a"],
  ] as const) {
    const { server, call, connect, seen } = setUp("abcd");
    await connect();
    await server.outcome(call(policy, options), 5000);
    assert.equal(seen(), expected);
  }
  for (const [second, expected] of [
    [EMPTY, "done true,false,true true,false,false,false"],
    [errors.compacted, `${errors.compacted.message} true,false,true true,false,false,false`],
    [errors.noLeader, "pending false,false,false false,false,false,false"],
    [errors.tooManyRequests, "pending false,false,false false,false,false,false"],
  ] as const) {
    const { server, call, connect } = setUp("abcd");
    const [connections, read] = [await connect(), call("read")];
    await server.pass(2000);
    server.calls[1]!.end(second);
    const outcome = await server.outcome(read);
    const avoided = connections.map(({ avoidedUntil }) => avoidedUntil > 0);
    assert.equal(`${outcome} ${server.calls.map(({ isReset }) => isReset)} ${avoided}`, expected);
  }
});

test("an advertised URL is trusted only while it has a cluster id that a configured endpoint has reported", async () => {
  for (const [given, learnt, expected] of [
    [[1n, 1n], 1n, "a:1,b:1,c:1"],
    [[undefined, 1n], 1n, "a:1,b:1,c:1"],
    [[undefined, undefined], 1n, "a:1,b:1"],
    [[1n, 1n], 2n, "a:1,b:1"],
    [[0n, 0n], 0n, "a:1,b:1"],
  ] as const) {
    const { server, rpc } = setUp("ab", { token: "secret" });
    server.handle = (call) => {
      const at = "abct".indexOf(call.endpoint[0]!);
      const header = {
        ...headerAt(1),
        clusterId: [...given, learnt, learnt][at]!,
        memberId: at < 3 ? BigInt(at) : 1n,
      };
      const response = { ...pb.createWatchResponse(), header };
      call.end(header.clusterId === undefined ? errors.noLeader : pb.encodeWatchResponse(response));
    };
    // The member at t:1 is that of b:1.
    const urls = ["c:1", "c:1", "t:1", "http://a:1", "d:0", "0.0.0.0:1", "[::]:1", "e"];
    assert.equal(await server.outcome(rpc.channel.learnEndpoints(urls)), undefined);
    assert.deepEqual([rpc.channel.endpoints.join(), server.dials.length], [expected, 4]);
    assert.ok(server.calls.every(({ headers }) => headers["token"] === undefined));
    const other = () => rpc.channel.pickOther(["a:1", "b:1"].map((text) => rpc.channel.pick(text)!.session));
    assert.equal(other() !== undefined, expected.includes("c"));
    server.handle = () => {};
    server.dials[2]!.wire!.destroy();
    await server.outcome(server.pass().then(() => rpc.channel.pick()));
    assert.deepEqual([server.dials.length, other()], [5, undefined], "after a reconnect");
    for (let n = 0; n < 4; n++) assert.match(rpc.channel.pick()!.endpoint.text, /^[ab]:1$/);
    rpc.channel.setEndpoints(["a:1"]);
    assert.deepEqual([rpc.channel.endpoints, server.dials[4]!.wire!.destroyed], [["a:1"], true]);
  }
  const { server, rpc } = setUp("", { endpoints: ["https://a:1", "b:1"] });
  await server.outcome(rpc.channel.learnEndpoints(["http://c:1", "d:1", "https://e:1"]));
  assert.equal(server.dials.map(({ endpoint }) => endpoint).join(), "https://a:1,b:1,https://e:1");
});

test("calls share a login and a renewal, a stream gets a new token, and an abandoned login is canceled", async () => {
  const { server, rpc, call } = setUp("a", { username: "u", password: "p" });
  let logins = 0;
  server.handle = (served) => {
    if (served.method === "Authenticate")
      served.end(pb.encodeAuthenticateResponse({ header: undefined, token: `t${++logins}` }));
    else if (served.headers["token"] !== "t1") served.end(EMPTY);
  };
  const calls = Promise.all([call("once"), call("once")]);
  await server.pass();
  for (const refused of server.calls.slice(1)) {
    refused.end(errors.userEmpty);
    await server.pass(100);
  }
  assert.deepEqual(await server.outcome(calls), ["done", "done"]);
  for (const reuseToken of [true, false])
    await rpc.serverStream("/KV/S", EMPTY, String, { reuseToken }).next();
  assert.equal(
    server.calls.map(({ headers }) => headers["token"] ?? "login").join(" "),
    "login t1 t1 login t2 t2 t2 login t3",
  );
  server.handle = () => {};
  const [patient, hasty] = [200, 100].map((timeoutMillis) =>
    rpc.serverStream("/KV/S", EMPTY, String, { timeoutMillis }).next(),
  );
  assert.match(`${await server.outcome(hasty!, 100)}`, /Authenticate timed out/);
  assert.equal(server.calls.at(-1)!.isReset, false);
  await server.outcome(patient!, 100);
  assert.equal(server.calls.at(-1)!.isReset, true);
});

test("a server stream has no default timeout, and is not opened again after its first message", async () => {
  const { server, rpc } = setUp("ab", { timeoutMillis: 100 });
  const stream = () => rpc.serverStream("/KV/S", EMPTY, () => "message");
  server.handle = (call) => {
    for (let n = 0; n < 200; n++) call.send(EMPTY);
    if (server.calls.length === 1) call.end(errors.notSupportedForLearner);
  };
  let count = 0;
  const read = async () => {
    for await (const _ of stream()) if (++count > 200) break;
  };
  assert.deepEqual([await server.outcome(read(), 200), count], [errors.notSupportedForLearner.message, 200]);
  await server.outcome(read());
  assert.deepEqual([server.calls[1]!.isReset, server.calls[1]!.headers["grpc-timeout"]], [true, undefined]);
});

test("the options of a client have their documented defaults, and contradictions are refused", () => {
  const timeouts = { timeoutMillis: 10_000, connectTimeoutMillis: 3000, keepaliveTimeMillis: 10_000 };
  const defaults = { ...timeouts, keepaliveTimeoutMillis: 5000, plainErrors: true, extendOnProgress: true };
  assert.deepEqual(transportOptions({ timeoutMillis: undefined } as never), {
    ...defaults,
    endpoints: ["127.0.0.1:2379"],
  });
  const given = { endpoints: ["a:1", "b:1"], timeoutMillis: 0, extendOnProgress: false };
  assert.deepEqual(transportOptions({ endpoints: "a:1, b:1", timeoutMillis: 0 }), { ...defaults, ...given });
  assert.throws(() => setUp(""), /no available endpoints/);
  assert.throws(() => setUp("a", { token: "t", password: "p" }), /mutually exclusive/);
  assert.throws(() => setUp("a", { sendBytesMax: 2, receiveBytesMax: 1 }), /recv limit/);
});

test("the waits that share a signal are still aborted after one of them has ended", async () => {
  const { server, call } = setUp("a");
  const [abort, seen] = [new AbortController(), [] as number[]];
  const [ended, running] = [0, 1].map(() => call("once", { signal: abort.signal }));
  [0, 1, 2].map((n) => whenAborted(abort.signal, () => seen.push(n)))[1]!();
  await server.pass();
  server.calls[0]!.end(EMPTY);
  await ended;
  abort.abort();
  assert.deepEqual([await server.outcome(running!), seen], ["context canceled", [0, 2]]);
});
