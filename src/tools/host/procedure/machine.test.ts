// Goal: a member is stopped and started through its own supervisor, and counts as stopped only when it is gone. An API
// server is confirmed only if it lists what etcd has. Method: a machine whose files and processes are in a temporary
// directory, and whose programs and signals are only recorded, in virtual time.
import assert from "node:assert/strict";
import childProcess from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import type { TestContext } from "node:test";
import { errors } from "../../../base/errors.ts";
import { systemClock } from "../../../client/clock.ts";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory, writeFiles } from "../../../node/testing/temporary-directory.ts";
import { rpcError } from "../testing/history.ts";
import { useVirtualTime } from "../testing/virtual-time.ts";
import { apiServerSteps, kubeadmEndpoints, readKubeadmConfig } from "./kubernetes.ts";
import { commandService, restartMillisOf, serviceOf } from "./service.ts";

const test = testWith(linuxOnly("cairn member"));
const REDIRECTED = /^\/(proc(\/\d|$)|etc\/(kubernetes|systemd)|run\/systemd|var\/lib\/rancher)/;
const FLAGS = { "listen-client-urls": "http://a:2379" };
const KUBELET = "systemctl restart kubelet.service";
const ignore = (): void => {};

class Machine {
  readonly root: string;
  /** Each different program and signal, with the second of its first use. */
  readonly #calls = new Map<string, number>();
  #start: number;
  /** The output of a program, or undefined if it fails. */
  respond = (_line: string): string | undefined => "";
  isRunning = (): boolean => true;
  readonly directories = {
    ...{ dataDirectory: "/data", walDirectory: "" },
    modelFacts: () => ({ use: { state: this.isRunning() ? "in-use" : "free", pids: [] } }) as never,
  };

  constructor(t: TestContext, files: Record<string, string> = {}) {
    useVirtualTime(t);
    this.root = temporaryDirectory(files);
    this.#start = systemClock.now();
    const replace = (module: object, name: string, by: (real: (...all: unknown[]) => unknown) => unknown) => {
      const real = Reflect.get(module, name);
      Reflect.set(module, name, by(real));
      t.after(() => Reflect.set(module, name, real) && syncBuiltinESMExports());
    };
    for (const name of ["existsSync", "statSync", "openSync", "readdirSync"])
      replace(
        fs,
        name,
        (real) =>
          (path: string, ...rest: unknown[]) =>
            real(REDIRECTED.test(path) ? this.root + path : path, ...rest),
      );
    replace(process, "kill", () => (pid: number, signal: string) => {
      this.#record(`${signal} ${pid}`);
      fs.rmSync(`${this.root}/proc/${pid}`, { recursive: true });
    });
    type Done = (error: unknown, output: string | undefined, errors: string) => void;
    replace(childProcess, "execFile", () => (_: string, words: string[], __: unknown, done: Done) => {
      const output = this.respond(this.#record(words.slice(2).join(" ")));
      queueMicrotask(() => done(output === undefined ? { code: 1 } : null, output, "no"));
      return { stdout: { readableEnded: true } };
    });
    syncBuiltinESMExports();
  }

  get second(): number {
    return Math.floor((systemClock.now() - this.#start) / 1000);
  }

  #record(line: string): string {
    if (!this.#calls.has(line)) this.#calls.set(line, this.second);
    return line;
  }

  /** The calls that `action` makes, and its end. */
  async trace(action: (report: () => void) => Promise<unknown>): Promise<string[]> {
    this.#calls.clear();
    this.#start = systemClock.now();
    const end = await action(ignore).then(
      () => "done",
      ({ message }) => message,
    );
    return [...this.#calls, [end, this.second]].map(([line, second]) => `${second} ${line}`);
  }

  /** The process 7 is the node's API server. The processes 8 and 9 only resemble it. */
  runApiServer(flags: string): void {
    const file = "--client-ca-file=/etc/kubernetes/ca.crt";
    const status = fs.readFileSync("/proc/self/status", "utf8");
    writeFiles(this.root, {
      "etc/kubernetes/manifests/kube-apiserver.yaml": JSON.stringify({
        spec: { containers: [{ command: ["kube-apiserver", ...flags.split(" ")] }] },
      }),
      ...{ "proc/7/cmdline": `/bin/kube-apiserver\0${file}`, "proc/7/status": status },
      ...{ "proc/8/cmdline": "kube-apiserver\0--client-ca-file=/other", "proc/8/status": status },
      ...{ "proc/9/cmdline": `kubelet\0${file}`, "proc/9/status": status },
    });
  }
}

function staticPod(t: TestContext, files: Record<string, string>) {
  const machine = new Machine(t, files);
  const pod = { manifest: `${machine.root}/manifests/etcd.yaml`, aside: `${machine.root}/etcd.yaml` };
  return { machine, pod, service: serviceOf({ pod, flags: FLAGS } as never, machine.directories)! };
}

test("a manifest is moved aside durably, and does not replace an earlier one", async (t) => {
  const files = { "manifests/etcd.yaml": "new", "etcd.yaml": "old", "etcd.yaml.~1~": "older" };
  const { machine, pod, service } = staticPod(t, files);
  const synced: number[] = [];
  const { mock } = t.mock.method(
    fs,
    "fsyncSync",
    (fd: number) => fs.existsSync(pod.aside) && synced.push(fs.fstatSync(fd).ino),
  );
  syncBuiltinESMExports();
  await assert.rejects(service.stop(assert.fail), /Moved the manifest/);
  mock.restore();
  assert.deepEqual(
    synced,
    ["", "/manifests"].map((path) => fs.statSync(machine.root + path).ino),
  );
  assert.deepEqual(
    ["", ".~1~", ".~2~"].map((end) => fs.readFileSync(pod.aside + end, "utf8")),
    ["new", "older", "old"],
  );
});

test("a pod is stopped when its sandbox and its process are gone, and by force only after the grace time", async (t) => {
  const { machine, service } = staticPod(t, {});
  const list =
    "0 crictl pods --quiet --state=ready --label=component=etcd --label=tier=control-plane --namespace=^kube-system$";
  for (const [sandboxes, exitSecond, expected] of [
    ["", 0, ["0 done"]],
    ["", 2, ["2 done"]],
    [undefined, 0, ["8 done"]],
    ["x\ny\n", 0, ["8 crictl stopp x y", "8 done"]],
    ["x\n", 31, ["30 crictl stopp x", "31 done"]],
  ] as const) {
    let left = sandboxes as string | undefined;
    machine.respond = (line) => (left = line.includes("stopp") ? "" : left);
    machine.isRunning = () => machine.second < exitSecond;
    assert.deepEqual(await machine.trace(service.stop), [list, ...expected]);
  }
});

test("the start of a pod ends only an API server that has no other member, and restarts a slow kubelet once", async (t) => {
  const { machine, pod, service } = staticPod(t, { "etcd.yaml": "own", "manifests/other": "" });
  for (const [servers, startSecond, expected] of [
    ["http://a:2379", 1, ["0 SIGKILL 7", "1 done"]],
    ["http://a:2379", 0, ["0 done"]],
    ["http://a:2379,http://b:2379", 10, [`8 ${KUBELET}`, "10 done"]],
  ] as const) {
    let restarts = 0;
    machine.runApiServer(`--etcd-servers=${servers}`);
    machine.respond = () => `${restarts++}`;
    machine.isRunning = () => machine.second >= startSecond;
    assert.deepEqual(await machine.trace(service.start), expected);
    assert.ok(restarts <= 1);
    assert.equal(fs.readFileSync(pod.manifest, "utf8"), "own");
    writeFiles(machine.root, { "etcd.yaml": "stale" });
  }
});

test("a unit and the operator's commands are not believed until the member has exited", async (t) => {
  const unitFile = (span: string) => `[Service]\nRestart=always\nRestartSec=${span}`;
  const machine = new Machine(t, {
    "etc/systemd/system/e.service": unitFile("5"),
    "etc/systemd/system/slow.service": unitFile("2min"),
  });
  const settings = [
    { unit: "e.service" },
    { log: { kind: "unit", name: "e.service" } },
    { unit: "slow.service" },
  ];
  assert.deepEqual(
    settings.map((one) => restartMillisOf({ settings: one } as never)),
    [7000, 7000, 60_000],
  );
  assert.equal(serviceOf({ unit: "e" } as never, machine.directories), undefined);
  writeFiles(machine.root, { "run/systemd/system/x": "" });
  const unit = serviceOf({ unit: "e" } as never, machine.directories)!;
  const commands = commandService("down", "up", machine.directories);
  const start = ["0 systemctl daemon-reload", "0 systemctl reset-failed e", "0 systemctl start --no-block e"];
  // biome-ignore format: a table
  for (const [action, exitSecond, failing, expected] of [
    [unit.stop, 2, "none", ["0 systemctl stop e", "2 done"]],
    [unit.stop, 0, "stop", ["0 systemctl stop e", "0 systemctl stop e failed: no"]],
    [unit.start, 0, "reset-failed", [...start, "0 done"]],
    [unit.start, 0, "start", [...start, "0 systemctl start --no-block e failed: no"]],
    [commands.stop, 2, "none", ["0 /bin/sh -c down", "2 done"]],
    [commands.stop, 0, "down", ["0 /bin/sh -c down", "0 done"]],
    [commands.stop, 2, "down", ["0 /bin/sh -c down", "0 /bin/sh -c down failed: no"]],
    [commands.stop, 999, "none", ["0 /bin/sh -c down", "120 after 120 s, another process still uses /data"]],
    [commands.start, 2, "none", ["0 done"]],
    [commands.start, 0, "up", ["0 /bin/sh -c up", "0 /bin/sh -c up failed: no"]],
  ] as const) {
    machine.respond = (line) => (line.includes(failing) ? undefined : "");
    machine.isRunning = () => machine.second < exitSecond;
    assert.deepEqual(await machine.trace(action), expected);
  }
});

test("this node's API server is restarted, and awaited until it lists what etcd had at that revision", async (t) => {
  const machine = new Machine(t, { "etc/kubernetes/admin.conf": "", "etc/kubernetes/super-admin.conf": "" });
  // The object x was written at the revisions 3 and 7. The store is compacted at 4, and has reached 9.
  const get = async (prefix: string, { revision = 9 }) => {
    if (revision < 4 || revision > 9) throw rpcError(errors.compacted);
    assert.match(prefix, /^\/k\/(minions|namespaces)\/$/);
    return {
      header: { revision: 9 },
      kvs: [{ key: Buffer.from(`${prefix}x`), modRevision: revision < 7 ? 3 : 7 }],
    };
  };
  const access = { options: {}, network: { connect: () => ({ kv: { get }, close: ignore }) } };
  const local = { settings: { flags: FLAGS }, clientUrls: ["http://a:2379"] };
  const steps = (restarts: boolean) => apiServerSteps(local as never, access as never, { restarts });
  assert.deepEqual(await steps(true), []);
  machine.runApiServer("--etcd-servers=http://b:2379");
  assert.deepEqual(await steps(true), []);
  machine.runApiServer(
    "--etcd-servers=http://b:2379,http://a:2379 --etcd-prefix=/k/ --advertise-address=fd::1 --secure-port=7",
  );
  assert.equal((await steps(false)).length, 1);
  const [restart, check] = await steps(true);
  assert.deepEqual(await machine.trace(restart!.run), ["0 SIGKILL 7", `0 ${KUBELET}`, "0 done"]);

  const list = (at: number, version: number, name = "x") =>
    JSON.stringify({
      metadata: { resourceVersion: `${at}` },
      items: [{ metadata: { name, resourceVersion: `${version}` } }],
    });
  const kubectl =
    "0 kubectl --kubeconfig=/etc/kubernetes/super-admin.conf --request-timeout=10s --server=https://[fd::1]:7";
  for (const [resource, first, isAccepted] of [
    ["v1/nodes?resourceVersion=0", list(5, 3), true],
    ["v1/nodes", list(2, 7), true],
    ["v1/nodes", list(10, 7), false],
    ["v1/nodes?resourceVersion=0", list(9, 3), false],
    ["v1/namespaces", list(9, 7, "y"), false],
    ["v1/namespaces", undefined, false],
    ["get nodes", undefined, false],
  ] as const) {
    machine.respond = (line) => (machine.second === 0 && line.includes(resource) ? first : list(9, 7));
    const calls = await machine.trace(check!.run);
    assert.deepEqual(
      [calls[0], calls.at(-1)],
      [`${kubectl} get nodes`, isAccepted ? "0 done" : "1 done"],
      first,
    );
  }

  machine.respond = () => "http://a,http://b http://c";
  assert.deepEqual(await kubeadmEndpoints(), ["http://a", "http://b", "http://c"]);
  assert.ok("problem" in (await readKubeadmConfig()));
  machine.respond = () => '{"metadata":{"resourceVersion":"4"},"data":{"ClusterConfiguration":"etcd: {}"}}';
  assert.deepEqual(await readKubeadmConfig(), { configuration: { etcd: {} }, resourceVersion: "4" });
});
