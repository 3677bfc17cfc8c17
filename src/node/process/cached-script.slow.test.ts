// Goal: a code cache is written once, and is never used for another source; a start loads only what it needs. Method:
// the built loader runs a tiny bundle in child processes, and the built commands list the modules that they have loaded.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { builtFile } from "../testing/project-files.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { START_FLAGS } from "./v8-flags.ts";

test("a cache is kept while its source stays, and replaced after damage or a change of the same length", () => {
  const folder = temporaryDirectory();
  cpSync(builtFile("dist/bin/cached-script.cjs"), join(folder, "loader.cjs"));
  writeFileSync(join(folder, "run.cjs"), 'console.log(require("./loader.cjs").loadScript("a.cjs"));');
  const cache = (): string => join(folder, readdirSync(folder).find((name) => name.endsWith(".cache"))!);
  const run = (word: string): number => {
    writeFileSync(join(folder, "a.cjs"), `(function (module) { module.exports = "${word}"; })`);
    const output = execFileSync(process.execPath, ["run.cjs"], {
      cwd: folder,
      env: { NODE_V8_COVERAGE: "" },
    });
    assert.equal(output.toString(), `${word}\n`);
    return statSync(cache()).ino;
  };
  const first = run("one");
  assert.equal(run("one"), first);
  const second = run("two");
  assert.notEqual(second, first);
  const bytes = readFileSync(cache());
  bytes.write("bad", bytes.indexOf("two"));
  writeFileSync(cache(), bytes);
  assert.notEqual(run("two"), second);
});

test("the server and the tools start without loading Node's fetch", () => {
  const probe = join(temporaryDirectory(), "probe.cjs");
  writeFileSync(probe, 'process.on("exit", () => console.log(process.moduleLoadList.join("\\n")));');
  for (const args of [["--version"], ["member", "--help"]]) {
    const loaded = execFileSync(process.execPath, [
      "--require",
      probe,
      builtFile("bin/cairn"),
      ...args,
    ]).toString();
    assert.match(loaded, /^NativeModule net$/m);
    assert.doesNotMatch(loaded, /undici/);
  }
});

/** Reports on the code caches and the heap when the member first listens. */
const MEMBER_PROBE = `const vm = require("node:vm");
  let isRejected;
  vm.Script = class extends vm.Script {
    constructor(source, options) {
      super(source, options);
      if (options?.filename?.endsWith("/etcd.cjs")) isRejected = this.cachedDataRejected;
    }
  };
  const { getCacheUsage } = require("internal/test/binding").internalBinding("builtins");
  process.on("newListener", (event) => {
    // The start-up step also listens for a moment, before the bundle is loaded.
    if (event !== "SIGTERM" || isRejected === undefined) return;
    const compiled = [...getCacheUsage().compiledWithoutCache];
    const heapLimit = require("node:v8").getHeapStatistics().heap_size_limit;
    require("node:fs").writeSync(1, JSON.stringify({ isRejected, compiled, heapLimit }));
    process.exit();
  });`;

test("a member starts from its code cache and from those of Node's modules, with a small young generation", () => {
  const cwd = temporaryDirectory();
  writeFileSync(join(cwd, "probe.cjs"), MEMBER_PROBE);
  const run = (...args: string[]): string => {
    const options = {
      cwd,
      env: { PATH: process.env["PATH"], NODE_V8_COVERAGE: "" },
      encoding: "utf8",
    } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, [...START_FLAGS, ...args], options);
    assert.equal(status, 0, stderr);
    return stdout;
  };
  // Writes the cache, if the build ran on another Node.
  run(builtFile("bin/etcd"), "--version");
  const urls = ["listen-client", "advertise-client", "listen-peer"].map(
    (name) => `--${name}-urls=http://127.0.0.1:0`,
  );
  const { isRejected, compiled, heapLimit } = JSON.parse(
    run("--expose-internals", "--require", "./probe.cjs", builtFile("bin/etcd"), ...urls),
  );
  assert.equal(isRejected, false);
  for (const name of ["net", "tls", "http", "crypto", "dns", "cluster", "child_process", "fs/promises"])
    assert.ok(!compiled.includes(name), `${name} was compiled without its cache`);
  assert.equal(heapLimit, Number(run("-p", "v8.getHeapStatistics().heap_size_limit")));
});

test("a stack trace from a cache names the bundle", () => {
  const folder = temporaryDirectory();
  cpSync(builtFile("dist/bin/cached-script.cjs"), join(folder, "loader.cjs"));
  writeFileSync(join(folder, "run.cjs"), 'console.log(require("./loader.cjs").loadScript("a.cjs"));');
  writeFileSync(join(folder, "a.cjs"), "(function (module) { module.exports = new Error().stack; })");
  const run = () =>
    execFileSync(process.execPath, ["run.cjs"], { cwd: folder, env: { NODE_V8_COVERAGE: "" } });
  run();
  assert.match(run().toString(), /^Error\n +at .*a\.cjs:1:/);
});
