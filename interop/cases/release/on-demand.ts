// Finds the dynamic imports in built code, and uses V8's coverage to check that each has run. It must never use a fixed
// list of imports, because a new import could be missing from it.
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { check } from "../../../test/framework/case.ts";

type Range = { readonly startOffset: number; readonly endOffset: number; readonly count: number };
type Script = { readonly url: string; readonly functions: readonly { readonly ranges: readonly Range[] }[] };

/**
 * Matches `import(x)`, its CommonJS form, and calls of `createRequire`. Node's built-in modules are always available.
 */
const IMPORT =
  /(?:\bimport|=> __toESM\(require|createRequire\d*\)?(?:\([\w.]+\))?)\((?!"node:|[\w.]+\)\("node:)([^()]*)/g;

/** The scripts that were loaded by processes with NODE_V8_COVERAGE set to this directory. */
export function loadedScripts(coverage: string): Script[] {
  return readdirSync(coverage).flatMap(
    (name) => JSON.parse(readFileSync(join(coverage, name), "utf8")).result,
  );
}

function hasRun({ functions }: Script, offset: number): boolean {
  const around = functions
    .flatMap(({ ranges }) => ranges)
    .filter(({ startOffset, endOffset }) => startOffset <= offset && offset < endOffset);
  // V8 lists nested ranges after their parents, so the last match is the innermost range.
  return (around.at(-1)?.count ?? 0) > 0;
}

/**
 * Throws unless each dynamic import in `folder` has run. For one of our own chunks, any import of that chunk counts.
 * For a source that is in several bundles, any of them counts.
 */
export function checkImportsRan(folder: string, scripts: readonly Script[]): void {
  const imports = new Map<string, boolean>();
  for (const file of readdirSync(folder).filter((name) => /\.c?js$/.test(name))) {
    const text = readFileSync(join(folder, file), "utf8");
    const runs = scripts.filter(({ url }) => url.endsWith(`/${basename(folder)}/${file}`));
    for (const { 1: target = "", index } of text.matchAll(IMPORT)) {
      const lines = text.slice(0, index).split("\n");
      if (/^\s*(\*|\/[/*])/.test(lines.at(-1)!)) continue;
      // The bundler writes the path of each source above its code.
      const source = lines.findLast((line) => /^\/\/ (dist|node_modules)\//.test(line))?.slice("// ".length);
      const name = target.startsWith('"./') ? target : `${target} in ${source ?? `${file}:${lines.length}`}`;
      imports.set(name, imports.get(name) === true || runs.some((script) => hasRun(script, index)));
    }
  }
  check(imports.size > 0, `no dynamic import was found in ${folder}`);
  const missing = [...imports].filter(([, ran]) => !ran).map(([name]) => name);
  check(
    missing.length === 0,
    `these imports in ${folder} never ran; add a use of each to interop/cases/release/program-tour.ts:\n${missing.join("\n")}`,
  );
  console.log(`        ${imports.size} dynamic imports ran`);
}
