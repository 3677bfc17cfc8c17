// The files of `npm run release`, for cases that test what users get. They are never written into the checkout's
// own release/.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { CAIRN_VERSION } from "../../../src/base/version.ts";
import { programsOf } from "../commit-build.ts";
import { makeRunDir, projectRoot } from "../paths.ts";
import { mustRun } from "./command.ts";

/** This host's architecture, as written in the release's file names. */
export const ARCHITECTURE: string = process.arch.replace("x64", "amd64");

/** `.ci/run` names a directory in which an earlier stage may have left the release. */
const shared = process.env["CAIRN_RELEASE_DIR"];
let built = shared && existsSync(join(shared, "SHA256SUMS")) ? Promise.resolve(shared) : undefined;
let builtForLinux: Promise<string> | undefined;

/** `args` are passed to `npm run release`. Returns `out`. */
export function buildRelease(out: string, ...args: string[]): Promise<string> {
  return buildReleaseOf(projectRoot, out, args);
}

async function buildReleaseOf(checkout: string, out: string, args: readonly string[]): Promise<string> {
  const script = join(checkout, "dist/scripts/release/release.js");
  // A test must not depend on Node's download site.
  const env = { NODEJS_ORG_MIRROR: "http://127.0.0.1:1" };
  await mustRun([process.execPath, script, "--out", out, ...args], { env, timeoutMs: 900_000 });
  return out;
}

/** The whole release for this host's architecture, built once per run. */
export function releaseDir(): Promise<string> {
  built ??= buildRelease(shared ?? makeRunDir("release"), "--arch", ARCHITECTURE);
  return built;
}

/** A directory with at least the executable and the image for this host's architecture, built once per run. */
export function linuxReleaseDir(): Promise<string> {
  builtForLinux ??=
    built ?? buildRelease(makeRunDir("release"), "executable", "image", "--arch", ARCHITECTURE);
  return builtForLinux;
}

export async function imageArchive(): Promise<string> {
  return join(await releaseDir(), `cairn-${CAIRN_VERSION}-image-linux-${ARCHITECTURE}.tar`);
}

/** Builds the image of a commit from the git history. */
export async function earlierImageArchive(commit: string): Promise<string> {
  const out = await buildReleaseOf(dirname(await programsOf(commit)), makeRunDir("release"), [
    "image",
    "--arch",
    ARCHITECTURE,
  ]);
  return join(out, readdirSync(out).find((name) => name.endsWith(`-image-linux-${ARCHITECTURE}.tar`))!);
}

/** Returns the links and images in the documents below `folder` whose target is missing. */
export function deadLinks(folder: string): string[] {
  const pages = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) =>
    name.endsWith(".md"),
  );
  return pages.flatMap((page) =>
    [...readFileSync(join(folder, page), "utf8").matchAll(/\]\(([\w./-]+)(?:#[\w-]*)?\)/g)]
      .filter(([, path]) => !existsSync(join(folder, dirname(page), path!)))
      .map(([, path]) => `${page}: ${path}`),
  );
}
