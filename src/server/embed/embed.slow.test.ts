// Goal: one call starts a whole server on a real disk with real sockets, and acknowledged data survives a
// restart. Method: the client of this package.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ServiceClient } from "../../client/services/service-client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { embed, StartError } from "./embed.ts";
import { clientUrlFlags, startTestServer } from "./testing/test-server.ts";

test("an embedded server serves, closes, and has its data after a restart", async () => {
  const directory = temporaryDirectory();
  for (const life of [1, 2]) {
    const server = await startTestServer(directory);
    const client = new ServiceClient({ endpoints: [server.endpoint] });
    const before = await client.kv.get("greeting");
    assert.equal(before.count, life - 1);
    const put = await client.kv.put("greeting", `hello ${life}`);
    assert.equal(put.header?.revision, life + 1);
    client.close();
    await server.close();
  }
});

test("a data directory in use is rejected, and the server that uses it continues", async () => {
  const directory = temporaryDirectory();
  const server = await startTestServer(directory);
  await assert.rejects(startTestServer(directory), (error: unknown) => {
    assert.ok(error instanceof StartError);
    assert.equal(error.fields["kind"], "locked");
    return true;
  });
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  await client.kv.put("still", "here");
  client.close();
  await server.close();
});

test("http and https URLs with the same address share one port", async () => {
  const directory = temporaryDirectory();
  const urls = "http://127.0.0.1:0,https://127.0.0.1:0";
  const server = await startTestServer(directory, ...clientUrlFlags(urls), "--auto-tls");
  const [port, ...others] = server.clientPorts;
  assert.deepEqual(others, []);
  const ca = readFileSync(join(directory, "fixtures", "client", "cert.pem"));
  const plain = new ServiceClient({ endpoints: [`http://127.0.0.1:${port}`] });
  const secure = new ServiceClient({ endpoints: [`https://127.0.0.1:${port}`], tls: { ca } });
  await plain.kv.put("over", "both");
  assert.equal((await secure.kv.get("over")).count, 1);
  plain.close();
  secure.close();
  await server.close();
});

test("--bootstrap-defrag-threshold-megabytes logs that there is nothing to defragment", async () => {
  const directory = temporaryDirectory();
  const log = join(directory, "log");
  const server = await startTestServer(
    join(directory, "data"),
    ...["--log-outputs", log, "--bootstrap-defrag-threshold-megabytes", "100"],
  );
  await server.close();
  assert.match(
    readFileSync(log, "utf8"),
    /"msg":"Skipping defragmentation",.*"bootstrap-defrag-threshold-bytes":104857600/,
  );
});

test("a port in use is reported before the data directory is created", async () => {
  const directory = temporaryDirectory();
  const first = await startTestServer(join(directory, "first"));
  const url = `http://127.0.0.1:${first.clientPorts[0]}`;
  const second = join(directory, "second");
  await assert.rejects(startTestServer(second, ...clientUrlFlags(url)), (error: unknown) => {
    assert.ok(error instanceof StartError);
    assert.match(String(error.fields["error"]), /bind: address already in use/);
    return true;
  });
  assert.equal(existsSync(second), false);
  await first.close();
});

test("unknown files in the data directory are logged, and known ones are not", async () => {
  const directory = temporaryDirectory();
  const log = join(directory, "log");
  const data = join(directory, "data");
  mkdirSync(data);
  mkdirSync(join(data, "member"));
  writeFileSync(join(data, "backup.db"), "");
  const server = await startTestServer(data, "--log-outputs", log);
  await server.close();
  const named = readFileSync(log, "utf8")
    .split("\n")
    .filter((line) => line.includes('"msg":"found invalid file under data directory"'))
    .map((line) => JSON.parse(line)["filename"]);
  assert.deepEqual(named, ["backup.db"]);
});

test("invalid flags throw a StartError and do not exit the process", async () => {
  await assert.rejects(embed(["--no-such-flag"]), StartError);
  await assert.rejects(embed(["--heartbeat-interval", "1000", "--election-timeout", "1000"]), StartError);
});

test("every failed start throws a StartError with the reason", async () => {
  const directory = temporaryDirectory();
  const file = join(directory, "file");
  writeFileSync(file, "");
  const CASES: readonly (readonly [readonly string[], RegExp])[] = [
    [["--listen-client-urls", "http://127.0.0.1:99999"], /^listen tcp: address 99999: invalid port$/],
    [["--listen-peer-urls", "http://127.0.0.1:99999"], /^listen tcp: address 99999: invalid port$/],
    [
      ["--listen-metrics-urls", "http://192.0.2.1:1"],
      /^listen tcp 192\.0\.2\.1:1: bind: cannot assign requested address$/,
    ],
    [["--data-dir", file], /cannot be (opened|read): ENOTDIR/],
    [["--initial-cluster", "x=http://127.0.0.1:1"], /^couldn't find local name "default"/],
  ];
  for (const [flags, reason] of CASES)
    await assert.rejects(startTestServer(join(directory, "data"), ...flags), (error: unknown) => {
      assert.ok(error instanceof StartError, String(error));
      assert.match(String(error.fields["error"]), reason);
      return true;
    });
});

test("a limit counts each rejection, and logs only the first ones", async () => {
  const directory = temporaryDirectory();
  const log = join(directory, "log.json");
  const flags = ["--log-outputs", log, "--max-request-bytes", "1000"];
  const server = await startTestServer(join(directory, "data"), ...flags);
  const url = `http://127.0.0.1:${server.clientPorts[0]}`;
  const client = new ServiceClient({ endpoints: [url] });
  try {
    for (let i = 0; i < 12; i++) await assert.rejects(client.kv.put("k", new Uint8Array(600_000)), /larger/);
    const body = JSON.stringify({ key: "AAAA".repeat(200_000) });
    assert.match(await (await fetch(`${url}/v3/kv/put`, { method: "POST", body })).text(), /larger/);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    assert.deepEqual(metrics.match(/^cairn_limit.* [1-9].*/gm), [
      'cairn_limit_exceeded_total{limit="message-size"} 13',
    ]);
  } finally {
    await client.close();
    await server.close();
  }
  assert.equal(
    readFileSync(log, "utf8").match(/"limit":"message-size","remote-addr":"127.*"advice"/g)?.length,
    10,
  );
});
