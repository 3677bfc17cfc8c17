// The full command tree of `cairn`, and what has no tool of its own: shell completion, and the error for
// an unknown command. Neither a completion nor a suggestion may ever run a command.

import { commandSuggestion, pairSuggestion } from "./cli/advice.ts";
import { args, Command, type CommandSpec } from "./cli/command.ts";
import { COMPLETE, complete, completionScript } from "./cli/completion.ts";
import { Exit } from "./cli/exit.ts";
import type { FlagSpec } from "./cli/flag.ts";
import { runCommands } from "./cli/run-commands.ts";
import { FEATURE_GATE_NAMES } from "./config/feature-gates.ts";
import { FLAGS, type FlagDefinition } from "./config/flag-table.ts";
import { reportUnexpected } from "./node/process/unexpected.ts";
import { ROOT as AUDIT } from "./tools/audit/main.ts";
import { ROOT as BACKUP } from "./tools/backup/main.ts";
import { ROOT as CERT } from "./tools/cert/main.ts";
import { ROOT as CLUSTER } from "./tools/cluster/main.ts";
import { ROOT as DASHBOARD } from "./tools/dashboard/main.ts";
import { ROOT as DOCTOR } from "./tools/doctor/main.ts";
import { ROOT as EXPORT } from "./tools/export/main.ts";
import { ROOT as ENTRY } from "./tools/inspect/entry.ts";
import { ROOT as INSPECT } from "./tools/inspect/main.ts";
import { ROOT as JOURNAL } from "./tools/journal/main.ts";
import { ROOT as LAB } from "./tools/lab/main.ts";
import { ROOT as MEMBER } from "./tools/member/main.ts";
import { ROOT as RESTORE } from "./tools/restore/main.ts";
import { ROOT as RESTORE_KEYS } from "./tools/restore-keys/main.ts";
import { ROOT as VERSION } from "./tools/version/main.ts";

/** Importing etcdctl's own list would bundle all of etcdctl a second time. */
const ETCDCTL_COMMANDS =
  "alarm auth compact compaction defrag del downgrade elect endpoint get lease lock make-mirror move-leader put role snapshot txn user watch".split(
    " ",
  );
const SHELLS = ["bash", "zsh", "fish"];

const COMPLETION: CommandSpec = {
  use: `completion ${SHELLS.join("|")}`,
  short: "Prints the shell completion script for cairn",
  long: `
Prints the shell completion script for cairn's commands, flags and values. The script calls cairn on
each Tab, so it stays valid after an upgrade. It starts no server and does not use the network.

Add the line for your shell to its startup file:

  source <(cairn completion bash)    # ~/.bashrc
  source <(cairn completion zsh)     # ~/.zshrc, after compinit
  cairn completion fish | source     # ~/.config/fish/config.fish

etcdctl and etcdutl have a completion command too.`,
  args: args.all(args.exactly(1), args.oneOf(SHELLS)),
  choices: SHELLS,
  run: ({ args: [shell], output }) => output.out(completionScript(shell!, "cairn")),
};
const ROOT: CommandSpec = { use: "cairn", commands: [COMPLETION] };

function serverFlag({ name, kind, usage, choices }: FlagDefinition): FlagSpec {
  const gates = FEATURE_GATE_NAMES.flatMap((gate) => [`${gate}=true`, `${gate}=false`]);
  const spec: FlagSpec = { name, usage, kind: kind === "bool" ? "bool" : "string" };
  // Without choices the shell completes file names, which only makes sense for a string flag.
  if (choices.length === 0 && (kind === "string" || name === "log-outputs")) return spec;
  return { ...spec, choices: kind === "gates" ? gates : choices };
}

/** The full command tree of `cairn`, for completion, suggestions and docs/commands.md. bin/cairn starts the server and the tools. */
export function cairnTree(): Command {
  const flags = FLAGS.map(serverFlag);
  const serve = { use: "serve", short: "Starts a server", args: args.none, flags, run: () => undefined };
  const tools = [
    AUDIT,
    BACKUP,
    CERT,
    CLUSTER,
    DASHBOARD,
    DOCTOR,
    ENTRY,
    EXPORT,
    INSPECT,
    JOURNAL,
    LAB,
    MEMBER,
    RESTORE,
    RESTORE_KEYS,
    ROOT,
    VERSION,
  ].flatMap((root) =>
    root.commands!.map((command) => ({
      ...command,
      persistentFlags: [...(command.persistentFlags ?? []), ...(root.persistentFlags ?? [])],
    })),
  );
  return new Command({ use: "cairn", commands: [serve, ...tools] }, {});
}

/** Completes the last argument. As in bin/cairn, a line that begins with a flag belongs to the server. */
export function completeCairn(args: readonly string[]): Promise<string> {
  return complete(cairnTree(), args[0]?.startsWith("-") ? ["serve", ...args] : args);
}

function suggestionFor(word: string, next: string): string | undefined {
  if (word === "snapshot" && next === "restore") return "Did you mean cairn restore?";
  if (/^(upgrade|downgrade|rollback)$/.test(word))
    return "Did you mean cairn cluster upgrade? See docs/upgrading.md.";
  const tree = cairnTree();
  const pair = /^[a-z][a-z-]+$/.test(next) ? pairSuggestion(word, next, tree) : undefined;
  if (pair !== undefined) return pair;
  if (ETCDCTL_COMMANDS.includes(word))
    return `That is an etcdctl command, and etcdctl comes with Cairn: etcdctl ${word} --help`;
  return commandSuggestion(word, tree) ?? commandSuggestion(next, tree);
}

function rejectCommand(word: string, next = ""): number {
  const lines = [
    // A misplaced URL or variable may contain a password.
    `Error: unknown command ${JSON.stringify(word.replace(/([:=]).+/s, "$1*"))} for "cairn"`,
    suggestionFor(word, next),
    "Run 'cairn --help' for usage.\n",
  ];
  process.stderr.write(lines.filter(Boolean).join("\n"));
  return Exit.Usage;
}

export async function main(args: readonly string[]): Promise<number> {
  if (args[0] === "completion") return await runCommands(ROOT, args);
  if (args[0] !== COMPLETE) return rejectCommand(args[0]!, args[1]);
  reportUnexpected("cairn completion");
  process.stdout.write(await completeCairn(args.slice(1)));
  return 0;
}
