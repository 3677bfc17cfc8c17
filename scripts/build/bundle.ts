// Bundles each command into one file in dist/bin, which halves its start time compared with the five hundred files that
// tsc writes. `npm run build` runs it; tests of commands use the bundle.
import { copyFileSync, existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "esbuild";
import { writeBuildId } from "./build-id.ts";
import { bundleLibrary } from "./bundle-library.ts";
import { bundlePage } from "./bundle-page.ts";
import { bundleScripts, SERVER_PARTS, writeBundles, writeCaches } from "./bundle-scripts.ts";
import { LICENSES_FILE, licensesOf, mergeLicenses } from "./licenses.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const OUT = `${ROOT}dist/bin`;

// Deletes the output of deleted sources, which tsc keeps. Otherwise deleted tests would still be found and run.
for (const folder of ["src", "test", "interop", "scripts", "bench"])
  for (const name of readdirSync(`${ROOT}dist/${folder}`, { recursive: true, encoding: "utf8" })) {
    const source = name.replace(/(\.d)?\.[jt]s(\.map)?$/, ".ts");
    if (source !== name && !existsSync(`${ROOT}${folder}/${source}`)) rmSync(`${ROOT}dist/${folder}/${name}`);
  }

/**
 * Importing node:http into an ES module evaluates its getters. One of them loads Node's WebSocket client, and with it
 * fetch, http2 and zlib, which no command needs at its start. require() evaluates none.
 */
const httpWithoutGetters: Plugin = {
  name: "http-without-getters",
  setup({ onResolve, onLoad }) {
    const names = Object.keys(http).filter((name) => "value" in Object.getOwnPropertyDescriptor(http, name)!);
    onResolve({ filter: /^node:http$/ }, () => ({ path: "http", namespace: "required" }));
    onLoad({ filter: /^http$/, namespace: "required" }, () => ({
      contents: `import { createRequire } from "node:module";
        export const { ${names} } = createRequire(import.meta.url)("node:http");`,
    }));
  },
};

/** dns-packet is CommonJS, and its require() of "buffer" would fail inside an ES module. */
const bufferWithoutRequire: Plugin = {
  name: "buffer-without-require",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^buffer$/ }, ({ kind }) =>
      kind === "require-call" ? { path: "buffer", namespace: "global" } : undefined,
    );
    onLoad({ filter: /^buffer$/, namespace: "global" }, () => ({ contents: "exports.Buffer = Buffer;" }));
  },
};

writeBuildId(ROOT);
const pageLicenses = await bundlePage(ROOT);

const { metafile, outputFiles } = await build({
  absWorkingDir: ROOT,
  entryPoints: {
    ...SERVER_PARTS,
    audit: "dist/src/tools/audit/main.js",
    backup: "dist/src/tools/backup/main.js",
    restore: "dist/src/tools/restore/main.js",
    "restore-keys": "dist/src/tools/restore-keys/main.js",
    member: "dist/src/tools/member/main.js",
    cluster: "dist/src/tools/cluster/main.js",
    inspect: "dist/src/tools/inspect/main.js",
    export: "dist/src/tools/export/main.js",
    entry: "dist/src/tools/inspect/entry.js",
    cert: "dist/src/tools/cert/main.js",
    journal: "dist/src/tools/journal/main.js",
    dashboard: "dist/src/tools/dashboard/main.js",
    version: "dist/src/tools/version/main.js",
    doctor: "dist/src/tools/doctor/main.js",
    completion: "dist/src/completion.js",
    lab: "dist/src/tools/lab/main.js",
    // Loaded into the members of a lab, see tools/lab/engine/disk-faults.ts.
    "slow-disk": "dist/src/tools/lab/engine/slow-disk.js",
  },
  outdir: OUT,
  bundle: true,
  splitting: true,
  format: "esm",
  platform: "node",
  target: "node26",
  // These packages are CommonJS, and their require() of Node's modules would fail inside an ES module.
  external: ["pg", "ws", "yaml"],
  plugins: [httpWithoutGetters, bufferWithoutRequire],
  // Inlines constants but keeps names, so that stack traces stay readable.
  minifySyntax: true,
  sourcemap: "linked",
  logLevel: "warning",
  metafile: true,
  write: false,
});
writeBundles(outputFiles);
const scripts = await bundleScripts(ROOT);
// Old files are removed only after the build: a running program may still load them, and unchanged chunks
// keep their names.
const made = new Set([...Object.keys(metafile.outputs), ...scripts.outputs].map((path) => basename(path)));
for (const name of readdirSync(OUT))
  if (!made.has(name)) rmSync(`${OUT}/${name}`, { force: true, recursive: true });
writeCaches(OUT, process.execPath);
// `cairn cluster` installs these, also from the single executable.
for (const name of ["install.sh", "etcd.service", "cairn-backup.service"])
  copyFileSync(`${ROOT}deploy/${name}`, `${OUT}/${name}`);

const libraryLicenses = await bundleLibrary(ROOT);
const programLicenses = licensesOf(ROOT, [...Object.keys(metafile.inputs), ...scripts.inputs]);
writeFileSync(`${ROOT}${LICENSES_FILE}`, mergeLicenses([pageLicenses, programLicenses, libraryLicenses]));
