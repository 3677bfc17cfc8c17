// Imitates macOS and Windows on Linux, and skips tests on systems that lack what they need. An imitation follows the
// system's documentation, so it tests Cairn's side only and never shows that the real system behaves that way.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { basename } from "node:path";
import { test } from "node:test";

export type System = "darwin" | "win32";

const FLOCK = "/usr/bin/flock";
// These repeat the systems' headers, so that a wrong number in Cairn fails a test.
const O_SHLOCK = 0x10;
const O_EXLOCK = 0x20;
const UV_FS_O_EXLOCK = 0x1000_0000;

/** The options of a test that needs Linux. `need` completes the sentence "It needs Linux for". */
export function linuxOnly(need: string): { readonly skip: string | false } {
  return { skip: process.platform !== "linux" && `it needs Linux for ${need}` };
}

/** The options of a test that cannot run on Windows. */
export function posixOnly(need: string): { readonly skip: string | false } {
  return { skip: process.platform === "win32" && `Windows does not have ${need}` };
}

/** Replaces `test` in a file whose tests all have the same need. */
export function testWith({ skip }: { readonly skip: string | false }): typeof test {
  return skip === false ? test : (((name: string) => test(name, { skip })) as typeof test);
}

export const IMITATION = linuxOnly("the imitation of another system");

export function errno(code: string): Error {
  return Object.assign(new Error(`${code}: imitated`), { code });
}

/** The option of flock(1) that acts like this open. On Windows, every handle excludes an exclusive one. */
function flockOption(system: System, path: string, flags: number): string | undefined {
  if (system === "darwin") return flags & O_EXLOCK ? "-xn" : flags & O_SHLOCK ? "-sn" : undefined;
  return flags & UV_FS_O_EXLOCK ? "-xn" : basename(path) === "LOCK" ? "-sn" : undefined;
}

/**
 * Sets `process.platform` and empties PATH, and returns a function that undoes it. With `hasLocks`, `fs.openSync` locks
 * files as that system does. Without it, the flags are ignored, as another JavaScript runtime might ignore them.
 */
export function imitate(system: System, hasLocks = true): () => void {
  const { platform, env } = process;
  const { PATH } = env;
  const { openSync } = fs;
  Object.defineProperty(process, "platform", { value: system });
  env["PATH"] = "/nonexistent";
  fs.openSync = (path, flags, mode) => {
    const fd = openSync(path, flags, mode);
    const option = flockOption(system, String(path), typeof flags === "number" ? flags : 0);
    if (!hasLocks || option === undefined) return fd;
    if (spawnSync(FLOCK, [option, "3"], { stdio: ["ignore", "ignore", "inherit", fd] }).status === 0)
      return fd;
    fs.closeSync(fd);
    throw errno(system === "darwin" ? "EAGAIN" : "EBUSY");
  };
  syncBuiltinESMExports();
  return () => {
    Object.defineProperty(process, "platform", { value: platform });
    env["PATH"] = PATH;
    fs.openSync = openSync;
    syncBuiltinESMExports();
  };
}

/** The options of a test that needs root on Linux. */
export function rootOnly(what: string): ReturnType<typeof linuxOnly> {
  return process.geteuid?.() === 0 ? linuxOnly(what) : { skip: `it needs root for ${what}` };
}
