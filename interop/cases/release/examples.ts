// Finds the code blocks of documents and docstrings, and turns them into programs.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { projectRoot } from "../../../test/framework/paths.ts";

export interface Example {
  /** File and line, usable as a file name. */
  readonly name: string;
  readonly language: string;
  /** The last heading before the block. */
  readonly heading: string;
  readonly code: string;
}

/** Its blocks are one program. */
const CLIENT_PAGE = "docs/client.md";
const PAGES = ["README.md", "docs/testing.md", "docs/embed.md", "docs/from-etcd3.md"];
const SOURCES = ["src/client", "src/testkit", "src/server/embed"];
const IMPORT = /^import (?:[^;"]+ from )?"[^"]+";.*\n/gm;

/** The code blocks of a document or a source file, by its path in the project. */
export function blocksOf(path: string): Example[] {
  const whole = readFileSync(join(projectRoot, path), "utf8");
  const text = path.endsWith(".ts") ? whole.replace(/^ *\* ?/gm, "") : whole;
  const blocks: Example[] = [];
  let heading = "";
  for (const found of text.matchAll(/^#+ (.*)$|^ *```(\w*)\n([\s\S]*?)^ *```/gm)) {
    const name = `${path.replace(/\W/g, "-")}-${text.slice(0, found.index).split("\n").length}`;
    if (found[1] !== undefined) heading = found[1];
    else blocks.push({ name, heading, language: found[2]!, code: found[3]! });
  }
  return blocks;
}

/** The code of the first block in that language below a heading. */
export function blockBelow(path: string, heading: string, language: string): string {
  const block = blocksOf(path).find((one) => one.heading === heading && one.language === language);
  if (block === undefined) throw new Error(`${path} has no ${language} block below "${heading}"`);
  return block.code;
}

/** Every TypeScript block that users read. */
export function allExamples(): Example[] {
  const sources = SOURCES.flatMap((folder) =>
    readdirSync(join(projectRoot, folder), { recursive: true, encoding: "utf8" }).map(
      (name) => `${folder}/${name}`,
    ),
  );
  const paths = [...PAGES, ...sources.filter((path) => path.endsWith(".ts"))];
  const isCode = ({ language }: Example): boolean => language === "ts";
  const page = blocksOf(CLIENT_PAGE).filter(isCode);
  // A reader runs it again, against the same member.
  const code = wrap(page.map((block) => block.code).join(""), "for (const _run of [1, 2]) {", "}");
  return [{ ...page[0]!, code }, ...paths.flatMap(blocksOf).filter(isCode)];
}

/** Puts everything except the imports between `before` and `after`. */
export function wrap(code: string, before: string, after: string): string {
  return `${(code.match(IMPORT) ?? []).join("")}${before}\n${code.replace(IMPORT, "")}${after}\n`;
}

/** A module that runs the example. `clientNames` are the values that cairnd-client exports. */
export function programOf(example: string, clientNames: readonly string[]): string {
  const code = example.replace(/"((?:http:\/\/)?)127\.0\.0\.1:2379"/g, '"$1" + exampleAddress');
  const isWhole = /from "cairnd/.test(code);
  if (isWhole && code === example) return code;
  const member = `import { startCairn as startExample } from "cairnd/testing";
const exampleCairn = await startExample();
const exampleAddress = exampleCairn.endpoints[0]!.replace("http://", "");`;
  const scope = `${/^import assert\b/m.test(code) ? "" : 'import assert from "node:assert/strict";'}
import { ${clientNames.join(", ")} } from "cairnd-client";
const cairn = exampleCairn;
const client = cairn.client();`;
  return wrap(code, `${member}\n${isWhole ? "" : scope}\n{`, "}\nawait exampleCairn.close();");
}
