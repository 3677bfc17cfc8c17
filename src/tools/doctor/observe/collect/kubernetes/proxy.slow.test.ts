// Goal: the API server is reached through a proxy, and its certificate is still verified. Method: proxies on
// loopback, which alone know the server's name.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect, createServer as createTcpServer, type Server } from "node:net";
import { type Duplex, pipeline } from "node:stream";
import { test } from "node:test";
import { proxyFor } from "../../../../../client/transport/proxy.ts";
import { listenOnLoopback } from "../../../../../node/testing/listen.ts";
import { Deadline } from "../deadline.ts";
import { ApiConnection } from "./api-connection.ts";
import { serveApi } from "./testing/api-server.ts";

test("NO_PROXY is read as kubectl reads it", () => {
  const env = {
    https_proxy: "p",
    NO_PROXY: "A.io, .b.io,*.c.io,d.io:80,10.0.0.0/8,[fd00::1]:443,1.1.1.1/99",
  };
  for (const host of ["a.io", "x.a.io", "x.b.io", "x.c.io", "10.2.3.4", "fd00::1", "127.0.0.2", "::1"])
    assert.equal(proxyFor({ host, port: 443 }, env), "", host);
  for (const host of ["xa.io", "b.io", "c.io", "d.io", "1.1.1.1", "fd00::2"])
    assert.equal(proxyFor({ host, port: 443 }, env), "p", host);
});

test("requests pass HTTP and SOCKS proxies, and failures name the proxy", async (t) => {
  const page = "x".repeat(300_000);
  const api = await serveApi((_, response) => response.end(page));
  t.after(api.close);
  const listen = async (server: Server): Promise<string> => {
    const port = await listenOnLoopback(server);
    t.after(() => void server.close());
    return `127.0.0.1:${port}`;
  };
  const relay = (socket: Duplex) => pipeline(socket, connect(api.port, "127.0.0.1"), socket, () => {});
  const http = await listen(
    createServer().on("connect", ({ url, headers }, socket) => {
      const isKnown = url === "api.invalid:443" && headers["proxy-authorization"] === `Basic ${btoa("u:p@")}`;
      socket.write(`HTTP/1.1 ${isKnown ? "200 OK" : "407 Login"}\r\n\r\n`);
      relay(socket);
    }),
  );
  const socks = await listen(
    createTcpServer(async (socket) => {
      await once(socket, "data");
      socket.write(Uint8Array.of(5, 0));
      const [asked] = await once(socket, "data");
      assert.equal(asked.toString("latin1"), "\x05\x01\x00\x03\x0bapi.invalid\x01\xbb");
      socket.write(Uint8Array.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0));
      relay(socket);
    }),
  );
  const get = async (proxy: string, serverName = "127.0.0.1", millis = 60_000): Promise<string> => {
    const tls = { ca: readFileSync(`${api.directory}/cert.pem`), serverName, insecureSkipVerify: false };
    const connection = new ApiConnection({ server: "https://api.invalid", tls, proxy }, new Deadline(60_000));
    await connection.get("/", millis);
    const answer = await connection.get("/", millis).finally(() => connection.close());
    return answer.ok ? answer.body : `${answer.failedAt}: ${answer.error}`;
  };
  for (const proxy of [`u:p%40@${http}`, `socks5://${socks}`]) {
    assert.equal((await get(proxy)).replace(page, "whole"), "whole");
    assert.match(await get(proxy, "other"), /^tls: /);
  }
  assert.match(await get(`http://u:wrong@${http}`), /^tcp: proxy [\d.:]+ 407/);
  assert.match(await get("127.0.0.1:1"), /^tcp: proxy .*ECONNREFUSED/);
  const silent = await listen(createTcpServer((socket) => socket.resume()));
  assert.match(await get(silent, "", 20), /no response within/);
});
