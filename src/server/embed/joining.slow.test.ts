// Goal: a member that has never caught up does not respond to clients, and serves the waiting clients once it has
// caught up. Method: send requests to one member of a new cluster before the second member has started.
import assert from "node:assert/strict";
import { request } from "node:http";
import { request as secureRequest } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { ServiceClient } from "../../client/services/service-client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { freePorts } from "../../tools/lab/engine/ports.ts";
import { clientUrlFlags, startTestServer } from "./testing/test-server.ts";

function get(url: string): Promise<string> {
  const send = url.startsWith("https:") ? secureRequest : request;
  return new Promise((resolve, reject) => {
    send(url, { agent: false, rejectUnauthorized: false }, (response) => resolve(text(response)))
      .on("error", reject)
      .end();
  });
}

test("a new member responds on its metrics port immediately, and on its client ports once it has caught up", async (t) => {
  const directory = temporaryDirectory();
  const [a, b, plain, tls, metrics] = (await freePorts(5)).map((port) => `http://127.0.0.1:${port}`);
  const secure = tls!.replace("http", "https");
  const start = (name: string, peer: string, clients: string, ...more: string[]) =>
    startTestServer(
      join(directory, name),
      ...["--name", name, `--initial-cluster=a=${a},b=${b}`, ...clientUrlFlags(clients)],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, ...more],
    );
  const first = start("a", a!, `${plain},${secure}`, "--auto-tls", `--listen-metrics-urls=${metrics}`);
  while ((await get(`${metrics}/livez`).catch(() => "")) !== "ok\n");
  const client = new ServiceClient({ endpoints: [plain!] });
  const status = client.maintenance.status({ timeoutMillis: 60_000 });
  const health = [plain, secure].map((url) => get(`${url}/health`));
  const early = await get(`${metrics}/health`);
  const servers = await Promise.all([first, start("b", b!, "http://127.0.0.1:0")]);
  t.after(async () => {
    client.close();
    await Promise.all(servers.map((server) => server.close()));
  });
  assert.match(early, /RAFT NO LEADER/);
  assert.notEqual((await status).leader, 0n);
  for (const reply of health) assert.match(await reply, /"health":"true"/);
});
