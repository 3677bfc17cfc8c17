// `npm run executable -- [amd64] [arm64]`: builds the single executable for Linux into dist/executable/linux-ARCH.
import { statSync } from "node:fs";
import { join, relative } from "node:path";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { buildExecutables } from "./build.ts";
import { canBuild, OWN_ARCHITECTURE } from "./node-binary.ts";

const USAGE = `npm run executable -- [amd64] [arm64]

Builds dist/executable/linux-ARCH, by default for this host. Runs on Linux, amd64 or arm64.`;
const OUT = join(projectRoot, "dist/executable");

const { positionals } = readCommandLine(USAGE, { allowPositionals: true });
const asked = positionals.length > 0 ? positionals : [OWN_ARCHITECTURE];
if (!canBuild(asked)) refuse(USAGE, `This host cannot build for ${asked.join(" and ")}.`);
await buildExecutables(asked, OUT);
for (const arch of asked) {
  const file = join(OUT, `linux-${arch}/bin/cairn`);
  console.log(`${relative(process.cwd(), file)}: ${Math.round(statSync(file).size / 1e6)} MB`);
}
