// Goal: as process 1, every command exits on SIGTERM and SIGINT, even while it waits for a server. Method: the scripts
// in bin/ run with a faked process id of 1, and get the signal when they connect to a silent server. Without a handler,
// a real process 1 would ignore the signal, whereas these test processes would be killed and have no exit code.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { listenOnLoopback } from "../testing/listen.ts";
import { posixOnly, testWith } from "../testing/other-systems.ts";
import { builtFile, requireBuild } from "../testing/project-files.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";

const test = testWith(posixOnly("POSIX signals"));

requireBuild();

const AS_PROCESS_ONE = 'Object.defineProperty(process, "pid", { value: 1 });';
const directory = temporaryDirectory();

function start(line: string, preload: string) {
  const [program, ...args] = line.split(" ");
  const flag = `--import=data:text/javascript,${encodeURIComponent(AS_PROCESS_ONE + preload)}`;
  const script = builtFile(`bin/${program}`);
  return spawn(process.execPath, [flag, script, ...args], { cwd: directory, stdio: "ignore" });
}

async function exitCodeOf(line: string, signal: NodeJS.Signals, preload = ""): Promise<number | null> {
  const server = createServer((socket) => socket.on("error", () => {}).resume());
  const child = start(line.replace("SILENT", `127.0.0.1:${await listenOnLoopback(server)}`), preload);
  server.once("connection", () => child.kill(signal));
  const [code] = await once(child, "exit");
  server.close();
  return code;
}

const MEMBER = [
  "etcd --name=a --initial-cluster=a=unix://peer:1,b=http://SILENT",
  "--listen-peer-urls=unix://peer:1 --initial-advertise-peer-urls=unix://peer:1",
  "--listen-client-urls=unix://client:1 --advertise-client-urls=unix://client:1",
].join(" ");

test("as process 1, a member that waits for its peers exits on SIGTERM", async () => {
  assert.equal(await exitCodeOf(MEMBER, "SIGTERM"), 143);
});

test("as process 1, a tool that waits for a server exits on SIGTERM and SIGINT", async () => {
  assert.equal(await exitCodeOf("etcdctl --dial-timeout=5m --endpoints=SILENT watch a", "SIGINT"), 130);
  const journal = "cairn journal status --journal-url=postgres://a:b@SILENT/c?sslmode=disable";
  assert.equal(await exitCodeOf(journal, "SIGTERM"), 143);
});

test("as process 1, a command that stops gracefully keeps its own exit code", async () => {
  const graceful = `process.on("newListener", function add(name) {
    if (name !== "SIGTERM") return;
    process.off("newListener", add);
    process.nextTick(() => process.once("SIGTERM", () => setImmediate(() => process.exit(7))));
  });`;
  assert.equal(
    await exitCodeOf("etcdctl --dial-timeout=5m --endpoints=SILENT watch a", "SIGTERM", graceful),
    7,
  );
});

test("as process 1, every script handles signals before it loads its program", async () => {
  // Each program begins with reportUnexpected().
  const check = `process.on("newListener", (name) => {
    if (name === "uncaughtException") process.exit(10 + process.listenerCount("SIGTERM"));
  });`;
  for (const line of ["etcd --version", "etcdctl version", "etcdutl version", "cairn inspect --help"])
    assert.deepEqual(await once(start(line, check), "exit"), [11, null], line);
});
