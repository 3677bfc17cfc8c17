// Goal: the proxy logs the endpoints that it learns. Method: the real binary in front of one of three members.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { ownCommand } from "../../node/process/own-files.ts";
import { requireBuild } from "../../node/testing/project-files.ts";
import { startCairn } from "../../testkit/index.ts";

requireBuild();

test("the proxy logs its endpoints at the start, and when it discovers another", {
  timeout: 120_000,
}, async (t) => {
  const cluster = await startCairn({ members: 3 });
  const [node, ...etcd] = ownCommand("etcd");
  const flags = ["--listen-addr=127.0.0.1:0", "--endpoints-auto-sync-interval=200ms"];
  const proxy = spawn(node, [
    ...etcd,
    "grpc-proxy",
    "start",
    `--endpoints=${cluster.endpoints[0]}`,
    ...flags,
  ]);
  t.after(() => {
    proxy.kill("SIGKILL");
    return cluster.close();
  });
  const logged: string[][] = [];
  for await (const line of createInterface(proxy.stderr)) {
    const { msg, endpoints } = JSON.parse(line) as { msg: string; endpoints: string[] };
    if (msg === "Resolver state updated") logged.push(endpoints);
    if (logged.at(-1)?.length === 3) break;
  }
  assert.deepEqual([logged[0], logged.at(-1)], [[cluster.endpoints[0]], [...cluster.endpoints].sort()]);
});
