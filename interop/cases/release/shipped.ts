// Each distribution format resolves imports differently, so the steps of program-tour.ts run on each format. They must
// execute every dynamic import.
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, equal, type Suite } from "../../../test/framework/case.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { executableDir } from "../../../test/framework/process/own-programs.ts";
import { installedDir, userProject } from "../../../test/framework/process/packed.ts";
import { checkImportsRan, loadedScripts } from "./on-demand.ts";
import { copyAlone, type Programs, tourOfPrograms, tourOfServer } from "./program-tour.ts";

const OPTIONAL = Object.keys(
  JSON.parse(readFileSync(join(projectRoot, "package.json"), "utf8")).peerDependencies,
);
const EMBEDDING = `require("cairnd").embed(process.argv.slice(2)).then((server) =>
  process.once("SIGTERM", () => server.close().then(() => process.exit())));`;
const limitMs = 900_000;

function programsIn(folder: string): Programs {
  return (name, ...args) => [join(folder, name), ...args];
}

/** Returns the URLs of all loaded scripts. */
async function covered(built: string, program: Programs, tour: typeof tourOfPrograms): Promise<string[]> {
  const coverage = makeRunDir("coverage");
  try {
    await tour((...args) => ["env", `NODE_V8_COVERAGE=${coverage}`, ...program(...args)]);
    const scripts = loadedScripts(coverage);
    checkImportsRan(join(projectRoot, built), scripts);
    return scripts.map(({ url }) => url);
  } finally {
    removeRunDir(coverage);
  }
}

async function loadsEverything(program: Programs): Promise<void> {
  const urls = await covered("dist/bin", program, tourOfPrograms);
  // One import with a computed name loads several packages.
  const isLoaded = (name: string): boolean =>
    urls.some((url) => url.includes(`/${name}/`) || url.endsWith(`/${name}.cjs`));
  equal(
    OPTIONAL.filter((name) => !isLoaded(name)),
    [],
    "optional packages that were never loaded",
  );
}

/**
 * Returns a project with its own copy of the installed package. Other cases need a project without the optional
 * packages.
 */
async function withOptionalPackages(): Promise<string> {
  const links = Object.fromEntries(OPTIONAL.map((name) => [name, join(projectRoot, "node_modules", name)]));
  const project = await userProject({ "embedding.cjs": EMBEDDING }, links);
  cpSync(join(await installedDir(), "node_modules/cairnd"), join(project, "node_modules/cairnd"), {
    recursive: true,
  });
  return project;
}

async function library(): Promise<void> {
  const embedding = join(await withOptionalPackages(), "embedding.cjs");
  const tools = programsIn(join(projectRoot, "bin"));
  const program: Programs = (name, ...args) =>
    name === "etcd" ? [process.execPath, embedding, ...args] : tools(name, ...args);
  await covered("dist/lib", program, tourOfServer);
}

export const suite: Suite = {
  schedule: "weekly/release",
  covers: ["bin/", "scripts/build/", "scripts/executable/", "scripts/release/", "src/tools/"],
};
export const cases: readonly Case[] = [
  {
    name: "shipped: every dynamic import works in the bundle",
    longOnly: true,
    limitMs,
    run: () => loadsEverything(programsIn(join(projectRoot, "bin"))),
  },
  {
    name: "shipped: every dynamic import works in the package's binaries",
    longOnly: true,
    limitMs,
    run: async () =>
      loadsEverything(programsIn(join(await withOptionalPackages(), "node_modules/cairnd/bin"))),
  },
  { name: "shipped: every dynamic import works in the package's library", limitMs, run: library },
  {
    name: "shipped: every dynamic import works in the executable",
    limitMs,
    run: async () => loadsEverything(copyAlone(await executableDir())),
  },
];
