// Goal: completion offers exactly what the programs accept. Method: compare it with their help texts, lists
// and parsers, and press Tab in a real bash. zsh and fish are in interop/cases/clients/completion.ts.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { runLines } from "./cli/testing/run-lines.ts";
import { COMPLETED_LINES, completeInShell } from "./cli/testing/shells.ts";
import { completeCairn } from "./completion.ts";
import { FLAGS } from "./config/flag-table.ts";
import { parseConfig } from "./config/parse.ts";
import { linuxOnly } from "./node/testing/other-systems.ts";
import { builtFile } from "./node/testing/project-files.ts";
import { allFindings } from "./tools/doctor/rules/findings/all.ts";
import { LESSONS } from "./tools/lab/lessons/all.ts";

const BIN = builtFile("bin");

const cairn = (...words: string[]): string => execFileSync(`${BIN}/cairn`, words, { encoding: "utf8" });
const sorted = (words: readonly string[] | null): string[] => [...new Set(words)].sort();

async function offered(line: string): Promise<string[]> {
  return sorted((await completeCairn(line.split(" "))).match(/^[^:\t\n]+/gm));
}

test("the commands are those of cairn --help, and their subcommands and flags those of their help", async () => {
  const commands = await offered("");
  assert.deepEqual(commands, sorted(cairn("--help").match(/(?<=^ {2})[a-z-]+/gm)));
  for (const command of commands.filter((name) => name !== "serve")) {
    const children = (await offered(`${command} `)).filter(() => command !== "completion");
    const paths = [[command], ...children.map((child) => [command, child])];
    const helps = runLines(
      [command, "main"],
      paths.map((path) => [...path, "--help"]),
    );
    const listed = /^Available Commands:\n(.*?)\n\n/ms.exec(helps[0]!.stdout)?.[1] ?? "";
    assert.deepEqual(children, sorted(listed.match(/(?<=^ {2})\S+/gm)), command);
    for (const [at, path] of paths.entries()) {
      const flags = helps[at]!.stdout.match(/(?<=^ {2}(-\w,| {3}) )--[\w-]+/gm);
      assert.deepEqual(await offered(`${path.join(" ")} --`), sorted(flags), path.join(" "));
    }
  }
});

test("cairn refers to etcdctl for the commands that only etcdctl has", () => {
  const help = execFileSync(`${BIN}/etcdctl`, ["--help"], { encoding: "utf8" });
  const commands = help
    .slice(help.indexOf("Key-value"), help.indexOf("Utility"))
    .match(/(?<=^ {2})[a-z-]+/gm)!;
  for (const command of commands.filter((name) => name !== "member" && name !== "downgrade"))
    assert.match(
      spawnSync(`${BIN}/cairn`, [command], { encoding: "utf8" }).stderr,
      /is an etcdctl command/,
      command,
    );
});

test("the server's flags are completed with and without serve", async () => {
  const flags = sorted(["--help", ...FLAGS.map(({ name }) => `--${name}`)]);
  for (const line of ["--", "serve --", "--name doctor --"]) assert.deepEqual(await offered(line), flags);
  assert.deepEqual(await offered("--name a "), []);
});

test("the server accepts each value that is offered", async () => {
  const kindOf = (flag: string, value: string): string =>
    parseConfig({
      args: ["cairn", `--${flag}=${value}`, "--auto-compaction-retention=1", "--journal-url=postgres://db/a"],
      environment: {},
      readFile: () => "",
      defaultHost: () => ({ host: "192.0.2.7" }),
      isTerminal: false,
    }).kind;
  // The parser itself reads the choices of the other kinds.
  for (const { name, choices, default: usual } of FLAGS.filter(({ kind }) => kind === "string")) {
    assert.deepEqual(await offered(`--${name} `), sorted(choices));
    for (const value of choices) assert.equal(kindOf(name, value), kindOf(name, usual), `--${name}=${value}`);
  }
  assert.notEqual(kindOf("log-level", "loud"), kindOf("log-level", "info"));
});

test("lessons, members and findings are completed where they are expected", async () => {
  const lessons = sorted(LESSONS.map(({ name }) => name));
  assert.deepEqual(await offered("lab start --seed 1 "), lessons);
  assert.deepEqual(await offered("lab start quorum-lost "), []);
  assert.deepEqual(await offered("lab run quorum-lost "), lessons);
  assert.deepEqual(await offered("lab member stop "), ["m1", "m2", "m3"]);
  assert.deepEqual(await offered("doctor explain "), sorted(allFindings().map(({ id }) => id)));
  assert.deepEqual(await offered("doctor --watch=f"), ["--watch=false"]);
});

test("Tab completes lines in a real bash", linuxOnly("script(1) and a current bash"), async () => {
  assert.deepEqual(
    await completeInShell("bash", BIN),
    COMPLETED_LINES.map(([, line]) => line),
  );
});
