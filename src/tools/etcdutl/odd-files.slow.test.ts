// Goal: for missing files, directories, empty files and random bytes, etcdutl reports an error and never a stack trace.
// Method: every command with such files. Exit codes and texts are those of the real etcdutl 3.7.4; where etcdutl
// panics, only the exit code is compared.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { commandTree } from "../../cli/execute.ts";
import { assertReadable, firstError, leaves, runLines } from "../../cli/testing/run-lines.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { ETCDUTL } from "./commands.ts";

const PROGRAM = ["etcdutl", "runEtcdutl"] as const;
const directory = temporaryDirectory();
const [folder, noise, empty, missing, data] = ["folder", "noise", "empty", "missing", "data"].map((name) =>
  join(directory, name),
) as [string, string, string, string, string];
mkdirSync(folder);
writeFileSync(empty, "");
writeFileSync(noise, Buffer.alloc(40_000, 7));
mkdirSync(join(data, "member/snap"), { recursive: true });
writeFileSync(join(data, "member/snap/db"), Buffer.alloc(40_000, 7));

const LINES: readonly (readonly [readonly string[], string])[] = [
  [["snapshot", "status", folder], "1 Error: invalid database"],
  [["snapshot", "status", missing], `1 Error: stat ${missing}: no such file or directory`],
  [["snapshot", "status", noise], "1 Error: invalid database"],
  [["snapshot", "status", "a", "b"], "128 Error: snapshot status requires exactly one argument"],
  [["hashkv", folder], "2 "],
  [["hashkv", missing], `1 Error: stat ${missing}: no such file or directory`],
  [["hashkv", noise], "2 "],
  [["snapshot", "restore", folder, "--data-dir=o1"], `1 Error: read ${folder}: is a directory`],
  [["snapshot", "restore", missing, "--data-dir=o2"], `1 Error: open ${missing}: no such file or directory`],
  [
    ["snapshot", "restore", noise, "--data-dir=o3"],
    "1 Error: snapshot missing hash but --skip-hash-check=false",
  ],
  [["snapshot", "restore", noise, "--data-dir=o4", "--skip-hash-check"], "2 "],
  [
    ["defrag", `--data-dir=${missing}`],
    `1 Error: Failed to defragment etcd data[${missing}] (stat ${missing}/member/snap/db: no such file or directory)`,
  ],
  [
    ["defrag", `--data-dir=${empty}`],
    `1 Error: Failed to defragment etcd data[${empty}] (stat ${empty}/member/snap/db: not a directory)`,
  ],
  [["defrag", `--data-dir=${data}`], "2 "],
  [["migrate", `--data-dir=${data}`, "--target-version=3.6"], "2 "],
  [
    ["migrate", `--data-dir=${data}`, "--target-version=x"],
    '128 Error: wrong target version format, expected "X.Y", got "x"',
  ],
  [
    ["migrate", `--data-dir=${missing}`, "--target-version=3.6"],
    `1 Error: stat ${missing}/member/snap/db: no such file or directory`,
  ],
];

test("odd files have the real etcdutl's exit code and error text", () => {
  const results = runLines(
    PROGRAM,
    LINES.map(([args]) => args),
  );
  results.forEach((result, at) => {
    assertReadable(result);
    const error = result.stderr.split("\n").find((line) => line.startsWith("Error: ")) ?? firstError(result);
    assert.ok(
      `${result.code} ${error}`.startsWith(LINES[at]![1]),
      `${result.args.join(" ")}\n${result.code} ${error}`,
    );
  });
});

test("no command prints a stack trace for an odd flag value", () => {
  const values = ["", "x", "-1", "99999999999999999999", "a b", folder, missing, empty, noise];
  const lines = leaves(commandTree(ETCDUTL)).flatMap((command) => {
    const path = command.path().split(" ").slice(1);
    const flags = command.localFlags.map(({ spec }) => spec.name).filter((name) => name !== "help");
    const alone = values.map((value) => [...path, value]);
    return [
      path,
      ...alone,
      ...flags.flatMap((flag) => values.map((value) => [...path, `--${flag}=${value}`, noise])),
    ];
  });
  for (const result of runLines(PROGRAM, lines)) assertReadable(result);
});
