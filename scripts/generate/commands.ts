// `npm run generate:docs`: writes docs/commands.md from the command tree behind `--help` and the shell completion, and
// from the server's flag table. With --check nothing is written, and the exit code says whether the file is up to date.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "../../src/cli/command.ts";
import { type Flag, listedFlags, placeholder, shownDefault } from "../../src/cli/flag.ts";
import { commonFlagsOf } from "../../src/cli/usage.ts";
import { cairnTree } from "../../src/completion.ts";
import { FLAGS, type FlagDefinition } from "../../src/config/flag-table.ts";
import { packageRoot } from "../../src/node/process/package-root.ts";

const PAGE = join(packageRoot(), "docs/commands.md");
const TREE = cairnTree();
const CAIRN_ONLY = " Cairn only.";

const HEAD = `# Commands

This page lists the commands and flags of \`cairn\`. \`cairn COMMAND --help\` prints the same texts, and
\`npm run generate:docs\` generates the page from them. \`etcdctl\` and \`etcdutl\` have the commands of etcd's tools, with
[few differences](differences.md).

A flag without a type is a switch; \`--flag=false\` turns it off. A value of the type \`strings\` is a list separated by
commas, and a flag of the type \`stringArray\` can be repeated. A \`duration\` is written like \`90s\` or \`1h30m\`.
Commands that can print JSON do so with \`--output json\`; \`etcdctl\` and \`etcdutl\` keep etcd's \`--write-out json\`.

A command exits with 0 if it has done its work or finished a dry run, with 1 if it has failed or found a problem, and with 2
if the command line is invalid. [The doctor](#cairn-doctor) and [the server](member-does-not-start.md) also use 2 in other cases.`;

const SERVE = `\`\`\`
cairn [serve] [flags]
\`\`\`

Starts a server, which is one member of a cluster. \`bin/etcd\` is the same server under etcd's name. Every flag is also an
environment variable: \`--data-dir\` is \`ETCD_DATA_DIR\`. With \`--config-file\`, all other flags and the environment are
ignored. \`--version\` prints the versions.`;

const ETCD_FLAGS = `These flags have etcd's names, and are shown with their defaults, unless those are empty or false.
\`cairn serve --help\` describes each flag, and [differences.md](differences.md) says where Cairn behaves differently,
and why it refuses \`--memory-mlock\`. The unsafe flags break guarantees of the consensus protocol: do not use them with data that you need.`;

const code = (text: string): string => `\`${text}\``;
const fenced = (text: string): string => `\`\`\`\n${text.replace(/^ {2}/gm, "")}\n\`\`\``;

function subcommands({ commands }: Command): Command[] {
  return commands.filter(({ available }) => available);
}

function descendants(command: Command): Command[] {
  return subcommands(command).flatMap((child) => [child, ...descendants(child)]);
}

/** A command with nothing but its summary is only a row in the table of its top-level command. */
function hasSection({ spec, parent }: Command): boolean {
  return parent === TREE || (spec.long ?? spec.example ?? spec.flags?.[0]) !== undefined;
}

function link(command: Command, text: string): string {
  if (!hasSection(command)) return code(text);
  return `[${code(text)}](#${command.path().replaceAll(" ", "-")})`;
}

/** A quoted command line, one of our commands, or a flag; or else a character that Markdown would take for markup. */
const MARKED = new RegExp(
  [
    '"((?:cairn|etcdctl) [^"\\n]{1,80})"',
    // A subcommand comes before its parent, so that the longest name matches.
    `((?:${descendants(TREE)
      .map((command) => command.path())
      .reverse()
      .join("|")})\\b(?: --[a-z][a-z-]*)?|--[a-z][a-z\\d-]*)`,
    "[*<[~]",
  ].join("|"),
  "g",
);

/** Converts a help text to Markdown. */
function prose(text: string): string {
  return text
    .replace(MARKED, (all, quoted?: string, name = quoted) => (name === undefined ? `\\${all}` : code(name)))
    .replace(/\bdocs\/([\w-]+\.md)/g, "[$1]($1)");
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [line(head), `|${"---|".repeat(head.length)}`, ...rows.map(line)].join("\n");
}

function flagTable(title: string, flags: readonly Flag[]): string[] {
  const rows = flags.map((flag) => {
    const { short, name } = flag.spec;
    const { name: type, usage } = placeholder(flag.spec);
    const written = `${short === undefined ? "" : `-${short}, `}--${name} ${type}`;
    return [code(written.trimEnd()), prose(usage + shownDefault(flag))];
  });
  return rows.length === 0 ? [] : [table([title, "Meaning"], rows)];
}

function flagSections(command: Command): string[] {
  const common = commonFlagsOf(command);
  const own = listedFlags(command.localFlags).filter(
    (flag) => flag.spec.name !== "help" && !common.includes(flag),
  );
  const isPassedOn = ({ spec }: Flag): boolean =>
    subcommands(command).length > 0 && command.spec.persistentFlags?.includes(spec) === true;
  const unshared = own.filter((flag) => !isPassedOn(flag));
  return [
    ...flagTable("Common flag", common),
    ...flagTable(common.length > 0 ? "Other flag" : "Flag", unshared),
    ...flagTable("Shared flag, for all subcommands", own.filter(isPassedOn)),
  ];
}

/** The command's name below `top`. It includes the arguments if no section shows them. */
function summaryOf(command: Command, top: Command): string {
  const words = hasSection(command) ? command.path() : usageOf(command);
  return words.slice(top.path().length + 1);
}

function usageOf({ parent, spec }: Command): string {
  return `${parent!.path()} ${spec.use}`;
}

function commandSection(command: Command, top: Command): string[] {
  const { use, short, long, example } = command.spec;
  const hasUsage = command.runnable && !use.endsWith("<subcommand>");
  const paragraphs = (long ?? `${short}.`).trim().split("\n\n");
  const children = descendants(command).filter(({ runnable }) => runnable);
  const rows = children.map((child) => [link(child, summaryOf(child, command)), prose(child.spec.short!)]);
  return [
    `${command === top ? "##" : "###"} ${command.path()}`,
    ...(hasUsage ? [fenced(usageOf(command))] : []),
    ...paragraphs.map((text) => (text.startsWith("  ") ? fenced(text) : prose(text))),
    ...(example === undefined ? [] : [example.includes("\n") ? "Examples:" : "Example:", fenced(example)]),
    ...(rows.length === 0 ? [] : [table(["Subcommand", "What it does"], rows)]),
    ...flagSections(command),
    ...(listedFlags(command.inheritedFlags).length > 0 && command.runnable
      ? [`It also takes the shared flags of ${link(top, top.path())}.`]
      : []),
    ...children.filter(hasSection).flatMap((child) => commandSection(child, top)),
  ];
}

function serveSection(): string[] {
  const own = FLAGS.filter(({ usage }) => usage.endsWith(CAIRN_ONLY));
  const withDefault = ({ name, default: value, shown = value }: FlagDefinition): string => {
    // --help shows one default under its name in Go, which cannot be typed.
    const text = shown.startsWith("math.") ? value : shown;
    return code(text === "" || text === "false" ? `--${name}` : `--${name}=${text}`);
  };
  const groups = new Map<string, string[]>();
  const ignored: string[] = [];
  for (const flag of FLAGS.filter((one) => !own.includes(one) && one.section !== "")) {
    if (flag.usage.startsWith("No effect:")) ignored.push(code(`--${flag.name}`));
    else groups.set(flag.section, [...(groups.get(flag.section) ?? []), withDefault(flag)]);
  }
  groups.set("Accepted, but without effect", ignored);
  const ownRows = own.map(({ name, kind, default: value, usage }) => [
    code(kind === "bool" ? `--${name}` : `--${name} string`),
    prose(usage.slice(0, -CAIRN_ONLY.length)) +
      (kind === "bool" || value === "" ? "" : ` Default: ${code(value)}.`),
  ]);
  const etcdRows = [...groups].map(([title, flags]) => [title, flags.join(", ")]);
  return [
    ...["## cairn serve", SERVE],
    ...["### Cairn's own flags", table(["Flag", "Meaning"], ownRows)],
    ...["### etcd's flags", ETCD_FLAGS, table(["Subject", "Flags"], etcdRows)],
  ];
}

function page(): string {
  const [serve, ...tools] = subcommands(TREE) as [Command, ...Command[]];
  tools.sort((a, b) => (a.name < b.name ? -1 : 1));
  const contents = [serve, ...tools].map((command) => [
    link(command, command.name),
    prose(command.spec.short!),
    subcommands(command)
      .map((child) => link(child, child.name))
      .join(", "),
  ]);
  return `${[
    HEAD,
    table(["Command", "What it does", "Subcommands"], contents),
    ...serveSection(),
    ...tools.flatMap((tool) => commandSection(tool, tool)),
  ].join("\n\n")}\n`;
}

if (!process.argv.includes("--check")) writeFileSync(PAGE, page());
else if (readFileSync(PAGE, "utf8") !== page()) {
  process.stderr.write("docs/commands.md is not up to date. Run: npm run generate:docs\n");
  process.exitCode = 3;
}
