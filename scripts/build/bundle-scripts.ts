// Bundles etcdctl and etcdutl, which scripts call in loops, into one script each, and the loader that runs them with
// V8's code cache (decision 232).
import { execFileSync } from "node:child_process";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type BuildOptions, build } from "esbuild";

export const SCRIPTS = ["etcdctl", "etcdutl"] as const;
export const LOADER = "cached-script.cjs";

/** Writes into dist/bin. Returns the paths of the files that it has read and written. */
export async function bundleScripts(root: string): Promise<{ inputs: string[]; outputs: string[] }> {
  const options = {
    absWorkingDir: root,
    outdir: "dist/bin",
    outExtension: { ".js": ".cjs" },
    bundle: true,
    format: "cjs",
    platform: "node",
    target: "node20",
    external: ["pg", "ws", "yaml"],
    // A script from the code cache cannot call import().
    supported: { "dynamic-import": false },
    define: { "import.meta.url": "__url" },
    minifySyntax: true,
    sourcemap: "linked",
    logLevel: "warning",
    metafile: true,
    write: false,
  } satisfies BuildOptions;
  const loader = await build({
    ...options,
    entryPoints: ["dist/src/node/process/cached-script.js"],
    banner: { js: '"use strict"; const __url = require("node:url").pathToFileURL(__filename).href;' },
  });
  const scripts = await build({
    ...options,
    entryPoints: SCRIPTS.map((name) => ({ in: `dist/src/tools/${name}/main.js`, out: name })),
    banner: { js: '(function (module, require, lazily_, __url) { "use strict";' },
    footer: { js: "})" },
  });
  const files = [
    ...loader.outputFiles,
    ...scripts.outputFiles.map(({ path, text }) => ({
      path,
      // Defers the named imports of Node's modules; `lazily_` is as long as `require`, so the source map stays true.
      text: path.endsWith(".map") ? text : text.replaceAll('= require("node:', '= lazily_("node:'),
    })),
  ];
  writeBundles(files);
  return { inputs: Object.keys(scripts.metafile.inputs), outputs: files.map(({ path }) => path) };
}

/**
 * Writes esbuild's output as ASCII, which is what the loader of the scripts reads. esbuild leaves other characters in
 * comments and regular expressions, and a single one makes V8 keep the whole source with two bytes per character.
 */
export function writeBundles(files: readonly { readonly path: string; readonly text: string }[]): void {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  for (const { path, text } of files) {
    mkdirSync(dirname(path), { recursive: true });
    // A command that starts meanwhile must not read half a file.
    writeFileSync(`${path}.part`, text.replace(/[\u0080-\uffff]/g, escaped));
    renameSync(`${path}.part`, path);
  }
}

/** Writes the caches of the scripts in `folder`, for the Node and the flags of this command line. */
export function writeCaches(folder: string, node: string, flags: readonly string[] = []): void {
  const code = `const [, loader, ...scripts] = process.argv;
    for (const script of scripts) require(loader).writeCache(require("node:url").pathToFileURL(script));`;
  const paths = [LOADER, ...SCRIPTS.map((name) => `${name}.cjs`)].map((name) => join(folder, name));
  execFileSync(node, [...flags, "-e", code, ...paths], { env: {} });
}
