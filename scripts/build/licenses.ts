// Collects the licenses of the packages that a bundle contains. It has no list of packages: the bundler reports the
// files that it has read.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { resolve } from "node:path";

/** Written by every build, for dist/bin and dist/lib. */
export const LICENSES_FILE = "dist/LICENSES";

/** Returns one license section for each package that contains one of `sources`. The paths are relative to `base`. */
export function licensesOf(base: string, sources: readonly string[]): string {
  const folders = new Set(
    sources.flatMap((path) => /.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []),
  );
  return mergeLicenses([...folders].map((folder) => sectionOf(resolve(base, folder))));
}

/** Joins results of licensesOf(), with each package once. */
export function mergeLicenses(texts: readonly string[]): string {
  return [...new Set(texts.flatMap((text) => text.split(/^(?=== \S+ \d)/m)))].sort().join("");
}

/** The packages that a result of licensesOf() names. */
export function packagesIn(licenses: string): { name: string; version: string; license: string }[] {
  return [...licenses.matchAll(/^== (\S+) (\d\S*) \((.*)\)$/gm)].map(([, name, version, license]) => ({
    name: name!,
    version: version!,
    license: license!,
  }));
}

function sectionOf(folder: string): string {
  const read = (file: string): string => readFileSync(resolve(folder, file), "utf8").trim();
  const { name, version, license } = JSON.parse(read("package.json"));
  const files = readdirSync(folder).filter((file) => /^(licen[sc]e|notice|copying)/i.test(file));
  const texts = files.map(read);
  // Some packages have their license text only at the end of their README.
  if (texts.length === 0 && existsSync(resolve(folder, "README.md")))
    texts.push(...(/^Copyright .*Permission is hereby granted.*/ms.exec(read("README.md")) ?? []));
  // The Apache-2.0 text names no copyright holder and already ships as our own LICENSE, so a package may omit it.
  if (texts.length === 0 && license !== "Apache-2.0")
    throw new Error(
      `${name} has no license text that could ship with it: use another package, or do not bundle it`,
    );
  return [`== ${name} ${version} (${license})`, ...texts, ""].join("\n\n");
}
