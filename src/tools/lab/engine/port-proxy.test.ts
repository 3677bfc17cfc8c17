// Goal: the lab's network applies its rules to the right connections, and leaves others unchanged. Method: an
// echo server behind a proxy.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { after, test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { type LinkRule, linkState } from "./link-rules.ts";
import { PortProxy } from "./port-proxy.ts";
import { freePorts } from "./ports.ts";

const open: (Server | PortProxy)[] = [];
after(() => {
  for (const each of open) each.close();
});

async function proxied(): Promise<{
  dial: () => Socket;
  proxy: PortProxy;
  apply: (rules: readonly LinkRule[]) => void;
}> {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.on("error", () => {}).pipe(socket));
  const target = await listenOnLoopback(server);
  const [port] = (await freePorts(1)) as [number];
  let rules: readonly LinkRule[] = [];
  const link = (from: string, to: string) => linkState(rules, from, to);
  const host = "127.0.0.1";
  const proxy = new PortProxy({
    listen: { host, port },
    target: { host, port: target },
    member: "m2",
    whoIs: () => "m1",
    link,
  });
  await proxy.open();
  open.push(server, proxy);
  return {
    proxy,
    dial: () => connect(port, "127.0.0.1"),
    apply: (next) => {
      rules = next;
      proxy.rulesChanged();
    },
  };
}

async function closing(socket: Socket): Promise<string> {
  const [error] = (await once(socket, "error")) as [NodeJS.ErrnoException];
  return error.code ?? "";
}

test("all bytes arrive in order, including those sent just before a close", async () => {
  const { dial, apply } = await proxied();
  apply([{ from: "m1", to: "m2", effect: { kind: "delay", millis: 5 } }]);
  const socket = dial();
  const sent = Buffer.alloc(3_000_000, "0123456789abcdef-");
  socket.end(sent);
  const parts: Buffer[] = [];
  for await (const part of socket) parts.push(part as Buffer);
  assert.ok(Buffer.concat(parts).equals(sent));
});

test("a rejecting rule breaks connections and refuses new ones, until it is removed", async () => {
  const { dial, apply } = await proxied();
  const socket = dial();
  socket.write("x");
  await once(socket, "data");
  const broken = closing(socket);
  apply([{ from: "m1", to: "m2", effect: { kind: "reject" } }]);
  assert.equal(await broken, "ECONNRESET");
  assert.equal(await closing(dial()), "ECONNRESET");
  apply([]);
  const next = dial();
  next.write("y");
  assert.equal(String((await once(next, "data"))[0]), "y");
  next.destroy();
});

test("dropped bytes never arrive, and the connection breaks when the link is fixed", async () => {
  const { dial, apply } = await proxied();
  const socket = dial();
  socket.write("x");
  await once(socket, "data");
  apply([{ from: "m2", to: "m1", effect: { kind: "drop" } }]);
  const seen: string[] = [];
  socket.on("data", (bytes) => seen.push(String(bytes)));
  const broken = closing(socket);
  await new Promise<void>((resolve) => socket.write("lost", () => resolve()));
  apply([]);
  assert.equal(await broken, "ECONNRESET");
  assert.deepEqual(seen, []);
});

test("a closed proxy refuses connections, as the port of a dead member does", async () => {
  const { dial, proxy } = await proxied();
  proxy.close();
  assert.equal(await closing(dial()), "ECONNREFUSED");
});
