// Format fixtures. A release that changes a format adds one gzipped JSON file for it. It maps each path to its base64
// contents, or to null for a directory. An existing fixture is never rewritten.
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { projectRoot } from "./paths.ts";

export const FIXTURES = join(projectRoot, "src/testdata/formats");

export type Tree = Record<string, string | null>;

/** The contents of a fixture's expected.json: the results from the release that wrote it. */
export type Expected = { readonly revision: number; readonly hash: number };

/** The keys of every fixture with data, and their values. */
export const FIXTURE_KEYS: Readonly<Record<string, string>> = {
  changed: "second",
  imported: "from a snapshot",
  last: "after the checkpoint",
  leased: "with a lease",
};

/** Returns the contents of a directory, in a form that can also be compared. */
export function treeOf(directory: string): Tree {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).sort();
  return Object.fromEntries(
    names.map((name) => {
      const path = join(directory, name);
      return [name, statSync(path).isDirectory() ? null : readFileSync(path, "base64")];
    }),
  );
}

export function hasFixture(release: string, format: string): boolean {
  return existsSync(join(FIXTURES, release, `${format}.json.gz`));
}

/** The names of the folders that have this format's fixture, oldest first. */
export function releasesWith(format: string): string[] {
  const names = readdirSync(FIXTURES).filter((release) => hasFixture(release, format));
  return names.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
}

export function writeFixture(release: string, format: string, tree: Tree): void {
  mkdirSync(join(FIXTURES, release), { recursive: true });
  const bytes = gzipSync(JSON.stringify(tree), { level: 9 });
  writeFileSync(join(FIXTURES, release, `${format}.json.gz`), bytes, { flag: "wx" });
}

export function unpackFixture(release: string, format: string, directory: string): void {
  const bytes = gunzipSync(readFileSync(join(FIXTURES, release, `${format}.json.gz`)));
  for (const [name, content] of Object.entries(JSON.parse(bytes.toString()) as Tree)) {
    const path = join(directory, name);
    mkdirSync(content === null ? path : dirname(path), { recursive: true, mode: 0o700 });
    if (content !== null) writeFileSync(path, content, "base64");
  }
}

export function expectedIn(directory: string): Expected {
  return JSON.parse(readFileSync(join(directory, "expected.json"), "utf8")) as Expected;
}
