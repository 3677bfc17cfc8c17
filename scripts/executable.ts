// `npm run executable -- [amd64] [arm64]`: builds the single executable for Linux into
// dist/executable/linux-ARCH (decision 124). A half-written file must never have the final name.
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { join, relative } from "node:path";
import { cacheDir, projectRoot } from "../interop/lib/paths.ts";
import { LAUNCHER_ASSET } from "../src/node/executable-layout.ts";
import { START_FLAGS } from "../src/node/v8-flags.ts";
import { type Contents, collectContents } from "./executable/assets.ts";
import { NODE_HASHES, NODE_VERSION, nodeFolder } from "./executable/node-binary.ts";

const USAGE = `npm run executable -- [amd64] [arm64]

Builds dist/executable/linux-ARCH, by default for this machine. Runs on Linux, amd64 or arm64.`;
const OUT = join(projectRoot, "dist/executable");
/** The string in Node's binary that postject changes to mark it as an application. */
const FUSE = "NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2";

/** Without V8's code cache or snapshot, the blob is the same for all architectures. */
function writeBlob(node: string, { assets }: Contents, cwd: string): string {
  const config = {
    main: LAUNCHER_ASSET,
    output: "blob",
    disableExperimentalSEAWarning: true,
    execArgv: START_FLAGS,
    assets,
  };
  fs.writeFileSync(join(cwd, "config.json"), JSON.stringify(config));
  execFileSync(node, ["--experimental-sea-config", "config.json"], { cwd, stdio: "pipe" });
  return join(cwd, config.output);
}

function assemble(arch: string, blob: string, { licences }: Contents, scratch: string): void {
  const node = nodeFolder(arch, cacheDir);
  // The name that etcd's releases and container builders use.
  const name = `linux-${arch.replace("x64", "amd64")}`;
  console.log(`building ${name} with Node ${NODE_VERSION}`);
  const [part, folder] = [join(scratch, name), join(OUT, name)];
  const file = join(part, "bin/cairn");
  fs.cpSync(join(node, "bin/node"), file);
  const postject = join(projectRoot, "node_modules/.bin/postject");
  const words = [postject, file, "NODE_SEA_BLOB", blob, "--sentinel-fuse", FUSE];
  execFileSync(process.execPath, words, { stdio: "pipe", encoding: "utf8" });
  fs.chmodSync(file, 0o755);
  for (const program of fs.readdirSync(join(projectRoot, "bin")))
    if (program !== "cairn") fs.symlinkSync("cairn", join(part, "bin", program));
  const [ours, nodes] = [projectRoot, node].map((from) => fs.readFileSync(join(from, "LICENSE"), "utf8"));
  fs.writeFileSync(join(part, "LICENSES"), `== Cairn\n\n${ours}\n== Node\n\n${nodes}\n${licences}`);
  fs.cpSync(join(projectRoot, "NOTICE"), join(part, "NOTICE"));
  const megabytes = Math.round(fs.statSync(file).size / 1e6);
  fs.rmSync(folder, { recursive: true, force: true });
  fs.renameSync(part, folder);
  console.log(`${relative(process.cwd(), folder)}/bin/cairn: ${megabytes} MB`);
}

const asked = process.argv.slice(2).map((word) => word.replace("amd64", "x64"));
if (process.platform !== "linux" || ![process.arch, ...asked].every((arch) => arch in NODE_HASHES)) {
  console.error(USAGE);
  process.exit(asked.includes("--help") ? 0 : 2);
}
fs.mkdirSync(OUT, { recursive: true });
const scratch = fs.mkdtempSync(join(OUT, "part-"));
try {
  const contents = await collectContents(projectRoot, scratch);
  const blob = writeBlob(join(nodeFolder(process.arch, cacheDir), "bin/node"), contents, scratch);
  for (const arch of asked.length > 0 ? asked : [process.arch]) assemble(arch, blob, contents, scratch);
} finally {
  fs.rmSync(scratch, { recursive: true, force: true });
}
