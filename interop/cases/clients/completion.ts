// Tests the shell completion scripts in real shells, using the commands in bin/ or the binary given by `--executable`.
import { dirname } from "node:path";
import { COMPLETED_LINES, completeInShell } from "../../../src/cli/testing/shells.ts";
import { type Case, equal, type Suite } from "../../../test/framework/case.ts";
import { programs } from "../../../test/framework/needs.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";

export const suite: Suite = { schedule: "weekly/api", covers: ["src/cli/", "src/completion.ts"] };
export const cases: readonly Case[] = (["zsh", "fish"] as const).map((shell) => ({
  name: `completion: Tab completes lines in ${shell}`,
  needs: programs(shell, "script"),
  run: async () => {
    const lines = await completeInShell(shell, dirname(ownProgram("cairn")));
    equal(
      lines,
      COMPLETED_LINES.map(([, line]) => line),
      "the lines after Tab",
    );
  },
}));
