// The npm packages as a user gets them: packed, and installed into an empty directory. That directory is outside the
// checkout, so that nothing resolves to the project's own node_modules by accident.
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { CAIRN_VERSION } from "../../../src/base/version.ts";
import { projectRoot } from "../paths.ts";
import { buildClient } from "./client-program.ts";
import { mustRun } from "./command.ts";
import { buildRelease } from "./release.ts";

/** The compiler of the project itself. */
export const currentTsc = [process.execPath, join(projectRoot, "node_modules/typescript/bin/tsc")];

type ToolFolder = "package-users" | "runtimes" | "typedoc" | "vitepress" | "windows";
const toolsInstalled = new Map<ToolFolder, Promise<string>>();
let packageInstalled: Promise<string> | undefined;

/** The path of a file in the node_modules of a directory of `parent`, which is installed if necessary. */
export async function tool(folder: ToolFolder, file: string, parent = "interop/clients"): Promise<string> {
  // The npm package of a JavaScript runtime needs its install script, which selects the platform's binary.
  const install = `npm ci --no-audit --no-fund --ignore-scripts=${folder !== "runtimes"}`;
  // Without --force, npm refuses a package for another system.
  const build = folder === "windows" ? `${install} --force` : install;
  if (!toolsInstalled.has(folder))
    toolsInstalled.set(folder, buildClient({ folder, parent, build, run: [] }));
  return join(await toolsInstalled.get(folder)!, "node_modules", file);
}

async function install(): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), "cairn-package-"));
  process.once("exit", () => rmSync(dir, { recursive: true, force: true }));
  await buildRelease(join(dir, "release"), "npm");
  const user = join(dir, "user");
  mkdirSync(user);
  const flags = ["--prefix", user, "--prefer-offline", "--no-audit", "--no-fund"];
  const archives = ["cairnd", "cairnd-client"].map((name) => `../release/${name}-${CAIRN_VERSION}.tgz`);
  await mustRun(["npm", "install", ...flags, ...archives], { cwd: user, timeoutMs: 280_000 });
  return user;
}

/** The directory in which both packages are installed, once per run. */
export function installedDir(): Promise<string> {
  packageInstalled ??= install();
  return packageInstalled;
}

/**
 * Creates a project with these files that can import the package. `links` maps further package names to directories.
 */
export async function userProject(
  files: Readonly<Record<string, string>>,
  links: Readonly<Record<string, string>> = {},
): Promise<string> {
  const dir = mkdtempSync(join(await installedDir(), "project-"));
  for (const [name, text] of Object.entries({ "package.json": "{}", ...files }))
    writeFileSync(join(dir, name), text);
  for (const [name, target] of Object.entries(links)) {
    const path = join(dir, "node_modules", name);
    mkdirSync(dirname(path), { recursive: true });
    symlinkSync(target, path);
  }
  return dir;
}

/** The text of a strict tsconfig.json that also checks the package's declarations. */
export function strictConfig(options: Readonly<Record<string, unknown>>): string {
  const strict = { strict: true, skipLibCheck: false, skipDefaultLibCheck: true };
  return JSON.stringify({
    compilerOptions: { ...strict, target: "es2022", module: "nodenext", types: [], ...options },
  });
}

/** For `links` of `userProject`. */
export const nodeTypes = { "@types/node": join(projectRoot, "node_modules/@types/node") };
