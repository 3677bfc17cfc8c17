// Goal: a procedure reaches its end although its SSH connection drops, at whichever step. Method: the real programs.
// When a step is announced, the command's process group gets SIGHUP and its output is closed. The stop and start
// commands send SIGHUP too, so that it also arrives while a child runs.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import type { TestContext } from "node:test";
import { shellWords } from "../../../base/shell.ts";
import { Client } from "../../../client/index.ts";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { builtFile } from "../../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { signal } from "./programs.ts";

const test = testWith(linuxOnly("a procedure"));

/** Holds the command after it has announced the step in $STEP, until its stdin ends. */
const HOLD = `
const { prototype } = require("node:net").Socket;
const { write } = prototype;
prototype.write = function (text, ...rest) {
  const result = write.call(this, text, ...rest);
  if (typeof text === "string" && text.startsWith(process.env.STEP)) require("node:fs").readSync(0, Buffer.alloc(1));
  return result;
};`;
const hold = `${temporaryDirectory({ "hold.cjs": HOLD })}/hold.cjs`;

/** Runs `cairn`, which must succeed, and hangs up at `step`. Returns the plan's number of steps, or 0 if it has no such step. */
async function cairn(words: readonly string[], step = 0): Promise<number> {
  const STEP = `[${step}/`;
  const child = spawn(process.execPath, ["--require", hold, builtFile("bin/cairn"), ...words], {
    detached: true,
    env: { ...process.env, STEP },
  });
  let text = "";
  const outputs = [child.stdout, child.stderr];
  for (const output of outputs)
    output.on("data", (part) => {
      text += part;
      if (!text.includes(STEP)) return;
      for (const each of outputs) each.destroy();
      process.kill(-child.pid!, "SIGHUP");
      child.stdin.end();
    });
  assert.deepEqual(await once(child, "close"), [0, null], text);
  return Number(RegExp(`\\[${step}/(\\d+)]`).exec(text)?.[1] ?? 0);
}

/** Calls `run` for each step of a plan, whose length it returns. */
async function atEveryStep(run: (step: number) => Promise<number>): Promise<void> {
  const steps = await run(1);
  assert.ok(steps >= 2, `the plan has ${steps} steps`);
  for (let step = 2; step <= steps; step++) assert.equal(await run(step), steps);
}

async function freeUrl(): Promise<string> {
  const server = createServer();
  const port = await listenOnLoopback(server);
  await once(server.close(), "close");
  return `http://127.0.0.1:${port}`;
}

/** A running member that the operator's commands stop and start, outside of the terminal's session. */
async function startedMember(context: TestContext) {
  const directory = temporaryDirectory();
  const [config, pidFile] = [`${directory}/etcd.yaml`, `${directory}/pid`];
  const [url, peerUrl] = [await freeUrl(), await freeUrl()];
  const settings = [
    `name: m1\ndata-dir: ${directory}/data\ninitial-cluster: m1=${peerUrl}`,
    `listen-client-urls: ${url}\nadvertise-client-urls: ${url}`,
    `listen-peer-urls: ${peerUrl}\ninitial-advertise-peer-urls: ${peerUrl}`,
  ];
  writeFileSync(config, settings.join("\n"));
  const pid = (): number => Number(readFileSync(pidFile, "utf8"));
  const client = new Client({ endpoints: url, timeoutMillis: 0, connectTimeoutMillis: 0 });
  context.after(async () => {
    await client.close();
    if (existsSync(pidFile)) signal(pid(), "SIGKILL");
  });
  const etcd = shellWords([process.execPath, builtFile("bin/etcd"), "--config-file", config]);
  const flags = [
    `--config-file=${config}`,
    `--stop-command=kill -HUP 0; kill $(cat ${shellWords([pidFile])})`,
    `--start-command=kill -HUP 0; setsid ${etcd} >/dev/null 2>&1 & echo $! >${shellWords([pidFile])}`,
    ...["--dial-timeout=1m", "--command-timeout=1m", "--apply"],
  ];
  await cairn(["member", "start", "--bootstrap", ...flags]);
  return { directory, client, flags, pid };
}

async function restart(context: TestContext): Promise<void> {
  const { client, flags, pid } = await startedMember(context);
  await client.put("a", "kept");
  await atEveryStep(async (step) => {
    const before = pid();
    const steps = await cairn(["member", "restart", ...flags], step);
    assert.notEqual(pid(), before);
    assert.equal(await client.get("a").text(), "kept");
    return steps;
  });
}

async function restore(context: TestContext): Promise<void> {
  const { directory, client, flags } = await startedMember(context);
  await client.put("a", "saved");
  const parts = [];
  for await (const part of client.snapshot()) parts.push(part);
  writeFileSync(`${directory}/saved.db`, Buffer.concat(parts));
  await atEveryStep(async (step) => {
    await client.put("a", "later");
    const steps = await cairn(
      ["restore", `${directory}/saved.db`, "--again", "--accept-loss", ...flags],
      step,
    );
    assert.equal(await client.get("a").text(), "saved");
    return steps;
  });
}

async function rotateCa(): Promise<void> {
  const directory = temporaryDirectory();
  let config = `name: m1\ndata-dir: ${directory}/data\ninitial-advertise-peer-urls: https://127.0.0.1:1\n`;
  for (const ca of ["ca", "next"]) await cairn(["cert", "create-ca", ca, `--dir=${directory}`]);
  await cairn([
    "cert",
    "issue",
    "m1",
    `--dir=${directory}`,
    "--hosts=127.0.0.1",
    `--owner=${process.getuid!()}`,
  ]);
  const ports = ["client", "peer"];
  for (const port of ports)
    config += `${port}-transport-security: { cert-file: ${directory}/m1.crt, key-file: ${directory}/m1.key, trusted-ca-file: ${directory}/${port}.crt }\n`;
  writeFileSync(`${directory}/m1.yaml`, config);
  const read = (name: string): string => readFileSync(`${directory}/${name}.crt`, "utf8");
  const flags = [
    `--new-ca=${directory}/next.crt`,
    `--config-file=${directory}/m1.yaml`,
    "--offline",
    "--apply",
  ];
  await atEveryStep(async (step) => {
    for (const port of ports) writeFileSync(`${directory}/${port}.crt`, read("ca"));
    const steps = await cairn(["cert", "rotate-ca", "trust", ...flags], step);
    for (const port of ports) assert.ok(read(port).includes(read("next")), port);
    return steps;
  });
}

test("a procedure reaches its end after a hang-up at any step", { concurrency: true }, async (context) => {
  await Promise.all([restart, restore, rotateCa].map((procedure) => context.test(procedure.name, procedure)));
});
