// Shared by `npm test` and `npm run fuzz`. Both run the compiled tests, but take and print source paths. Only
// failures are mapped to their source, because --enable-source-maps would slow down hundreds of processes.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { isAbsolute, join, relative, resolve, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { format } from "node:util";
import { LEAST_UPPER_BOUND, originalPositionFor, TraceMap } from "@jridgewell/trace-mapping";
import { packageRoot } from "../../src/node/process/package-root.ts";
import { withImports } from "../../test/framework/imports.ts";

const ROOT = packageRoot();
const DIST = join(ROOT, "dist");

export type Failure = {
  readonly name: string;
  readonly file?: string | undefined;
  readonly line?: number | undefined;
  readonly column?: number | undefined;
  readonly details: { readonly error: Error };
};

/** The source of a compiled file, relative to the root of the repository. */
export function sourceOf(file: string): string {
  return relative(ROOT, file.startsWith("file:") ? fileURLToPath(file) : file)
    .replaceAll(sep, "/")
    .replace(/^dist\//, "")
    .replace(/\.js$/, ".ts");
}

/**
 * Returns the compiled tests whose source path contains one of `words`, or all tests if `words` is empty. Exits if a
 * word matches no test.
 */
export function selectTests(words: readonly string[], isEligible = (_file: string) => true): string[] {
  // The sources decide, because dist may lack a test that is not compiled yet, or still have one that was deleted.
  const files = ["src", "test"]
    .flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).map((name) =>
        join(folder, name),
      ),
    )
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => join(DIST, name.replace(/ts$/, "js")))
    .filter(isEligible)
    .sort();
  const selected = words.flatMap((word) => {
    const found = files.filter((file) =>
      [file, file.replace(".slow.", ".")].some((name) => sourceOf(name).includes(patternOf(word))),
    );
    if (found.length > 0) return found;
    console.error(`"${word}" matches none of the ${files.length} test files that this command runs.`);
    console.error(`Give a path such as ${sourceOf(files[0]!)}, or a part of one. See CONTRIBUTING.md.`);
    return process.exit(2);
  });
  return words.length === 0 ? files : [...new Set(selected)];
}

/**
 * A path may be absolute or relative to the directory in which npm was started. The path of a module selects that
 * module's test file.
 */
function patternOf(word: string): string {
  const path = resolve(process.env["INIT_CWD"] ?? ".", word);
  const isPath = (isAbsolute(word) || /^\.|\.[jt]s$/.test(word)) && existsSync(path);
  return (isPath ? sourceOf(path) : word).replace(/(\.test)?\.ts$/, ".test.ts");
}

/** The tests of these folders are in tsconfig.server.json. */
const OF_SERVER = /^src\/(base|wire|ports|core|storage|member|service|sim)\//;

/** The smallest build with which these compiled tests can run, beyond that of tsconfig.server.json. */
export function buildFor(files: readonly string[]): string | undefined {
  const sources = files.map(sourceOf);
  if (sources.every((path) => OF_SERVER.test(path))) return undefined;
  // A slow test may start a program of bin/ through the code that it tests.
  const needsAll = sources.some((path) => !path.startsWith("src/") || path.endsWith(".slow.test.ts"));
  if (needsAll) return "npm run --silent build";
  const texts = withImports(sources, (path) => !path.endsWith("/project-files.ts")).values();
  return [...texts].some((text) => /\b(builtFile|requireBuild)\(/.test(text))
    ? "npm run --silent build"
    : "tsc -b tsconfig.tools.json";
}

/** The test's name and position, and the stack of its error and of each cause. */
export function failureText({ name, file = "?", line = 1, column = 1, details }: Failure): string {
  // A file that fails outside its tests is reported as a test with the file's name.
  const position = sourcePosition(file, line, column) ?? sourceOf(file);
  const lines = [name === file ? `FAILED: ${sourceOf(file)}` : `FAILED: ${name}\n  in ${position}`];
  let error: unknown = details.error.cause ?? details.error.message;
  for (; error instanceof Error && error.cause !== undefined; error = error.cause)
    lines.push(`${error.stack}\ncaused by:`);
  lines.push(error instanceof Error ? `${error.stack}` : format("%s", error));
  // A StartError has its reason there.
  if (error instanceof Error && "fields" in error) lines.push(JSON.stringify(error.fields));
  return withSourcePositions(lines.join("\n"));
}

/** Replaces each `FILE:LINE:COLUMN` of a compiled or bundled file by the position in its source. */
export function withSourcePositions(text: string): string {
  return text.replace(/[^\s()]+/g, (word) => {
    const [, file, line, column = "1"] = /^((?:file:)?\/[^:]+\.js):(\d+)(?::(\d+))?$/.exec(word) ?? [];
    return file === undefined ? word : (sourcePosition(file, Number(line), Number(column)) ?? word);
  });
}

function sourcePosition(file: string, line: number, column: number): string | undefined {
  const url = new URL(`${file.startsWith("file:") ? file : pathToFileURL(file)}.map`);
  if (!url.href.startsWith(pathToFileURL(DIST).href) || !existsSync(url)) return undefined;
  const map = new TraceMap(readFileSync(url, "utf8"), url.href);
  const position = { line, column: column - 1 };
  // An indented line has no mapping for its first column.
  let found = originalPositionFor(map, position);
  if (found.source === null) found = originalPositionFor(map, { ...position, bias: LEAST_UPPER_BOUND });
  return found.source === null ? undefined : `${sourceOf(found.source)}:${found.line}:${found.column + 1}`;
}
