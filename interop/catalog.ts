// Finds the cases in cases/, and completes each with what its file declares. There is no list that could omit one.
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { moduleUrl } from "../src/node/process/module-url.ts";
import type { Case, Suite } from "../test/framework/case.ts";
import { withImports } from "../test/framework/imports.ts";
import { projectRoot } from "../test/framework/paths.ts";

export interface DeclaredCase extends Omit<Case, keyof Suite>, Required<Suite> {
  /** The file, as in `cluster/conditions`. */
  readonly file: string;
  /** The file and the position in it, as in `cluster/conditions#3`. */
  readonly id: string;
}

async function casesOf(file: string): Promise<DeclaredCase[]> {
  const { suite, cases }: { suite?: Suite; cases?: Case[] } = await import(
    moduleUrl(`./cases/${file}.ts`, import.meta.url).href
  );
  if (suite === undefined && cases === undefined) return [];
  if (suite === undefined || cases === undefined)
    throw new Error(`interop/cases/${file}.ts must export both "suite" and "cases"`);
  const sources = withImports([`interop/cases/${file}.ts`], (path) => path.startsWith("interop/"));
  const pages = [...sources.values()].flatMap((text) => text.match(/(?<="|"docs\/)[a-z-]+\.md(?=")/g) ?? []);
  const covers = [...new Set([...suite.covers, ...sources.keys(), ...pages.map((page) => `docs/${page}`)])];
  return cases.map((one, at) => ({
    longOptions: "",
    ...suite,
    ...one,
    file,
    id: `${file}#${at + 1}`,
    covers,
    needs: [...(suite.needs ?? []), ...(one.needs ?? [])],
  }));
}

/** All cases, ordered by their files. */
export async function allCases(): Promise<DeclaredCase[]> {
  const names = readdirSync(join(projectRoot, "interop/cases"), { recursive: true, encoding: "utf8" });
  const files = names.filter((name) => name.endsWith(".ts")).map((name) => name.slice(0, -".ts".length));
  return (await Promise.all(files.sort().map(casesOf))).flat();
}

/** A word of the command line selects by a part of the name, or by the whole id, file, folder or schedule. */
export function isSelected({ name, id, file, schedule }: DeclaredCase, word: string): boolean {
  return name.includes(word) || [id, file, `${file.split("/")[0]}/`, schedule].includes(word);
}
