// `npm run release`: builds every file that users install, with a bill of materials and checksums (decision 125).
// It publishes nothing, and deletes no file of another part or version, because a project may depend on that file.
import * as fs from "node:fs";
import { join, relative, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { CAIRN_VERSION } from "../../src/base/version.ts";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { cacheDir, projectRoot } from "../../test/framework/paths.ts";
import { buildExecutables } from "../executable/build.ts";
import { ARCHITECTURES, canBuild, nodeDir } from "../executable/node-binary.ts";
import { sha256Of, writeArchive } from "./archive.ts";
import {
  type Artifact,
  artifactsIn,
  billOfMaterials,
  nodeComponents,
  npmComponents,
} from "./bill-of-materials.ts";
import { isDebian, writeDebianBase } from "./debian-base.ts";
import { copyDocuments } from "./documents.ts";
import { IMAGE_NAME, writeImage } from "./image.ts";
import { packClient, packServer } from "./npm-packages.ts";
import { compareWithPublishedNode, MIRROR_VARIABLE } from "./published-node.ts";

const PARTS = ["executable", "image", "npm", "chart"];
const NAME = `cairn-${CAIRN_VERSION}`;
const SUMS = "SHA256SUMS";
const BILL = `${NAME}.cdx.json`;
const USAGE = `npm run release -- [PART...] [options]   builds the named parts, or all, and publishes nothing

  executable   ${NAME}-linux-ARCH.tar.gz, with the documents; needs Linux
  image        ${NAME}-image-linux-ARCH.tar, named ${IMAGE_NAME}; needs Debian, not root
  npm          cairnd-${CAIRN_VERSION}.tgz and cairnd-client-${CAIRN_VERSION}.tgz
  chart        ${NAME}.tgz, for Helm; needs GNU tar

  --arch ARCH  only this one of ${ARCHITECTURES.join(" and ")}
  --out DIR    where the files go (release). Those that are built again are replaced, and all others stay

Each run also writes ${BILL}, the bill of materials, and ${SUMS}. The executable's Node is compared
with the published one, at nodejs.org or $${MIRROR_VARIABLE}. If that cannot be reached, the last lines say so.`;

/** `work` is for temporary files, and `out` gets the results. */
type Folders = { readonly work: string; readonly out: string };

async function linuxParts(
  parts: readonly string[],
  architectures: readonly string[],
  { work, out }: Folders,
) {
  await buildExecutables(architectures, work);
  return architectures.flatMap((arch) => {
    const made: Artifact[] = [];
    const own = join(work, arch);
    const cairn = join(own, "archive", `${NAME}-linux-${arch}`);
    fs.mkdirSync(join(own, "archive"), { recursive: true });
    fs.renameSync(join(work, `linux-${arch}`), cairn);
    copyDocuments(cairn);
    const contains = [
      ...nodeComponents(),
      ...npmComponents(fs.readFileSync(join(cairn, "LICENSES"), "utf8")),
    ];
    if (parts.includes("executable")) {
      console.log(`packing the executable for ${arch}`);
      const file = `${NAME}-linux-${arch}.tar.gz`;
      writeArchive(join(out, file), join(own, "archive"));
      made.push({ file, contains });
    }
    if (parts.includes("image")) {
      console.log(`fetching Debian's packages, and packing the image for ${arch}`);
      const file = `${NAME}-image-linux-${arch}.tar`;
      const base = join(own, "base");
      const packages = writeDebianBase(arch, base, join(own, "apt"));
      writeImage(join(out, file), { arch, base, cairn }, join(own, "image"));
      made.push({ file, contains: [...contains, ...packages] });
    }
    return made;
  });
}

function packChart({ work, out }: Folders): Artifact {
  fs.cpSync(join(projectRoot, "deploy/helm/cairn"), join(work, "chart/cairn"), { recursive: true });
  writeArchive(join(out, `${NAME}.tgz`), join(work, "chart"));
  return { file: `${NAME}.tgz`, contains: [] };
}

async function build(parts: readonly string[], architectures: readonly string[], folders: Folders) {
  const { work, out } = folders;
  const made: Artifact[] = [];
  if (needsLinux(parts)) made.push(...(await linuxParts(parts, architectures, folders)));
  if (parts.includes("npm")) {
    console.log("packing the npm packages");
    made.push(packServer(join(work, "server"), out), packClient(join(work, "client"), out));
  }
  if (parts.includes("chart")) made.push(packChart(folders));
  return made;
}

/** Writes the checksum file last, so that its presence shows that the release directory is complete. */
function updateRelease(made: readonly Artifact[], from: string, target: string): void {
  const isNew = (name: string): boolean => made.some(({ file }) => file === name);
  const kept = artifactsIn(join(target, BILL)).filter(({ file }) => !isNew(file));
  fs.rmSync(join(target, SUMS), { force: true });
  for (const { file } of made) fs.renameSync(join(from, file), join(target, file));
  const artifacts = [...made, ...kept].sort((a, b) => (a.file < b.file ? -1 : 1));
  fs.writeFileSync(join(target, BILL), billOfMaterials(artifacts, target));
  const names = [...artifacts.map(({ file }) => file), BILL].sort();
  const sums = names.map((name) => `${sha256Of(join(target, name))}  ${name}\n`);
  fs.writeFileSync(join(target, SUMS), sums.join(""));
  console.log(`\n${relative(process.env["INIT_CWD"] ?? ".", target) || "."}/`);
  for (const name of [...names, SUMS]) {
    const megabytes = (fs.statSync(join(target, name)).size / 1e6).toFixed(2);
    const note = kept.some(({ file }) => file === name) ? "  from an earlier run" : "";
    console.log(`  ${name.padEnd(40)} ${megabytes.padStart(6)} MB${note}`);
  }
}

const needsLinux = (parts: readonly string[]): boolean =>
  parts.includes("executable") || parts.includes("image");

async function main(): Promise<void> {
  const { values, positionals } = readCommandLine(USAGE, {
    allowPositionals: true,
    options: { arch: { type: "string" }, out: { type: "string" } },
  });
  const parts = positionals.length > 0 ? positionals : PARTS;
  const architectures = values.arch === undefined ? ARCHITECTURES : [values.arch];
  if (parts.some((part) => !PARTS.includes(part))) throw new Error(`the parts are ${PARTS.join(", ")}`);
  if (needsLinux(parts) && !canBuild(architectures))
    throw new Error(
      `executables are built on and for Linux, ${ARCHITECTURES.join(" or ")}. Elsewhere: npm run release -- npm`,
    );
  if (parts.includes("image") && !isDebian())
    throw new Error("the image is built on Debian. Elsewhere: npm run release -- executable npm chart");
  const verdicts: string[] = [];
  for (const arch of needsLinux(parts) ? architectures : []) {
    console.log(`comparing Node for ${arch} with the published one`);
    verdicts.push(await compareWithPublishedNode(join(nodeDir(arch, cacheDir), "bin/node"), arch));
  }
  const target = resolve(process.env["INIT_CWD"] ?? ".", values.out ?? join(projectRoot, "release"));
  fs.mkdirSync(target, { recursive: true });
  // The umask determines the modes of the image's directories.
  process.umask(0o022);
  const work = fs.mkdtempSync(join(target, ".part-"));
  try {
    const out = join(work, "out");
    fs.mkdirSync(out);
    updateRelease(await build(parts, architectures, { work, out }), out, target);
  } finally {
    fs.rmSync(work, { recursive: true, force: true });
  }
  console.log("\nNothing was published. docs/install.md says how each file is installed.");
  for (const verdict of verdicts) console.log(verdict);
}

await main().catch((error: unknown) => {
  console.error(`release: ${errorText(error)}\n"npm run release -- --help" lists the parts and options.`);
  process.exitCode = 1;
});
