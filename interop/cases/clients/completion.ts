// Tests the shell completion scripts in real shells, using the commands in bin/ or the binary given by `--executable`.
import { dirname } from "node:path";
import { COMPLETED_LINES, completeInShell } from "../../../src/cli/testing/shells.ts";
import { type Case, equal } from "../../../test/framework/case.ts";
import { missingTool } from "../../../test/framework/process/client-program.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";

export const completionCases: readonly Case[] = (["zsh", "fish"] as const).map((shell) => ({
  name: `completion: Tab completes lines in ${shell}`,
  cannotRun: () =>
    missingTool({
      needs: [
        [shell, "--version"],
        ["script", "--version"],
      ],
    }),
  run: async () => {
    const lines = await completeInShell(shell, dirname(ownProgram("cairn")));
    equal(
      lines,
      COMPLETED_LINES.map(([, line]) => line),
      "the lines after Tab",
    );
  },
}));
