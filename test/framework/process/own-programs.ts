// Locates Cairn's binaries: the scripts of bin/, or the single executable. If CAIRN_PROGRAMS is set, as by
// `--executable`, they come from that directory.
import { join } from "node:path";
import { projectRoot } from "../paths.ts";
import { mustRun } from "./command.ts";
import { ARCHITECTURE } from "./release.ts";

export const PROGRAMS_VARIABLE = "CAIRN_PROGRAMS";

export function ownProgram(name: "etcd" | "etcdctl" | "etcdutl" | "cairn"): string {
  return join(process.env[PROGRAMS_VARIABLE] ?? join(projectRoot, "bin"), name);
}

const built = new Map<string, Promise<string>>();

/** Builds the executable once per run, and returns the directory that contains it under its four names. */
export function executableDir(arch: string = ARCHITECTURE): Promise<string> {
  const argv = [process.execPath, join(projectRoot, "dist/scripts/executable/executable.js"), arch];
  const folder = join(projectRoot, `dist/executable/linux-${arch}/bin`);
  if (folder === process.env[PROGRAMS_VARIABLE]) return Promise.resolve(folder);
  if (!built.has(arch)) built.set(arch, mustRun(argv, { timeoutMs: 600_000 }));
  return built.get(arch)!.then(() => folder);
}
