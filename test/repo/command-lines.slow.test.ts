// Goal: each command and flag that a document, a deployment file or a printed message names exists and is in `--help`,
// and the commands of `cairn` share one vocabulary. Method: find the command lines in the files' text, and look them up
// in the command trees. Decision records and the changelog may name what is gone.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join, sep } from "node:path";
import { test } from "node:test";
import type { Command } from "../../src/cli/command.ts";
import { commandTree } from "../../src/cli/execute.ts";
import { listedFlags } from "../../src/cli/flag.ts";
import { commonFlagsOf } from "../../src/cli/usage.ts";
import { cairnTree } from "../../src/completion.ts";
import { builtFile, projectFile } from "../../src/node/testing/project-files.ts";
import { GATEWAY } from "../../src/server/proxy/gateway.ts";
import { GRPC_PROXY } from "../../src/server/proxy/grpc-proxy.ts";
import { etcdctl } from "../../src/tools/etcdctl/commands.ts";
import { ETCDUTL } from "../../src/tools/etcdutl/commands.ts";
import { serverArgs } from "../../src/tools/host/settings/flags.ts";

const ROOT = projectFile("/");
const CAIRN = cairnTree();
const PROGRAMS: Readonly<Record<string, Command>> = {
  cairn: CAIRN,
  etcdctl: commandTree(etcdctl),
  etcdutl: commandTree(ETCDUTL),
};
/** More flags than this are too many to read through. */
const UNSORTED_FLAGS_MAX = 8;

/** A command line ends with its quotes or its sentence, or where the shell or another program takes over. */
const COMMAND_LINE =
  /(?<![\w.:=-]|Bytes\(`)(cairn|etcdctl|etcdutl) (.*?)(?=[`"'|;#)]|&&|[.,:](?:\s|$)| -- | (?:cairn|etcdctl|etcdutl|kubectl) |$)/gm;

/** Flags of Kubernetes, k3s, Helm, Node and older versions of etcd, and patterns such as `--journal-*`. */
const OTHER_FLAGS =
  /^(etcd-|experimental-|max-\w+-space-size$)|-$|^(flag|server|follow|dry-run|cluster-init|client-ca-file|set|wait|reuse-values|enable-v2|encryption-provider-config|exec)$/;
const PLAIN_WORD = /^[a-z][a-z-]*$/;

function textFiles(): string[] {
  const nested = ["docs", "deploy", "src", "bin"].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).map(
      (name) => `${folder}/${name.replaceAll(sep, "/")}`,
    ),
  );
  return [...readdirSync(ROOT), ...nested].filter(
    (path) =>
      /\.(md|tsx?|yaml|txt|tpl|service|json)$|^bin\/cairn$/.test(path) &&
      !/\.test\.|\/(testing|testdata|generated|decisions)\/|^(CHANGELOG|package)/.test(path),
  );
}

function descendants(command: Command): Command[] {
  return command.commands.filter(({ available }) => available).flatMap((one) => [one, ...descendants(one)]);
}

/** `isCode` is false for a sentence, in which any word can follow the name of a command. */
function mistakesIn(program: string, line: string, isCode: boolean): string[] {
  const words = line.split(/\s+/).filter(Boolean);
  let command = PROGRAMS[program]!;
  if (command === CAIRN && words[0]?.startsWith("--") && isCode) command = CAIRN.child("serve")!;
  for (const [at, word] of words.entries()) {
    // etcd's tools also accept the beginning of a command's name, as in `etcdctl compact`.
    const child =
      program === "cairn" ? command.commands.find(({ name }) => name === word) : command.child(word);
    if (child !== undefined) command = child;
    else if (command.commands.length > 0 && ![word, words[at - 1]].some((one) => one?.startsWith("-"))) {
      const isSentence =
        !isCode || /^(and|or|under|always)$/.test(word) || PLAIN_WORD.test(words[at + 1] ?? "");
      return isSentence || !PLAIN_WORD.test(word) ? [] : [`${command.path()} has no command "${word}"`];
    }
  }
  if (command === CAIRN) return [];
  const mistakes: string[] = [];
  for (const name of line.match(/(?<=(?:^|[\s[(])--)[a-z][a-z\d-]*/g) ?? []) {
    const flag = command.flags.lookup(name);
    // etcdctl lists its global flags under `etcdctl options`.
    const isListed = flag !== undefined && (flag.spec.hidden !== true || program !== "cairn");
    if (!isListed && name !== "version") mistakes.push(`${command.path()} has no flag --${name}`);
  }
  return mistakes;
}

function mistakesOf(text: string): string[] {
  const joined = text.replaceAll("\\\n", " ").replace(/\$\{[^{}]*\}/g, "VALUE");
  return [...joined.matchAll(COMMAND_LINE)].flatMap(({ 1: program, 2: line, index }) =>
    mistakesIn(
      program!,
      line!,
      /(^|[\n`"']) *(sudo |bin\/)?$/.test(joined.slice(Math.max(0, index - 12), index)),
    ),
  );
}

test("each command and flag in the documents and in printed advice exists, and is in the help", () => {
  const wrong = textFiles().flatMap((path) =>
    mistakesOf(readFileSync(join(ROOT, path), "utf8")).map((mistake) => `${path}: ${mistake}`),
  );
  assert.deepEqual([...new Set(wrong)], []);
});

test("each flag that a guide names by itself belongs to one of our programs, or to a known other one", () => {
  const own = [...Object.values(PROGRAMS), commandTree(GRPC_PROXY), commandTree(GATEWAY)]
    .flatMap(descendants)
    .flatMap(({ flags }) => flags.all().map(({ spec }) => spec.name));
  const wrong = textFiles()
    .filter((path) => /^(README|docs\/.*)\.md$/.test(path) && !/test-suite|simulations|benchmarks/.test(path))
    .flatMap((path) =>
      (readFileSync(join(ROOT, path), "utf8").match(/(?<=`--)[a-z][a-z\d-]*/g) ?? [])
        .filter((name) => !own.includes(name) && !OTHER_FLAGS.test(name))
        .map((name) => `${path}: --${name}`),
    );
  assert.deepEqual(wrong, []);
});

test("unknown commands, and unknown or hidden flags, are found in code blocks and in sentences", () => {
  for (const [text, ...expected] of [
    ["cairn backup release --store /backup", 'cairn backup has no command "release"'],
    ["Run `cairn rollback`.", 'cairn has no command "rollback"'],
    ["cairn restore --store s \\\n  --namespace shop", "cairn restore has no flag --namespace"],
    ["so run cairn restore a.db with --mark-compacted.", "cairn restore has no flag --mark-compacted"],
    ["etcdctl --endpoints a member list --json", "etcdctl member list has no flag --json"],
    ["cairn doctor --all -- kubectl get pods --watch-only"],
    ["Run cairn doctor on the node, and then kubeadm with --config."],
  ])
    assert.deepEqual(mistakesOf(text!), expected, text);
});

test("a wrong guess leads to the right command", () => {
  for (const [line, advice] of [
    ["doctr", /Did you mean cairn doctor\?/],
    ["restore --namespace shop", /use cairn restore-keys/],
    ["restore a.db --dry-run", /Without --apply/],
    ["member add m4", /Run it on the member's node/],
    ["member list -w json", /--output json/],
  ] as const) {
    const { status, stderr } = spawnSync(process.execPath, [builtFile("bin/cairn"), ...line.split(" ")], {
      encoding: "utf8",
    });
    assert.equal(status, 2, line);
    assert.match(stderr, advice);
  }
});

test("a tool whose flags come first is not taken for a running member", () => {
  for (const { name } of CAIRN.commands) {
    assert.equal(serverArgs(["cairn", "--data-dir", "d", name]) !== undefined, name === "serve", name);
    assert.deepEqual(serverArgs(["cairn", "--name", name]), ["--name", name]);
  }
});

test("a command with many flags names the common ones", () => {
  for (const command of descendants(CAIRN).filter(
    ({ name, commands }) => name !== "serve" && (commands.length === 0 || name === "doctor"),
  )) {
    const isLong = listedFlags(command.flags.all()).length > UNSORTED_FLAGS_MAX;
    assert.ok(!isLong || commonFlagsOf(command).length > 0, command.path());
  }
});

test("--key and --user always log in, and the format is always chosen with --output or -o", () => {
  for (const command of descendants(CAIRN)) {
    const has = (name: string): boolean => command.flags.lookup(name) !== undefined;
    assert.equal(has("key"), has("cert"), command.path());
    assert.equal(has("user"), has("password"), command.path());
    assert.ok(!has("json"), command.path());
    assert.equal(command.flags.lookupShort("o"), command.flags.lookup("output"), command.path());
  }
});
