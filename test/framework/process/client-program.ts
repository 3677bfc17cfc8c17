// Programs of interop/clients, each written with another project's client library. Their libraries come from the
// registry of their language, in pinned versions, and are kept in the cache. A program is built again only when
// its sources have changed.
import { createHash } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { cacheDir, projectRoot } from "../paths.ts";
import { mustRun, runCommand } from "./command.ts";

export interface ClientProgram {
  /** The directory in interop/clients. */
  readonly folder: string;
  /** Commands that must succeed for the program to be built. */
  readonly needs: readonly (readonly string[])[];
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

/** Returns the first required command that fails on this host. */
export async function missingTool({ needs }: Pick<ClientProgram, "needs">): Promise<string | undefined> {
  for (const argv of needs) {
    const works = await runCommand(argv).then(
      ({ code }) => code === 0,
      () => false,
    );
    if (!works) return argv.join(" ");
  }
  return undefined;
}

/** Implements `Case.cannotRun` for a case that needs network namespaces and the given commands. */
export async function needsRootAnd(...tools: string[]): Promise<string | undefined> {
  const needs = [...tools.map((tool) => [tool, "--version"]), ["unshare", "--net", "ip", "link"]];
  const missing = await missingTool({ needs });
  return missing === undefined ? undefined : `needs root, and this command must work: ${missing}`;
}

/** Builds the program if necessary, and returns the directory in which it runs. */
export function buildClient(program: ClientProgram): Promise<string> {
  const built = builds.get(program.folder) ?? buildIfChanged(program);
  builds.set(program.folder, built);
  return built;
}

async function buildIfChanged({ folder, build }: ClientProgram): Promise<string> {
  const sources = join(projectRoot, "interop", "clients", folder);
  const target = join(cacheDir, "clients", folder);
  const stampFile = join(target, "stamp");
  const stamp = stampOf(sources, build);
  if (existsSync(stampFile) && readFileSync(stampFile, "utf8") === stamp) return target;
  cpSync(sources, target, { recursive: true });
  await mustRun(["sh", "-ec", build], { cwd: target, timeoutMs: buildLimitMs });
  writeFileSync(stampFile, stamp);
  return target;
}

function stampOf(sources: string, build: string): string {
  const hash = createHash("sha256").update(build);
  for (const name of readdirSync(sources, { recursive: true, encoding: "utf8" }).sort()) {
    const path = join(sources, name);
    if (statSync(path).isFile()) hash.update(name).update(readFileSync(path));
  }
  return hash.digest("hex");
}
