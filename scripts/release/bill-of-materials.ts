// The bill of materials, in CycloneDX 1.6: each file of the release, and the third-party software inside it. There is
// no manual list: the bundlers, Node and apt report what they included.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { CAIRN_VERSION } from "../../src/base/version.ts";
import { cacheDir } from "../../test/framework/paths.ts";
import { packagesIn } from "../build/licenses.ts";
import { NODE_VERSION, nodeDir, OWN_ARCHITECTURE } from "../executable/node-binary.ts";
import { sha256Of } from "./archive.ts";

export type Component = {
  readonly type: "application" | "library";
  readonly name: string;
  readonly version: string;
  /** A package URL, by which scanners look up advisories. */
  readonly purl: string;
  readonly cpe?: string;
  readonly licenses?: readonly { readonly expression: string }[];
};

/** A file of the release, by its name. */
export type Artifact = { readonly file: string; readonly contains: readonly Component[] };

/** Entries of `process.versions` that are not libraries. */
const NOT_LIBRARIES = new Set(["node", "modules", "napi", "unicode", "cldr", "tz"]);

export function npmComponents(licenses: string): Component[] {
  return packagesIn(licenses).map(({ name, version, license }) => ({
    type: "library",
    name,
    version,
    purl: `pkg:npm/${name.replace("@", "%40")}@${version}`,
    licenses: [{ expression: license }],
  }));
}

/** The Node inside the executable, and the libraries that are compiled into it, such as OpenSSL. */
export function nodeComponents(): Component[] {
  const node = join(nodeDir(OWN_ARCHITECTURE, cacheDir), "bin/node");
  const text = execFileSync(node, ["-p", "JSON.stringify(process.versions)"], { encoding: "utf8" });
  const generic = (name: string, version: string): Component => ({
    type: "library",
    name,
    version,
    purl: `pkg:generic/${name}@${encodeURIComponent(version)}`,
  });
  const libraries = Object.entries<string>(JSON.parse(text))
    .filter(([name, version]) => version !== "" && !NOT_LIBRARIES.has(name))
    .map(([name, version]) => generic(name, version));
  const cpe = `cpe:2.3:a:nodejs:node.js:${NODE_VERSION}:*:*:*:*:*:*:*`;
  return [{ ...generic("node", NODE_VERSION), type: "application", cpe }, ...libraries];
}

/** `folder` contains the artifacts. */
export function billOfMaterials(artifacts: readonly Artifact[], folder: string): string {
  const byPurl = new Map(artifacts.flatMap(({ contains }) => contains).map((one) => [one.purl, one]));
  const files = artifacts.map(({ file }) => ({
    "bom-ref": file,
    type: "file",
    name: file,
    hashes: [{ alg: "SHA-256", content: sha256Of(join(folder, file)) }],
  }));
  const cairn = { "bom-ref": "cairn", type: "application", name: "cairn", version: CAIRN_VERSION };
  const bill = {
    bomFormat: "CycloneDX",
    specVersion: "1.6",
    version: 1,
    metadata: { component: { ...cairn, licenses: [{ expression: "Apache-2.0" }] } },
    components: [...files, ...[...byPurl].map(([purl, one]) => ({ "bom-ref": purl, ...one }))],
    dependencies: [
      { ref: "cairn", dependsOn: artifacts.map(({ file }) => file) },
      ...artifacts.map(({ file, contains }) => ({ ref: file, dependsOn: contains.map(({ purl }) => purl) })),
    ],
  };
  return `${JSON.stringify(bill, undefined, 1)}\n`;
}

type Bill = {
  readonly components: readonly (Component & { "bom-ref": string; hashes?: { content: string }[] })[];
  readonly dependencies: readonly { readonly ref: string; readonly dependsOn: readonly string[] }[];
};

/** The artifacts of the bill at `path` that are still beside it, unchanged. None if there is no readable bill. */
export function artifactsIn(path: string): Artifact[] {
  let bill: Bill;
  try {
    bill = JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return [];
  }
  const byReference = new Map(bill.components.map(({ "bom-ref": reference, ...one }) => [reference, one]));
  return bill.dependencies.flatMap(({ ref: file, dependsOn }) => {
    const [own, checksum] = [join(dirname(path), file), byReference.get(file)?.hashes?.[0]?.content];
    if (checksum === undefined || !existsSync(own) || sha256Of(own) !== checksum) return [];
    return [{ file, contains: dependsOn.map((purl) => byReference.get(purl)!) }];
  });
}
