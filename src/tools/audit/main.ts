// `cairn audit`: searches the audit logs of one or more members. It only reads files.

import { countOf } from "../../base/count-of.ts";
import type { CommandSpec, Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { outputFlag, wantsJson } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, choice, repeatable, string, uint32 } from "../../cli/specs.ts";
import { KINDS } from "../../service/audit/line.ts";
import { STORE_FLAGS } from "../backup/store/flags.ts";
import { auditFiles, localMember } from "./files.ts";
import { filterOf } from "./filter.ts";
import { lineText, notes } from "./report.ts";
import { search } from "./search.ts";
import { restoreCommand, undoAllText } from "./undo.ts";

const LONG = `
Shows who has read, written or deleted keys, based on the logs that members write with
--audit-log-path. Without FILE, it reads the log of the member on this machine.

Each member records only the requests that it has received, so pass the files of all members.
Rotated files next to a FILE are read too, even if compressed. Pass a directory to read every file
in it, or - to read standard input.

With --since and --until, it also shows the watches that were opened earlier and were still open.

For a deletion, it prints a dry-run command for cairn restore-keys, which brings the keys back from
a backup. It changes nothing itself. In --exact-key and --prefix, \\xNN is a byte, and a backslash
is written twice. --output json prints the lines as they are in the files.`;

export const ROOT: CommandSpec = {
  use: "cairn",
  short: "Cairn, a server compatible with etcd",
  commands: [
    {
      use: "audit [FILE]...",
      short: "Shows who has read, written or deleted keys",
      long: LONG,
      example: `  cairn audit --exact-key /registry/secrets/shop/db
  cairn audit a/audit.log b/audit.log c/audit.log --prefix /shop/ --deletions
  cairn audit --by-user admin --since 2h`,
      flags: [
        repeatable("exact-key", "only requests that touch this key, directly or through a range"),
        repeatable("prefix", "only requests that include a key with this prefix"),
        repeatable("by-user", "only requests from this user or certificate common name"),
        choice("kind", `only requests of this kind: ${KINDS.join(", ")}`, KINDS),
        bool("deletions", "only requests that have deleted keys"),
        string("since", "only from this time on: 2026-03-01T09:30:00Z, or a duration such as 2h"),
        string("until", "only up to this time, in the same format as --since"),
        string(
          "revision",
          "only the write that created this revision, or the writes in the range FIRST..LAST",
        ),
        uint32("limit", "show this many of the newest requests; 0 shows all", 100),
        outputFlag(),
        ...STORE_FLAGS.map((flag) => ({ ...flag, usage: `for the printed commands: ${flag.usage}` })),
      ],
      commonFlags: ["exact-key", "prefix", "by-user", "deletions", "since"],
      hints: {
        key: "To search for a key, use --exact-key.",
        user: "To search for a user, use --by-user.",
      },
      run: audit,
    },
  ],
};

async function audit({ args, flags, output }: Invocation): Promise<void> {
  const filter = filterOf(flags, Date.now());
  const isJson = wantsJson(flags);
  const member = await localMember();
  const files = auditFiles(args, member);
  const progress = (done: number): void => {
    if (process.stderr.isTTY && files.length > 1)
      process.stderr.write(
        `\r\x1b[K${done < files.length ? `reading file ${done + 1} of ${files.length}` : ""}`,
      );
  };
  const found = await search(files, filter, flags.number("limit") || Number.POSITIVE_INFINITY, progress);
  // An empty result must not look like proof that nothing has happened.
  if (found.members.size === 0) {
    const advice = "Name a member's --audit-log-path. By default, it records no reads";
    fail(
      Exit.Error,
      [
        `there are no audit lines in ${args.join(", ") || files.at(-1)}. ${advice}`,
        ...notes(found, false),
      ].join("\n"),
    );
  }
  if (isJson) {
    for (const { text } of found.matches) output.out(`${text}\n`);
    for (const note of notes(found, false)) output.err(`${note}\n`);
    return;
  }
  const restore = restoreCommand(flags, member);
  const lines = found.matches.map(({ line }) => line);
  for (const match of found.matches) output.out(`${lineText(match, found.grants, restore)}\n`);
  if (lines.length === 0) output.out(`No request matches, among ${countOf(found.requests, "request")}.\n`);
  for (const note of [...undoAllText(lines, restore), ...notes(found, true)]) output.out(`\n${note}\n`);
}

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
