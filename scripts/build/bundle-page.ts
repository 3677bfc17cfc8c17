// Builds the dashboard's page into one module of strings, so that serving it needs no file and no package.
import { writeFileSync } from "node:fs";
import { basename } from "node:path";
import { build } from "esbuild";
import { licensesOf } from "./licenses.ts";

const FOLDER = "src/tools/dashboard";

/** Returns the licenses of the libraries in the page. */
export async function bundlePage(root: string): Promise<string> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: `${root}${FOLDER}/page`,
    entryPoints: ["index.html", "icon.svg", "app.tsx", "style.css"],
    loader: { ".html": "copy", ".svg": "copy" },
    tsconfig: `${root}tsconfig.page.json`,
    metafile: true,
    outdir: "/",
    write: false,
    bundle: true,
    minify: true,
    target: "es2022",
    logLevel: "warning",
  });
  const licenses = licensesOf(`${root}${FOLDER}/page`, Object.keys(metafile.inputs));
  const texts = Object.fromEntries(outputFiles.map(({ path, text }) => [`/${basename(path)}`, text]));
  texts["/app.js"] += `/*\n${licenses.replaceAll("*/", "* /")}*/\n`;
  const files = JSON.stringify(texts);
  writeFileSync(`${root}dist/${FOLDER}/page-files.js`, `export const PAGE_FILES = ${files};\n`);
  return licenses;
}
