// Loads the commands with V8's code cache (decision 232). A cache lies beside its bundle, so a user who can replace it
// can also replace the bundle. It must never be used for another source than its own, and a command must work without it.
import * as fs from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import type * as V8 from "node:v8";
import { Script } from "node:vm";
import type * as Zlib from "node:zlib";
import { IS_EXECUTABLE, readOwnFile } from "./own-files.ts";

/** The value of a bundle; scripts/build/bundle-scripts.ts writes this function around it. */
type Wrapper = (
  module: object,
  require: NodeJS.Require,
  lazily_: (name: string) => object,
  url: string,
) => void;

const CHECKSUM_BYTES = 4;
const requireOwn = createRequire(import.meta.url);

/** V8 checks its own version and flags, but not the architecture. */
const cacheOf = (bundle: URL): URL => new URL(`${bundle.href}.${process.version}-${process.arch}.cache`);

/** Returns the exports of a bundle, which is given relative to this module. */
export function loadScript(name: string): unknown {
  const bundle = new URL(name, import.meta.url);
  const source = readOwnFile(bundle);
  // Cached code has no counters for coverage.
  const cachedData = process.env["NODE_V8_COVERAGE"]
    ? undefined
    : (readCache(bundle, source) ?? addCache(bundle));
  const script = new Script(source.toString("latin1"), { filename: bundle.href, cachedData });
  const module = { exports: {} };
  (script.runInThisContext() as Wrapper)(module, requireOwn, lazily, bundle.href);
  return module.exports;
}

/**
 * Lets Node 22 and later cache the ES modules of cairn's tools. Node keeps the cache in memory and writes it when the
 * process exits, so a member does not use it.
 */
export function cacheModules(): void {
  const { enableCompileCache } = requireOwn("node:module") as { enableCompileCache?(path: string): unknown };
  if (enableCompileCache === undefined || IS_EXECUTABLE || process.env["NODE_V8_COVERAGE"]) return;
  try {
    // After `sudo cairn doctor`, the owner of a clone could not delete root's directory, and the next build would fail.
    if (fs.statSync(new URL(".", import.meta.url)).uid !== process.geteuid?.()) return;
    const directory = fileURLToPath(new URL("modules.cache", import.meta.url));
    // Node's own directories follow the umask, which may let other users replace the code.
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    enableCompileCache(directory);
  } catch {
    // The installation is read-only, and the command only starts more slowly.
  }
}

/** Loads a module of Node at its first use. Most commands need neither tls, crypto, http nor child_process. */
function lazily(name: string): object {
  let loaded: Record<string | symbol, unknown> | undefined;
  const get = (_: object, key: string | symbol): unknown => {
    loaded ??= requireOwn(name);
    return loaded![key];
  };
  return new Proxy({}, { get });
}

/** V8 compares only the length of the source, and runs damaged bytecode. So a cache ends with a checksum of both. */
function checksum(source: Buffer, code: Buffer): Buffer {
  const { crc32 } = requireOwn("node:zlib") as typeof Zlib;
  const bytes = Buffer.alloc(CHECKSUM_BYTES);
  bytes.writeUInt32LE(crc32(code, crc32(source)));
  return bytes;
}

function readCache(bundle: URL, source: Buffer): Buffer | undefined {
  try {
    const file = readOwnFile(cacheOf(bundle));
    const code = file.subarray(0, -CHECKSUM_BYTES);
    return checksum(source, code).equals(file.subarray(-CHECKSUM_BYTES)) ? code : undefined;
  } catch {
    return undefined;
  }
}

/** Leaves a cache for the next start, if the installation is writable. */
function addCache(bundle: URL): undefined {
  // A cache that was made with other flags would be rejected at every ordinary start.
  if (IS_EXECUTABLE || process.execArgv.length > 0 || process.env["NODE_OPTIONS"]) return;
  try {
    writeCache(bundle);
  } catch {
    // The command only starts more slowly.
  }
}

/** Compiles every function of the bundle, for this Node and its flags. */
export function writeCache(bundle: URL): void {
  const part = new URL(`${bundle.href}.${process.pid}-${process.hrtime.bigint()}.part`);
  // Opened first, so that a read-only installation does not pay for the compilation.
  const fd = fs.openSync(part, "wx", 0o644);
  try {
    const { setFlagsFromString } = requireOwn("node:v8") as typeof V8;
    const source = fs.readFileSync(bundle);
    setFlagsFromString("--no-lazy");
    const script = new Script(source.toString("latin1"));
    // The cache records the flags that are set when it is written.
    setFlagsFromString("--lazy");
    const code = script.createCachedData();
    fs.writeFileSync(fd, Buffer.concat([code, checksum(source, code)]));
    fs.renameSync(part, cacheOf(bundle));
  } finally {
    fs.closeSync(fd);
    fs.rmSync(part, { force: true });
  }
}
