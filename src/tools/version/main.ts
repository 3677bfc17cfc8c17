// `cairn version`. Scripts call it often, so it must not load the other tools.

import { CAIRN_RELEASE, SERVER_VERSION } from "../../base/version.ts";
import { args, type CommandSpec } from "../../cli/command.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { versionText } from "../../config/parse.ts";

const VERSION: CommandSpec = {
  use: "version",
  short: "Shows Cairn's version, and the etcd version it is compatible with",
  args: args.none,
  flags: [outputFlag()],
  run({ flags, output }) {
    const versions = { cairn: CAIRN_RELEASE, etcd: SERVER_VERSION, node: process.versions.node };
    output.out(wantsJson(flags) ? `${JSON.stringify(versions, undefined, 2)}\n` : versionText("cairn"));
  },
};
export const ROOT: CommandSpec = { use: "cairn", commands: [VERSION] };

export function main(words: readonly string[]): Promise<number> {
  return runCommands(ROOT, words);
}
