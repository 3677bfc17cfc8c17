// Tests the packed npm package where developers use it: on Windows' Node under Wine, on an imitation of macOS, and with
// other runtimes and test runners. All of it runs on Linux; docs/maturity.md says what that does not show.
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { Client } from "../../../src/client/index.ts";
import { moduleUrl } from "../../../src/node/process/module-url.ts";
import { logDirectory } from "../../../src/storage/log/files/paths.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { WINE } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, tail } from "../../../test/framework/process/command.ts";
import { installedDir, tool, userProject } from "../../../test/framework/process/packed.ts";
import { type Wine, type WineProcess, windowsPath, withWine } from "../../../test/framework/process/wine.ts";
import { until } from "../../../test/framework/until.ts";
import { wrap } from "./examples.ts";

const node = process.execPath;
const MIB = 1 << 20;
/** The puts have 1 MiB each, so that every round fills several segments of the log. */
const ROUNDS = 6;
const PUTS_PER_ROUND = 20;
const WAIT_MILLIS = 120_000;

const probe = (): string => readFileSync(join(projectRoot, "interop/clients/platform-probe.mjs"), "utf8");
const probeAsTest = (): string => wrap(probe(), 'test("startCairn on disk", async () => {', "});");

/** A member of the installed package, which runs under Wine. */
class WindowsMember {
  readonly #wine: Wine;
  readonly #bin: string;
  readonly endpoint: string;
  readonly dataDir: string;

  constructor(wine: Wine, installed: string, port: number) {
    this.#wine = wine;
    this.#bin = windowsPath(join(installed, "node_modules/cairnd/bin"));
    this.endpoint = `http://127.0.0.1:${port}`;
    this.dataDir = join(wine.dir, "the data");
  }

  spawn(dataDir: string, endpoint: string): WineProcess {
    const urls = [`--listen-client-urls=${endpoint}`, `--advertise-client-urls=${endpoint}`];
    const flags = [`--data-dir=${windowsPath(dataDir)}`, "--listen-peer-urls=http://127.0.0.1:0", ...urls];
    return this.#wine.start([`${this.#bin}\\etcd`, ...flags], this.#wine.dir);
  }

  async start(dataDir = this.dataDir): Promise<WineProcess> {
    const member = this.spawn(dataDir, this.endpoint);
    const isReady = (): boolean => {
      check(member.child.exitCode === null, `the member has exited:\n${tail(member.output())}`);
      return member.output().includes("serving client traffic");
    };
    await until(isReady, { what: "the start of the member", logs: member.output }, WAIT_MILLIS);
    return member;
  }

  command(name: string, ...args: string[]): Promise<string> {
    return this.#wine.run([`${this.#bin}\\${name}`, ...args], this.#wine.dir);
  }

  etcdctl(...args: string[]): Promise<string> {
    const timeouts = ["--dial-timeout=60s", "--command-timeout=60s"];
    return this.command("etcdctl", `--endpoints=${this.endpoint}`, ...timeouts, ...args);
  }

  logBytes(): number {
    const log = logDirectory(this.dataDir, "");
    const sizeOf = (name: string): number => statSync(join(log, name), { throwIfNoEntry: false })?.size ?? 0;
    return readdirSync(log).reduce((sum, name) => sum + sizeOf(name), 0);
  }
}

/** Wine turns SIGINT into Ctrl-C. */
async function end(member: WineProcess, signal: "SIGINT" | "SIGKILL"): Promise<void> {
  member.child.kill(signal);
  await member.exited;
  const log = member.output();
  if (signal === "SIGINT") match(log, /received signal; shutting down/, "the log");
  check(
    !/"level":"(error|fatal)"|could not|EPERM|EBUSY/.test(log),
    `the member logged an error:\n${tail(log)}`,
  );
}

async function reclaim(member: WindowsMember): Promise<void> {
  const client = new Client(member.endpoint);
  const timeout = { timeoutMillis: WAIT_MILLIS };
  try {
    for (let round = 0; round < ROUNDS; round++) {
      let revision = 0;
      for (let count = 0; count < PUTS_PER_ROUND; count++)
        ({ revision } = await client.put("large", new Uint8Array(MIB).fill(count), timeout));
      await member.etcdctl("compaction", "--physical", String(revision));
    }
    await member.etcdctl("defrag");
    const written = ROUNDS * PUTS_PER_ROUND;
    const size = (): string =>
      `the log has ${Math.round(member.logBytes() / MIB)} MiB after ${written} MiB of puts`;
    const what = "the log to be half as large as the puts";
    await until(() => member.logBytes() < (written * MIB) / 2, { what, logs: size }, WAIT_MILLIS);
    console.log(size());
  } finally {
    await client.close();
  }
}

async function memberUnderWine(wine: Wine): Promise<void> {
  const member = new WindowsMember(wine, await installedDir(), await freePort());
  const values = (): Promise<string> => member.etcdctl("get", "--prefix", "--print-value-only", "key/");
  let running = await member.start();
  equal(await member.etcdctl("put", "key/1", "one"), "OK\n", "the output of put");
  const rival = member.spawn(member.dataDir, `http://127.0.0.1:${await freePort()}`);
  equal(await rival.exited, 1, "the exit code of a second member on the directory");
  match(rival.output(), /is in use by another process/, "the log of that member");

  await end(running, "SIGINT");
  running = await member.start();
  equal(await values(), "one\n", "after a restart");
  await member.etcdctl("put", "key/2", "two");
  await end(running, "SIGKILL");
  running = await member.start();
  equal(await values(), "one\ntwo\n", "after a kill");

  await reclaim(member);
  await end(running, "SIGKILL");
  running = await member.start();
  match(await member.etcdctl("snapshot", "save", "saved.db"), /Snapshot saved/, "snapshot save");
  await end(running, "SIGINT");
  await member.command("etcdutl", "snapshot", "restore", "saved.db", "--data-dir=restored");
  running = await member.start(join(wine.dir, "restored"));
  equal(await values(), "one\ntwo\n", "after a restore of the snapshot");
  await end(running, "SIGINT");
}

async function testUnderWine(wine: Wine): Promise<void> {
  const cwd = await userProject({ "probe.test.mjs": `import { test } from "node:test";\n${probeAsTest()}` });
  match(await wine.run(["--test-reporter=tap", "probe.test.mjs"], cwd), /# pass 1\s+# fail 0/, "the report");
}

async function imitatedMacOs(): Promise<void> {
  const imitation = moduleUrl("../../../src/node/testing/other-systems.ts", import.meta.url);
  for (const hasLocks of [true, false]) {
    const preload = `import { imitate } from "${imitation}";\nimitate("darwin", ${hasLocks});`;
    const cwd = await userProject({ "probe.mjs": probe(), "macos.mjs": preload });
    await mustRun([node, "--import=./macos.mjs", "probe.mjs"], { cwd });
  }
}

async function vitest(): Promise<void> {
  const folder = await tool("package-users", "vitest");
  const files = { "probe.test.ts": `import { test } from "vitest";\n${probeAsTest()}` };
  const cwd = await userProject(files, { vitest: folder });
  const argv = [node, join(folder, "vitest.mjs"), "run", "--testTimeout=60000"];
  match(await mustRun(argv, { cwd, env: { NO_COLOR: "1" } }), /Tests +1 passed/, "Vitest's report");
}

async function jest(): Promise<void> {
  const cwd = await userProject({ "probe.test.js": transformSync(probeAsTest(), { format: "cjs" }).code });
  const flags = ["--runInBand", "--json", "--testTimeout=60000", `--cacheDirectory=${cwd}/cache`];
  const report = await mustRun([node, await tool("package-users", "jest/bin/jest.js"), ...flags], { cwd });
  match(report, /"numPassedTests":1/, "Jest's report");
}

async function runtime(command: string, ...flags: string[]): Promise<void> {
  const cwd = await userProject({ "probe.mjs": probe(), "package.json": '{"dependencies":{"cairnd":"*"}}' });
  const env = { DENO_DIR: join(cwd, "deno"), DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" };
  await mustRun([await tool("runtimes", `.bin/${command}`), ...flags, "probe.mjs"], { cwd, env });
}

const plainCases: readonly Case[] = [
  {
    name: "platforms: under Wine, a member survives a restart and a kill, reclaims space, and serves etcdctl and a snapshot",
    needs: WINE,
    run: () => withWine(memberUnderWine),
  },
  {
    name: "platforms: under Wine, a test with startCairn passes",
    needs: WINE,
    run: () => withWine(testUnderWine),
  },
  { name: "platforms: startCairn locks and keeps its directory on imitated macOS", run: imitatedMacOs },
  { name: "platforms: startCairn locks and keeps its directory in Vitest", run: vitest },
  { name: "platforms: startCairn locks and keeps its directory in Jest", run: jest },
  { name: "platforms: startCairn locks and keeps its directory on Bun", run: () => runtime("bun") },
  {
    name: "platforms: startCairn locks and keeps its directory on Deno",
    run: () => runtime("deno", "run", "--allow-all"),
  },
];

export const suite: Suite = {
  schedule: "weekly/release",
  covers: ["src/client/", "src/testkit/", "src/node/", "scripts/build/"],
};
export const cases: readonly Case[] = plainCases.map((one) => ({
  ...one,
  longOnly: true,
  limitMs: 900_000,
}));
