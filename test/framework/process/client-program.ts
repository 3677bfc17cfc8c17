// Programs of interop/clients, each written with another project's client library. Their libraries come from the
// registry of their language, in pinned versions, and are kept in the cache. A program is built again only when
// its sources have changed.
import { createHash } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { cacheDir, projectRoot } from "../paths.ts";
import { mustRun } from "./command.ts";

export interface ClientProgram {
  /** The directory in `parent`. */
  readonly folder: string;
  /** Relative to the root of the repository; interop/clients by default. */
  readonly parent?: string;
  /** Shell commands that build the program in a copy of its directory. */
  readonly build: string;
  /**
   * The command that runs the built program. A server URL is appended and, with TLS, the CA, certificate and key files.
   */
  readonly run: readonly string[];
  readonly tls?: boolean;
}

const buildLimitMs = 900_000;
/** Cases that run at the same time share one build of a folder. */
const builds = new Map<string, Promise<string>>();

/** Builds the program if necessary, and returns the directory in which it runs. */
export function buildClient(program: ClientProgram): Promise<string> {
  const built = builds.get(program.folder) ?? buildIfChanged(program);
  builds.set(program.folder, built);
  return built;
}

async function buildIfChanged({ folder, parent = "interop/clients", build }: ClientProgram): Promise<string> {
  const sources = join(projectRoot, parent, folder);
  const target = join(cacheDir, "clients", folder);
  const stampFile = join(target, "stamp");
  const stamp = stampOf(sources, build);
  if (existsSync(stampFile) && readFileSync(stampFile, "utf8") === stamp) return target;
  cpSync(sources, target, { recursive: true });
  await mustRun(["sh", "-ec", build], { cwd: target, timeoutMs: buildLimitMs });
  writeFileSync(stampFile, stamp);
  return target;
}

/** A hash of `build`, and of the files below `sources`. */
export function stampOf(sources: string, build: string): string {
  const hash = createHash("sha256").update(build);
  for (const name of readdirSync(sources, { recursive: true, encoding: "utf8" }).sort()) {
    const path = join(sources, name);
    if (statSync(path).isFile()) hash.update(name).update(readFileSync(path));
  }
  return hash.digest("hex");
}
