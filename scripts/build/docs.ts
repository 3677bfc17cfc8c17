// `npm run docs`: builds the documentation site from the Markdown files, with the API reference in it (decision 320).
// A link to a missing page or a warning of TypeDoc fails the run. The site must never load anything from another host.
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, posix, resolve } from "node:path";
import { parseArgs } from "node:util";
import { serveFolder } from "../../test/framework/folder-server.ts";
import { makeRunDir, projectRoot, removeRunDirs } from "../../test/framework/paths.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { tool } from "../../test/framework/process/packed.ts";

const USAGE = `npm run docs -- [FOLDER] [options]   builds the documentation site, by default in dist/site
  --serve       then serve it on the loopback address, until Ctrl-C
  --base PATH   the path below which it will be published, such as /cairn/; not with --serve
  --api-only    write only the API reference, to FOLDER/api`;
const BUILD_MILLIS_MAX = 900_000;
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

async function buildPages(out: string, base: string): Promise<void> {
  console.log("building the pages with VitePress, which is installed on first use");
  const modules = await tool("vitepress", "", "scripts/site");
  const root = makeRunDir("site");
  copyPages(root);
  symlinkSync(modules, join(root, "node_modules"));
  cpSync(join(projectRoot, "scripts/site"), join(root, ".vitepress"), { recursive: true });
  cpSync(join(projectRoot, "src/tools/dashboard/page/icon.svg"), join(root, "public/icon.svg"));
  cpSync(join(modules, "@mermaid-js/tiny/dist/mermaid.tiny.js"), join(root, "public/mermaid.js"));
  const argv = [process.execPath, join(modules, "vitepress/bin/vitepress.js"), "build"];
  await mustRun(argv, { cwd: root, env: { SITE_BASE: base }, timeoutMs: BUILD_MILLIS_MAX });
  cpSync(join(root, ".vitepress/dist"), out, { recursive: true });
}

async function buildApiReference(out: string): Promise<void> {
  console.log("building the API reference with TypeDoc, which is installed on first use");
  const argv = [
    await tool("typedoc", "typedoc/bin/typedoc", "scripts/site"),
    "--tsconfig",
    "tsconfig.docs.json",
    "--out",
    out,
  ];
  await mustRun([process.execPath, ...argv], { cwd: projectRoot, timeoutMs: BUILD_MILLIS_MAX });
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    serve: { type: "boolean" },
    base: { type: "string" },
    "api-only": { type: "boolean" },
    help: { type: "boolean" },
  },
});
if (values.help || (values.serve && values.base !== undefined)) {
  console.log(USAGE);
  process.exit(values.help ? 0 : 2);
}
const out = resolve(positionals[0] ?? join(projectRoot, "dist/site"));
// A folder that the user names may hold other files.
if (positionals.length === 0) rmSync(out, { recursive: true, force: true });
if (!values["api-only"])
  await buildPages(out, posix.join("/", values.base ?? "", "/")).finally(removeRunDirs);
await buildApiReference(join(out, "api"));
if (values.serve) console.log(`The site is at ${(await serveFolder(out)).url}. Press Ctrl-C to stop.`);
else console.log(`The site is in ${out}. Any web server can serve it, and so does npm run docs -- --serve.`);
