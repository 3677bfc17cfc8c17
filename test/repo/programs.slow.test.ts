// Goal: neither a signal nor an argument reaches Node itself, and the heap leaves a member only as a private file. Method:
// start the scripts of bin/. The interop cases "shipped:" do the same for the executable and the package.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { posixOnly } from "../../src/node/testing/other-systems.ts";
import { projectFile } from "../../src/node/testing/project-files.ts";

const POSIX = posixOnly("a shell, and POSIX signals");
const cwd = fs.mkdtempSync(join(tmpdir(), "cairn-programs-"));
after(() => fs.rmSync(cwd, { recursive: true }));

for (const name of ["cairn", "etcd", "etcdctl", "etcdutl"]) {
  const program = projectFile(`bin/${name}`);

  test(`${name} does not let --env-file run code`, POSIX, () => {
    fs.writeFileSync(join(cwd, "agent.cjs"), 'console.error("the agent ran");');
    fs.writeFileSync(join(cwd, "env"), "NODE_OPTIONS=--require=./agent.cjs\n");
    const env = { PATH: process.env["PATH"] };
    const { stderr } = spawnSync(program, ["--env-file=env"], { cwd, env, encoding: "utf8" });
    assert.doesNotMatch(stderr, /the agent ran/);
    assert.match(stderr, /(unknown flag|not defined).*env-file/);
  });

  test(`${name} takes SIGUSR1 away from Node's debugger`, POSIX, () => {
    const probe = 'process.on("exit", () => console.error("handlers:", process.listenerCount("SIGUSR1")));';
    fs.writeFileSync(join(cwd, "probe.cjs"), probe);
    const args = ["--require=./probe.cjs", program, "--help"];
    assert.match(spawnSync(process.execPath, args, { cwd, encoding: "utf8" }).stderr, /handlers: 1/);
  });
}

test(
  "a member writes its heap to the private file that a variable names, and only once",
  POSIX,
  async (t) => {
    const path = join(cwd, "heap");
    const urls = ["listen-client", "advertise-client", "listen-peer"].map(
      (flag) => `--${flag}-urls=http://127.0.0.1:0`,
    );
    const member = spawn(projectFile("bin/etcd"), urls, {
      cwd,
      env: { ...process.env, CAIRN_HEAP_SNAPSHOT_FILE: path },
    });
    t.after(() => member.kill("SIGKILL"));
    const expected = [
      "ready to serve client requests",
      "wrote a heap snapshot",
      "could not write a heap snapshot",
    ];
    for await (const line of createInterface(member.stderr)) {
      assert.doesNotMatch(line, /Debugger|inspector/);
      if (expected.length === 0 || !line.includes(expected[0]!)) continue;
      expected.shift();
      member.kill(expected.length > 0 ? "SIGUSR1" : "SIGKILL");
    }
    assert.deepEqual(expected, []);
    assert.equal(fs.statSync(path).mode & 0o777, 0o600);
    assert.ok("nodes" in JSON.parse(fs.readFileSync(path, "utf8")));
  },
);
