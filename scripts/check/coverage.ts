// `npm run coverage`: runs the tests like `npm test -- --all`, then prints the executed lines of src by directory. V8
// records every process, and source maps lead from tsc's files and from the bundles back to src. A line counts as
// covered only if V8 recorded its execution.
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { eachMapping, TraceMap } from "@jridgewell/trace-mapping";
import { readCommandLine } from "../../test/framework/command-line.ts";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const DIST_URL = new URL("../..", import.meta.url).href;
/** Tests, generated code, and the page, which runs in a browser. */
const EXCLUDED = /\.test\.js$|\/(testing|generated|page)\//;
/** Imports, comments and lone brackets: a bundle has no position for them. */
const NO_STATEMENT = /^\s*(import |export .* from |\/\/|\/?\*|[\])}(;,{ ]*$|else \{$)/;

/** For each built file that was loaded, one byte per character: 1 if any process executed it. */
function readRecords(directory: string): Map<string, Uint8Array> {
  const scripts = new Map<string, Uint8Array>();
  for (const name of readdirSync(directory)) {
    for (const { url, functions } of readRecord(join(directory, name))) {
      if (!url.startsWith(DIST_URL)) continue;
      const path = fileURLToPath(url);
      if (!existsSync(`${path}.map`)) continue;
      const executed = scripts.get(path) ?? new Uint8Array(readFileSync(path, "utf8").length);
      const here = new Uint8Array(executed.length);
      // V8 lists a range before those nested in it, so the innermost one decides.
      for (const { startOffset, endOffset, count } of functions.flatMap(({ ranges }) => ranges))
        here.fill(Math.sign(count), startOffset, endOffset);
      for (let at = 0; at < here.length; at++) executed[at]! |= here[at]!;
      scripts.set(path, executed);
    }
  }
  return scripts;
}

function readRecord(path: string): Profiler.ScriptCoverage[] {
  try {
    return (JSON.parse(readFileSync(path, "utf8")) as Profiler.TakePreciseCoverageReturnType).result;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    console.log("not counted: a process that was killed while it wrote its record");
    return [];
  }
}

/** Maps each source line ("path:line") of a built file to the offset of that line's first code in the built file. */
function sourceLines(path: string): Map<string, number> {
  const lines = readFileSync(path, "utf8").split("\n");
  const starts = [0];
  for (const line of lines) starts.push(starts.at(-1)! + line.length + 1);
  const offsets = new Map<string, number>();
  const map = new TraceMap(readFileSync(`${path}.map`, "utf8"), relative(ROOT, path));
  eachMapping(map, ({ source, originalLine, generatedLine, generatedColumn }) => {
    const key = `${source}:${originalLine}`;
    if (offsets.has(key) || NO_STATEMENT.test(lines[generatedLine - 1]!)) return;
    offsets.set(key, starts[generatedLine - 1]! + generatedColumn);
  });
  return offsets;
}

function report(scripts: ReadonlyMap<string, Uint8Array>, byFile: boolean): void {
  const covered = new Set<string>();
  for (const [path, executed] of scripts)
    for (const [line, offset] of sourceLines(path)) if (executed[offset] === 1) covered.add(line);
  const rows = new Map<string, { hit: number; all: number }>();
  for (const name of readdirSync(`${ROOT}dist/src`, { recursive: true, encoding: "utf8" })) {
    const path = `${ROOT}dist/src/${name}`;
    if (EXCLUDED.test(name) || !name.endsWith(".js") || !existsSync(`${path}.map`)) continue;
    const file = `src/${name.replace(/js$/, "ts")}`;
    const lines = [...sourceLines(path).keys()];
    for (const key of [byFile ? file : dirname(file).split("/", 3).join("/"), "total"]) {
      const { hit, all } = rows.get(key) ?? { hit: 0, all: 0 };
      rows.set(key, { hit: hit + lines.filter((line) => covered.has(line)).length, all: all + lines.length });
    }
  }
  for (const [name, { hit, all }] of [...rows].sort(([a], [b]) => a.localeCompare(b)))
    if (all > 0)
      console.log(`${((100 * hit) / all).toFixed(1).padStart(5)} % ${`${hit}/${all}`.padStart(12)}  ${name}`);
}

const USAGE = `npm run coverage -- [WORD...] [--files]   runs the tests, and prints the executed lines of src

  WORD      selects test files, as in npm test
  --files   prints a row for each file`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: { files: { type: "boolean" } },
});
const records = mkdtempSync(join(tmpdir(), "cairn-coverage-"));
try {
  const { status } = spawnSync(
    process.execPath,
    [`${ROOT}dist/scripts/check/test.js`, "--all", ...positionals],
    {
      stdio: "inherit",
      env: { ...process.env, NODE_V8_COVERAGE: records },
    },
  );
  report(readRecords(records), values.files === true);
  process.exitCode = status ?? 1;
} finally {
  rmSync(records, { recursive: true, force: true });
}
