// Reads commands and settings from the project's documents, so that a case runs what a reader would paste.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Line } from "../../src/tools/lab/follower.ts";
import { projectRoot } from "./paths.ts";

/** Returns the code blocks in that language between a heading of a page in docs/ and the next heading. */
export function documentedBlocks(page: string, heading: string, language: string): string[] {
  const text = readFileSync(join(projectRoot, "docs", page), "utf8");
  const section = text.split(`## ${heading}\n`)[1]?.split("\n##")[0] ?? "";
  const blocks = section
    .split("```")
    .filter((part, index) => index % 2 === 1 && part.startsWith(`${language}\n`));
  if (blocks.length === 0) throw new Error(`docs/${page} has no ${language} block below ${heading}`);
  return blocks.map((block) => block.slice(language.length + 1));
}

/** Returns the first of those blocks. */
export function documented(page: string, heading: string, language: string): string {
  return documentedBlocks(page, heading, language)[0]!;
}

/** The pages of docs/ to which recovery.md leads. Each of their `sh` blocks is a procedure that the cases run. */
const PROCEDURE_PAGES = [
  "add-member",
  "change-address",
  "migration",
  "quorum-loss",
  "recovery",
  "remove-member",
  "restart",
  "restore",
  "restore-keys",
];

function linesOf(block: string): Line[] {
  return block.split(/\n(?=#)/).flatMap((part) => {
    const [place = "", ...commands] = part.split("\n");
    const nodes = place.startsWith("# on ") ? (place.match(/cp\d/g) ?? []) : [];
    if (nodes.length === 0 || !commands.every((command) => /^cairn [\w ,:./-]+$/.test(command)))
      throw new Error(`a recovery procedure must name a node, and then only plain commands:\n${part}`);
    return nodes.flatMap((on) => commands.map((command) => ({ on, command })));
  });
}

/** Returns the commands of each recovery procedure by its heading. */
export function documentedProcedures(): Map<string, Line[]> {
  const found = new Map<string, Line[]>();
  for (const page of PROCEDURE_PAGES) {
    for (const section of readFileSync(join(projectRoot, "docs", `${page}.md`), "utf8").split(/^## /m)) {
      const heading = section.split("\n", 1)[0]!;
      for (const [, block] of section.matchAll(/^```sh\n(.*?)\n```/gms)) {
        if (found.has(heading)) throw new Error(`docs/${page}.md has a second procedure "${heading}"`);
        found.set(heading, linesOf(block!));
      }
    }
  }
  return found;
}
