// Runs its arguments with the Node that the executable ships, which child processes then also find on their PATH.
import { spawnSync } from "node:child_process";
import { delimiter, join } from "node:path";
import { cacheDir } from "../../test/framework/paths.ts";
import { nodeDir, OWN_ARCHITECTURE } from "../executable/node-binary.ts";

const bin = join(nodeDir(OWN_ARCHITECTURE, cacheDir), "bin");
const env = { ...process.env, PATH: `${bin}${delimiter}${process.env["PATH"]}` };
process.exitCode = spawnSync(join(bin, "node"), process.argv.slice(2), { env, stdio: "inherit" }).status ?? 1;
