// `npm run docs`: builds the documentation site from the Markdown files, with the API reference in it. A link to a
// missing page or a warning of TypeDoc fails the run. The site must never load anything from another host.
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, posix, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { serveFolder } from "../../test/framework/folder-server.ts";
import { makeRunDir, projectRoot, removeRunDirs } from "../../test/framework/paths.ts";
import { stampOf } from "../../test/framework/process/client-program.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { tool } from "../../test/framework/process/packed.ts";
import { buildIdOf } from "./build-id.ts";

const USAGE = `npm run docs -- [FOLDER] [options]   builds the documentation site, by default in dist/site, unless it is up to date
  --serve       then serve it on the loopback address, until Ctrl-C
  --base PATH   the path below which it will be published, such as /cairn/; not with --serve
  --api-only    write only the API reference, to FOLDER/api`;
const DEFAULT_FOLDER = join(projectRoot, "dist/site");
const STAMP_FILE = ".stamp";
const BUILD_MILLIS_MAX = 900_000;
/** npm gives its reason first, and general advice after it. */
const NPM_LINES_MAX = 4;
const RELATIVE_LINK = /(?<=\]\()[\w./-]+(?=[#)])/g;
const PICTURE = /\.(svg|webp|png)$/;

/** A README is the index of its folder, and a file that is not Markdown gets a page that shows it. */
function sitePath(path: string): string {
  if (PICTURE.test(path)) return path;
  return path.endsWith(".md") ? path.replace(/README\.md$/, "index.md") : `${path}.md`;
}

function listing(path: string, text: string): string {
  const language = /\.(yaml|json)$/.exec(path)?.[1] ?? "text";
  return `---\nsearch: false\n---\n# ${path}\n\n~~~~${language}\n${text.trimEnd()}\n~~~~\n`;
}

/** Copies the README and every file that can be reached from it by links. */
function copyPages(target: string): void {
  // The loop also visits the paths that it adds.
  const paths = new Set(["README.md"]);
  for (const path of paths) {
    const follow = (link: string): string => {
      const linked = posix.join(posix.dirname(path), link);
      if (!existsSync(join(projectRoot, linked))) throw new Error(`${path} links to the missing ${linked}`);
      paths.add(linked);
      return sitePath(link);
    };
    const bytes = readFileSync(join(projectRoot, path));
    const copy = join(target, sitePath(path));
    mkdirSync(dirname(copy), { recursive: true });
    if (path.endsWith(".md")) writeFileSync(copy, bytes.toString().replace(RELATIVE_LINK, follow));
    else writeFileSync(copy, PICTURE.test(path) ? bytes : listing(path, bytes.toString()));
  }
}

/** Returns the path of `file` in the tool's node_modules. */
async function install(name: "vitepress" | "typedoc", file: string): Promise<string> {
  try {
    return await tool(name, file, "scripts/site");
  } catch (error) {
    const reason = errorText(error)
      .match(/^npm (?:error|ERR!) .*/gm)
      ?.slice(0, NPM_LINES_MAX)
      .join("\n");
    throw new Error(`${name} could not be installed:\n${reason ?? errorText(error)}
Check that npm reaches its registry, and try again. The pages are also plain Markdown: begin with docs/README.md.`);
  }
}

/** Builds into `folder`, unless it was last built from the inputs of which `stamp` is a hash. */
async function unlessCurrent(folder: string, stamp: string, build: () => Promise<void>): Promise<void> {
  const file = join(folder, STAMP_FILE);
  if (existsSync(file) && readFileSync(file, "utf8") === stamp) return;
  rmSync(file, { force: true });
  await build();
  writeFileSync(file, stamp);
}

async function buildPages(out: string, base: string): Promise<void> {
  const root = makeRunDir("site");
  copyPages(root);
  cpSync(join(projectRoot, "scripts/site"), join(root, ".vitepress"), { recursive: true });
  cpSync(join(projectRoot, "src/tools/dashboard/page/icon.svg"), join(root, "public/icon.svg"));
  await unlessCurrent(out, stampOf(root, base), async () => {
    console.log("building the pages with VitePress, which is installed on first use");
    const modules = await install("vitepress", "");
    symlinkSync(modules, join(root, "node_modules"));
    cpSync(join(modules, "@mermaid-js/tiny/dist/mermaid.tiny.js"), join(root, "public/mermaid.js"));
    const argv = [process.execPath, join(modules, "vitepress/bin/vitepress.js"), "build"];
    await mustRun(argv, { cwd: root, env: { SITE_BASE: base }, timeoutMs: BUILD_MILLIS_MAX });
    // A folder that the user names may hold other files.
    if (out === DEFAULT_FOLDER && existsSync(out))
      for (const name of readdirSync(out)) if (name !== "api") rmSync(join(out, name), { recursive: true });
    cpSync(join(root, ".vitepress/dist"), out, { recursive: true });
  });
}

async function buildApiReference(out: string): Promise<void> {
  const sources = buildIdOf(projectRoot) + readFileSync(join(projectRoot, "tsconfig.docs.json"), "utf8");
  await unlessCurrent(out, stampOf(join(projectRoot, "scripts/site/typedoc"), sources), async () => {
    console.log("building the API reference with TypeDoc, which is installed on first use");
    const argv = [
      await install("typedoc", "typedoc/bin/typedoc"),
      "--tsconfig",
      "tsconfig.docs.json",
      "--out",
      out,
    ];
    await mustRun([process.execPath, ...argv], { cwd: projectRoot, timeoutMs: BUILD_MILLIS_MAX });
  });
}

async function main(): Promise<void> {
  const { values, positionals } = readCommandLine(USAGE, {
    allowPositionals: true,
    options: { serve: { type: "boolean" }, base: { type: "string" }, "api-only": { type: "boolean" } },
  });
  if (values.serve && values.base !== undefined) refuse(USAGE, "--serve cannot be used with --base");
  const out = resolve(positionals[0] ?? DEFAULT_FOLDER);
  if (!values["api-only"])
    await buildPages(out, posix.join("/", values.base ?? "", "/")).finally(removeRunDirs);
  await buildApiReference(join(out, "api"));
  if (values.serve) console.log(`The site is at ${(await serveFolder(out)).url}. Press Ctrl-C to stop.`);
  else
    console.log(`The site is in ${out}. Any web server can serve it, and so does npm run docs -- --serve.`);
}

await main().catch((error: unknown) => {
  console.error(`docs: ${errorText(error)}`);
  process.exitCode = 1;
});
