// The nodes of one run, and functions that change or observe their state.
import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { check } from "../case.ts";
import { keepLog } from "../failure-logs.ts";
import { makeRunDir, removeRunDir } from "../paths.ts";
import { realPeer } from "../peers/go-programs.ts";
import { freePort } from "../ports.ts";
import { tail } from "../process/command.ts";
import { ownProgram } from "../process/own-programs.ts";
import { until } from "../until.ts";
import { CONTROL } from "./installation/supervisors.ts";
import { LoopbackMachine } from "./loopback-machine.ts";
import type { Step } from "./machine.ts";
import { LIMIT_MS, type Machine, type Run, type Shared, USERS } from "./machine.ts";

export type Layout = {
  readonly size: number;
  readonly hasWal: boolean;
  readonly beginsOnEtcd: boolean;
  /** As with kubeadm, each node's --initial-cluster lists only itself and the nodes before it. */
  readonly hasKubeadmFlags: boolean;
};

export type Site = Shared & {
  readonly directory: string;
  readonly machines: readonly Machine[];
  readonly programs: { readonly etcd: string; readonly cairn: string };
  /** What the example values of docs/recovery.md stand for at this site. */
  readonly values: Map<string, string>;
  /** The revision of each key that `write` has written. */
  readonly acknowledged: Map<string, number>;
  /** The flags that the operator adds to a command that works like etcdctl. */
  readonly clientFlags?: string;
  /** The obstacles that the operator has not removed yet. */
  readonly obstacles: Obstacle[];
  /** The peer URL of a member that was added and never started. It may stay in the member list. */
  unstarted?: string;
  /** Runs after the accident. */
  spoil?(): Promise<void>;
  /** Returns false if the keys that were written with the v2 API are gone. */
  hasV2Keys?(): Promise<boolean>;
};

/** A flaw of an installation, which the operator removes only when a refusal names it. */
export type Obstacle = {
  readonly name: string;
  readonly machines: readonly Machine[];
  readonly named: RegExp;
  /** No command may start the member while it exists. */
  readonly isDangerous?: boolean;
  remove(): Promise<unknown> | undefined;
};

/** Only the start of each file is searched: log files are preallocated, and a test writes only a few entries. */
const SEARCHED_BYTES = 256 << 10;

/** Runs `body` on a running cluster on loopback. */
export async function withSite<T>(layout: Layout, body: (site: Site) => Promise<T>): Promise<T> {
  const site = await newSite(layout);
  const live = async (): Promise<T> => {
    await Promise.all(site.machines.map((machine) => machine.start()));
    // The cluster is bootstrapped at once, which is faster than joining. Its flags matter only after a loss of data.
    for (const [at, machine] of layout.hasKubeadmFlags ? site.machines.entries() : [])
      machine.setFlags({
        "initial-cluster": initialCluster(site.machines.slice(0, at + 1)),
        "initial-cluster-state": at === 0 ? "new" : "existing",
      });
    return await body(site);
  };
  try {
    return await closing(site, live);
  } finally {
    await Promise.all(site.machines.map((machine) => machine.close()));
  }
}

/** Runs `body`, and then removes the site. A failure shows every command with the end of its output. */
export async function closing<T>(
  site: Site,
  body: () => Promise<T>,
  close?: () => Promise<void>,
): Promise<T> {
  try {
    return await body();
  } catch (error) {
    keepLog(
      "transcript.log",
      site.runs.map(({ what, code, output }) => `$ ${what} → ${code}\n${output}`).join(""),
    );
    throw new Error(`${errorText(error)}\n${transcript(site, 6)}`);
  } finally {
    await close?.();
    for (const run of site.runs) run.kill("SIGKILL");
    await Promise.all(site.runs.map(({ closed }) => closed));
    removeRunDir(site.directory);
  }
}

/** Every process with the last lines of its output. Members that were stopped on purpose have none. */
export function transcript({ runs, directory }: Site, lines: number): string {
  const texts = runs.map(({ what, code, output }) => {
    const isMember = what.includes(": /");
    return `$ ${what} → ${code}\n${isMember && code === null ? "" : `${tail(output, isMember ? 2 : lines)}\n`}`;
  });
  return texts.join("").replaceAll(directory, "");
}

export function initialCluster(machines: readonly Machine[]): string {
  return machines.flatMap(({ name, peerUrl }) => peerUrl.split(",").map((url) => `${name}=${url}`)).join();
}

/** What all sites have. Programs in its folder `bin` come first on the PATH. */
export async function emptySite(): Promise<Omit<Site, "machines">> {
  const directory = makeRunDir("machines");
  const programs = { etcd: await realPeer("etcd"), cairn: ownProgram("etcd") };
  const hasUsers = canChangeUser([programs.etcd, programs.cairn, process.execPath]);
  const variables: Record<string, string> = {
    PATH: [
      join(directory, "bin"),
      dirname(programs.cairn),
      dirname(process.execPath),
      process.env["PATH"],
    ].join(":"),
    TMPDIR: join(directory, "tmp"),
    // A run starts a dozen processes. Node then compiles their code only once.
    NODE_COMPILE_CACHE: join(directory, "tmp"),
  };
  for (const name of ["bin", "tmp"]) fs.mkdirSync(join(directory, name));
  for (const path of [directory, join(directory, "tmp")]) fs.chmodSync(path, 0o1777);
  const values = new Map([
    ["/backup", join(directory, "store")],
    ["snapshot.db", join(directory, "snapshot.db")],
    ["older.db", join(directory, "older.db")],
    ["/usr/bin/etcd", programs.etcd],
    ["/opt/cairn/bin/etcd", programs.cairn],
  ]);
  return {
    variables,
    runs: [],
    hasUsers,
    directory,
    programs,
    values,
    acknowledged: new Map(),
    obstacles: [],
  };
}

async function newSite({
  size,
  hasWal,
  beginsOnEtcd,
}: Layout): Promise<Omit<Site, "machines"> & { machines: LoopbackMachine[] }> {
  const site = await emptySite();
  const { directory, programs, hasUsers } = site;
  fs.writeFileSync(join(directory, "bin", "systemctl"), CONTROL, { mode: 0o755 });
  const machines: LoopbackMachine[] = [];
  for (let n = 1; n <= size; n++)
    machines.push(
      await LoopbackMachine.boot(
        `cp${n}`,
        join(directory, `cp${n}`),
        [await freePort(), await freePort()],
        site,
      ),
    );
  for (const machine of machines) {
    const { name, home, url, peerUrl } = machine;
    machine.install(beginsOnEtcd ? programs.etcd : programs.cairn);
    if (hasUsers) fs.chownSync(home, USERS.member, USERS.member);
    machine.setFlags({
      ...{ name, "data-dir": join(home, "data"), ...(hasWal ? { "wal-dir": join(home, "wal") } : {}) },
      ...{ "listen-client-urls": url, "advertise-client-urls": url },
      ...{ "listen-peer-urls": peerUrl, "initial-advertise-peer-urls": peerUrl },
      ...{ "initial-cluster": initialCluster(machines), "log-level": "warn" },
    });
  }
  site.values.set("https://10.0.0.1:2379", machines[0]!.url);
  return { ...site, machines };
}

function canChangeUser(programs: readonly string[]): boolean {
  return (
    process.getuid?.() === 0 &&
    spawnSync("ls", ["-L", ...programs], { uid: USERS.member, gid: USERS.member }).status === 0
  );
}

/** Runs a command with the values of this site in place of the page's examples. */
export function type({ machines, values, clientFlags }: Site, step: Step): Promise<Run> {
  const words = step.command.split(" ").map((word) => values.get(word) ?? word);
  if (clientFlags && / (--prefix|backup run|snapshot save) /.test(step.command)) words.push(clientFlags);
  return machines[step.on]!.run({ ...step, command: words.join(" ") });
}

/** For tests in which no command may refuse, as one would if a member on a busy host responded too late. */
export function bePatient({ variables }: Site): void {
  Object.assign(variables, { ETCDCTL_DIAL_TIMEOUT: "15s", ETCDCTL_COMMAND_TIMEOUT: "15s" });
}

/** Runs a command that must succeed. */
export async function succeed(site: Site, on: number, command: string): Promise<void> {
  check((await type(site, { on, command })).code === 0, `failed: ${command}`);
}

/** Writes a key whose value can be found in files. Returns its revision when all running members have it. */
export async function write(site: Site, key: string): Promise<string> {
  const request = { key: btoa(key), value: btoa(`value of ${key}`) };
  await caughtUp(site);
  const first = site.machines.find(({ isRunning }) => isRunning)!;
  const { header } = await until(() => first.call("kv/put", request), `the write of ${key}`, LIMIT_MS, 100);
  site.acknowledged.set(key, Number(header.revision));
  await caughtUp(site);
  return header.revision;
}

export async function caughtUp({ machines }: Site): Promise<void> {
  for (const machine of machines)
    await until(
      async () => !machine.isRunning || (await machine.view()),
      `a read on ${machine.name}`,
      LIMIT_MS,
      100,
    );
}

/** The directories that hold a member's data. */
export function dataOf({ dataPaths }: Machine): string[] {
  return dataPaths.filter((path) => fs.existsSync(path));
}

export async function wipe(machine: Machine): Promise<void> {
  await machine.stop("SIGKILL");
  for (const directory of dataOf(machine))
    for (const name of fs.readdirSync(directory)) fs.rmSync(join(directory, name), { recursive: true });
}

/** The files in which Cairn or etcd store values, also in directories that were renamed. */
export function dataFiles(machine: Machine): string[] {
  return dataOf(machine)
    .flatMap((top) =>
      fs.readdirSync(top, { recursive: true, encoding: "utf8" }).map((name) => join(top, name)),
    )
    .filter((path) => /(\.segment|\.run|\.wal|\/db)$/.test(path) && fs.statSync(path).isFile());
}

/** The offset of the value of `key` in a file, or -1. */
export function offsetOf(path: string, key: string): number {
  const bytes = Buffer.alloc(SEARCHED_BYTES);
  const file = fs.openSync(path, "r");
  const length = fs.readSync(file, bytes);
  fs.closeSync(file);
  return bytes.subarray(0, length).indexOf(`value of ${key}`);
}

export function overwrite(path: string, offset: number, text: string): void {
  const file = fs.openSync(path, "r+");
  fs.writeSync(file, text, offset);
  fs.closeSync(file);
}
