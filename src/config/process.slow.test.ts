// Goal: a binary named etcd logs in etcd's format, even on a terminal; only cairn writes human-readable lines there.
// Method: the real executables, with output streams that claim to be terminals.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { builtFile } from "../node/testing/project-files.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";

const AS_TERMINAL = "data:text/javascript,process.stdout.isTTY=process.stderr.isTTY=true";
const ANY_PORT = "http://127.0.0.1:0";

/** Starts a server under `npm start`, stops it once it is serving, and returns all of its output. */
async function outputOf(program: string): Promise<string> {
  const cwd = temporaryDirectory();
  const flags = ["listen-client", "advertise-client", "listen-peer"].map(
    (name) => `--${name}-urls=${ANY_PORT}`,
  );
  const child = spawn(process.execPath, ["--import", AS_TERMINAL, builtFile(program), ...flags], {
    cwd,
    env: { ...process.env, ["npm_lifecycle_event"]: "start" },
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (bytes: Buffer) => {
      output += bytes.toString();
      if (!child.killed && /"serving client traffic|is ready and serves/.test(output)) child.kill();
    });
  await once(child, "close");
  return output;
}

test("etcd logs only JSON on a terminal, with the line that tools wait for", async () => {
  const lines = (await outputOf("bin/etcd")).trim().split("\n");
  const messages = lines.map((line) => (JSON.parse(line) as { msg: string }).msg);
  assert.ok(messages.includes("ready to serve client requests"));
});

test("cairn and npm start log readable lines on a terminal", async () => {
  const output = await outputOf("bin/cairn");
  assert.match(output, /is ready and serves/);
  assert.doesNotMatch(output, /"level"/);
});
