// Goal: the programs leave signals, descriptors, the terminal and their children's environment as a Go program does.
// Method: shell scripts run the files of bin/ against a member. `node FILE` skips the shell line, as the executable does.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";
import { linuxOnly, testWith } from "../testing/other-systems.ts";
import { projectFile, requireBuild } from "../testing/project-files.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";

const test = testWith(linuxOnly("/proc"));

requireBuild();

const env = {
  PATH: [projectFile("bin"), dirname(process.execPath), process.env["PATH"]].join(":"),
  ETCDCTL_ENDPOINTS: "unix://client:1",
  ETCDCTL_DIAL_TIMEOUT: "5m",
  ETCDCTL_COMMAND_TIMEOUT: "5m",
};
const MEMBER = [
  "etcd --name=a --initial-cluster=a=unix://peer:1",
  "--listen-peer-urls=unix://peer:1 --initial-advertise-peer-urls=unix://peer:1",
  "--listen-client-urls=unix://client:1 --advertise-client-urls=unix://client:1",
].join(" ");
const WITHOUT_SHELL_LINE = `node -- "$(command -v etcdctl)"`;

function shell(cwd: string, script: string): string {
  return execFileSync("sh", ["-c", script], { cwd, env, encoding: "utf8", stdio: "pipe" });
}

/** Returns when the member has the key "k". */
function startMember(t: TestContext, script = `exec ${MEMBER}`, cwd = temporaryDirectory()) {
  const member = spawn("sh", ["-c", script], { cwd, env, stdio: "ignore" });
  t.after(() => member.kill("SIGKILL"));
  shell(cwd, "etcdctl put k v");
  return { member, cwd, run: (line: string) => shell(cwd, line) };
}

/** Starts a script with a pipe as its output, and returns the process id that it prints when a line includes `ready`. */
async function inPipeline(t: TestContext, cwd: string, command: string, ready: string): Promise<number> {
  const script = `sh -c 'echo $$; exec ${command}' 2>&1 | cat`;
  const pipeline = spawn("sh", ["-c", script], { cwd, env, detached: true });
  t.after(() => process.kill(-pipeline.pid!, "SIGKILL"));
  let pid: number | undefined;
  for await (const line of createInterface(pipeline.stdout)) {
    pid ??= Number(line);
    if (line.includes(ready)) return pid;
  }
  assert.fail(`${command} has ended`);
}

function nonBlockingDescriptors(pid: number): number[] {
  const flags = (fd: number): string =>
    /flags:\s*(\d+)/.exec(fs.readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8"))![1]!;
  return [0, 1, 2].filter((fd) => Number.parseInt(flags(fd), 8) & fs.constants.O_NONBLOCK);
}

test("a member survives SIGHUP under nohup, and ends by it otherwise", async (t) => {
  const { member, run } = startMember(t, `trap "" INT; exec nohup ${MEMBER}`);
  member.kill("SIGHUP");
  // As in etcd, the member's own handler of SIGINT replaces the inherited one.
  assert.equal(run("etcdctl get k"), "k\nv\n");
  member.kill("SIGINT");
  assert.deepEqual(await once(member, "exit"), [null, "SIGINT"]);
  const plain = startMember(t).member;
  plain.kill("SIGHUP");
  assert.deepEqual(await once(plain, "exit"), [null, "SIGHUP"]);
});

test("the command of etcdctl ignores the signals that the caller has ignored", (t) => {
  const { run } = startMember(t);
  const ignored = (line: string): bigint => BigInt(`0x${/SigIgn:\s*(\w+)/.exec(run(line))![1]}`) & 3n;
  const show = "grep SigIgn /proc/self/status";
  assert.equal(ignored(`etcdctl lock a -- ${show}`), 0n);
  // etcdctl lock handles SIGINT itself.
  assert.equal(ignored(`trap "" HUP INT; etcdctl lock a -- ${show}`), 1n);
  assert.equal(ignored(`trap "" HUP INT; etcdctl watch k --rev 1 -- sh -c '${show}; exit 1' || true`), 3n);
  assert.equal(ignored(`${WITHOUT_SHELL_LINE} lock a -- sh -c 'kill -HUP $PPID; ${show}'`), 1n);
  assert.match(run("nohup etcdctl lock a missing 2>&1 || true"), /"missing": executable file not found/);
});

test("the command of etcdctl lock gets the user's environment, and none of Cairn's variables", (t) => {
  const { run } = startMember(t);
  for (const given of ["", `NODE_EXTRA_CA_CERTS='a "b' NODE_TLS_REJECT_UNAUTHORIZED=`])
    assert.equal(
      run(`${given} etcdctl lock a env | grep -v -e ^ETCD_LOCK_ -e ^_= -e ^SHLVL= | sort`),
      run(`${given} env | grep -v -e ^_= -e ^SHLVL= | sort`),
    );
});

test("a member and etcdctl leave the descriptors that they share blocking", async (t) => {
  const cwd = temporaryDirectory();
  const member = await inPipeline(t, cwd, MEMBER, "ready to serve client requests");
  shell(cwd, "etcdctl put k v");
  assert.deepEqual(nonBlockingDescriptors(member), []);
  assert.deepEqual(nonBlockingDescriptors(await inPipeline(t, cwd, "etcdctl watch k --rev 1", "PUT")), []);
  // Node connects a child through sockets.
  const watch = spawn("etcdctl", ["watch", "-i"], { cwd, env });
  t.after(() => watch.kill("SIGKILL"));
  watch.stdin.write("watch k --rev 1\n");
  await once(watch.stdout, "data");
  assert.deepEqual(nonBlockingDescriptors(watch.pid!), []);
});

test("a member serves and stops while the pipe of its log is full", async (t) => {
  const cwd = temporaryDirectory();
  shell(cwd, "mkfifo log");
  const pipe = fs.openSync(join(cwd, "log"), fs.constants.O_RDWR | fs.constants.O_NONBLOCK);
  t.after(() => fs.closeSync(pipe));
  assert.throws(() => {
    for (;;) fs.writeSync(pipe, Buffer.alloc(4096));
  }, /EAGAIN/);
  const { member } = startMember(t, `exec ${MEMBER} --log-level=warn 2>log`, cwd);
  member.kill("SIGTERM");
  assert.deepEqual(await once(member, "exit"), [null, "SIGTERM"]);
});

test("etcdctl and etcdutl end by SIGPIPE when the reader of their output has gone", async (t) => {
  const { run } = startMember(t);
  run("head -c 1000000 /dev/zero | etcdctl put large");
  assert.equal(run("{ etcdctl get large; echo $? >status; } | head -1; cat status"), "large\n141\n");
  for (const program of ["etcdctl", "etcdutl"]) {
    const child = spawn("sh", ["-c", `read go; exec ${program} version`], { env });
    await once(child.stdout.destroy(), "close");
    child.stdin.end("\n");
    assert.deepEqual(await once(child, "exit"), [null, "SIGPIPE"], program);
  }
});

test("etcdctl keeps the terminal's modes that another program has set meanwhile", (t) => {
  if (spawnSync("script", ["--version"]).status !== 0) return t.skip("needs script");
  const { cwd, run } = startMember(t);
  const pager = "stty -icanon </dev/tty";
  for (const command of [`lock a -- sh -c '${pager}'`, `watch k --rev 1 -- sh -c '${pager}; kill $PPID'`]) {
    fs.writeFileSync(join(cwd, "session"), `etcdctl ${command}; stty -a`);
    assert.match(run("script -qec 'sh session' /dev/null"), /-icanon/, command);
  }
});

/** As pexpect does, it reads to the end of the output, closes the terminal, and only then waits. Node cannot open a terminal. */
const TERMINAL_DRIVER = `
import contextlib, os, pty, sys
pid, terminal = pty.fork()
if pid == 0: os.execvp(sys.argv[1], sys.argv[1:])
with contextlib.suppress(OSError):
    while os.read(terminal, 4096): pass
os.close(terminal)
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))`;

test("a program keeps its exit code if its terminal is closed at the end of the output", (t) => {
  if (spawnSync("python3", ["--version"]).status !== 0) return t.skip("needs python3");
  const expected = {
    "etcd --version": 0,
    "etcd --no-such-flag": 2,
    "etcdctl version": 0,
    "etcdutl version": 0,
    "etcdutl snapshot status missing.db": 1,
    "cairn version": 0,
  };
  const statusOf = (line: string): number =>
    Number(execFileSync("python3", ["-c", TERMINAL_DRIVER, ...line.split(" ")], { env, encoding: "utf8" }));
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((line) => [line, statusOf(line)])), expected);
});
