// Copies the documents that ship with Cairn. A copy must never link to a file that was not copied.
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { projectRoot } from "../../test/framework/paths.ts";

/** As in "files" of package.json. */
export function copyDocuments(target: string): void {
  const pages = readdirSync(projectRoot).filter((name) => name.endsWith(".md"));
  for (const name of [
    ...pages,
    "LICENSE",
    "NOTICE",
    "bench/README.md",
    "interop/README.md",
    "docs",
    "deploy",
  ])
    cpSync(join(projectRoot, name), join(target, name), { recursive: true });
}

/** Turns the links of a page into plain text where the file that they lead to is missing. */
export function dropMissingLinks(page: string): void {
  const text = readFileSync(page, "utf8").replace(
    /\[([^\]]+)\]\(([\w./-]+)(?:#[\w-]+)?\)/g,
    (link, words, path) =>
      existsSync(join(dirname(page), path)) ? link : `${words} (in Cairn's own documentation)`,
  );
  writeFileSync(page, text);
}
