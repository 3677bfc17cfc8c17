// Builds the dashboard's page into one module of strings, so that serving it needs no file and no package.
import { readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const FOLDER = "src/tools/dashboard";
const LIBRARIES = ["diff", "preact", "uplot"];

export async function bundlePage(root: string): Promise<void> {
  const licences = LIBRARIES.map((name) => `${name}: ${readFileSync(`${root}node_modules/${name}/LICENSE`)}`);
  const { outputFiles } = await build({
    absWorkingDir: `${root}${FOLDER}/page`,
    entryPoints: ["index.html", "icon.svg", "app.tsx", "style.css"],
    loader: { ".html": "copy", ".svg": "copy" },
    tsconfig: `${root}tsconfig.page.json`,
    footer: { js: `/*\n${licences.join("\n")}*/` },
    outdir: "/",
    write: false,
    bundle: true,
    minify: true,
    target: "es2022",
    logLevel: "warning",
  });
  const files = JSON.stringify(Object.fromEntries(outputFiles.map(({ path, text }) => [path, text])));
  writeFileSync(`${root}dist/${FOLDER}/page-files.js`, `export const PAGE_FILES = ${files};\n`);
}
