// Goal: a code cache is written once, and is never used for another source; a start loads only what it needs. Method:
// the built loader runs a tiny bundle in child processes, and the built commands list the modules that they have loaded.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { builtFile } from "../testing/project-files.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";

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
