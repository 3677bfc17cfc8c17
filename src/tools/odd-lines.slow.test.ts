// Goal: for odd input the `cairn` commands fail with a message that says what to change, and never with a
// stack trace. Method: each command with missing, odd and too many arguments, odd files and odd endpoints.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runLines } from "../cli/testing/run-lines.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";

const directory = temporaryDirectory();
const [folder, noise, empty, missing, data] = ["folder", "noise", "empty", "missing", "data"].map((name) =>
  join(directory, name),
) as [string, string, string, string, string];
mkdirSync(folder);
writeFileSync(empty, "");
writeFileSync(noise, Buffer.alloc(40_000, 7));
mkdirSync(join(data, "member/cairn"), { recursive: true });
writeFileSync(join(data, "member/cairn/MANIFEST"), Buffer.alloc(4000, 7));

const FILES = [folder, noise, empty, missing, data];
const NOWHERE = ["--endpoints=127.0.0.1:1", "--command-timeout=20ms", "--dial-timeout=20ms"];
const LOOK = ["--endpoints=127.0.0.1:1", "--timeout=100ms"];

type Line = readonly string[];

const ENTRY: readonly Line[] = [
  ["x"],
  ["show"],
  ["skip"],
  ["show", "--nosuch"],
  ...[...FILES, ""].flatMap((file) => [
    ["show", "--data-dir", file],
    ["skip", "--data-dir", file, "--index=1", "--force"],
    ["show", "--data-dir", folder, "--wal-dir", file],
  ]),
  ["show", "--data-dir", data, "--index=x"],
  ["show", "--data-dir", data, "--index=-1"],
];

const JOIN: readonly Line[] = [
  [],
  ["x"],
  ["--nosuch"],
  ...[...FILES, ""].map((file) => ["--data-dir", file, ...NOWHERE]),
  ...FILES.map((file) => ["--data-dir", file, "--name=5", ...NOWHERE]),
  ...FILES.map((file) => ["--data-dir", data, "--cacert", file, ...NOWHERE]),
  ...FILES.map((file) => ["--data-dir", data, "--cert", file, "--key", file, ...NOWHERE]),
  ["--data-dir", data, "--name=xyz", ...NOWHERE],
  ...["%zz", "", "a b", "http://", "[::1"].map((endpoint) => [
    "--data-dir",
    data,
    "--name=5",
    "--command-timeout=20ms",
    "--dial-timeout=20ms",
    `--endpoints=${endpoint}`,
  ]),
];

const DOCTOR: readonly Line[] = [
  ["x"],
  ["--nosuch"],
  ["--output=xml"],
  ["explain", "nosuch"],
  ["collect"],
  ["list", "x"],
  ["--timeout=x"],
  ...FILES.map((file) => ["--from", file]),
  ...FILES.map((file) => ["--cert", file, "--key", file, ...LOOK]),
  ...FILES.map((file) => ["--data-dir", file, "--log-file", file, "--backup-dir", file, ...LOOK]),
  ...FILES.map((file) => ["--kubeconfig", file, "--timeout=100ms"]),
  ...["%zz", "a b", "http://", "[::1"].map((endpoint) => [`--endpoints=${endpoint}`, "--timeout=100ms"]),
  ...["%zz", "x:1", "http://%zz"].map((url) => [`--prometheus=${url}`, ...LOOK]),
  ["collect", folder, ...LOOK],
  ["collect", join(missing, "x"), ...LOOK],
];

const LAB: readonly Line[] = [
  ["x"],
  ["--nosuch"],
  ["start"],
  ["start", "nosuch"],
  ["list", "x"],
  ["run"],
  ["run", "nosuch"],
  ["repair"],
  ["repair", "nosuch"],
  ["member", "x"],
  ["member", "start"],
  ...["status", "hint", "check", "solve"].flatMap((name) => FILES.map((file) => [name, "--dir", file])),
  ...FILES.map((file) => ["member", "logs", "m1", "--dir", file]),
  ["start", "quorum-lost", "--dir", empty, "--etcd", missing],
];

const AUDIT: readonly Line[] = [
  ...["--since=x", "--until=", "--revision=..", "--kind=x", "--limit=-1"].map((flag) => [empty, flag]),
  ...FILES.map((file) => [file]),
];

const CERT: readonly Line[] = [
  ["x"],
  ["issue"],
  ["issue", "../x"],
  ["issue", "a", "--hosts=https://a:1"],
  ["rotate-ca", "x"],
  ["list", "https://127.0.0.1:1"],
  ...FILES.flatMap((file) => [
    ["list", file],
    ["list", "--dir", file],
    ["renew", file],
    ["renew", "--config-file", file],
    ["issue", "a", "--ca", file],
  ]),
  ["create-ca", "--dir", empty],
];

const COMMANDS: readonly (readonly [string, readonly Line[]])[] = [
  ["audit", AUDIT],
  ["cert", CERT],
  ["entry", ENTRY],
  // Without the name, a line that has no --data-dir would act on a real member of this machine.
  ["member", JOIN.map((args) => ["join", "--apply", "--name=no-such-member", ...args])],
  ["doctor", DOCTOR],
  ["lab", LAB],
];

/** Matches a next step in a message: a flag, a command, or the kind of file that is needed. */
const NEXT_STEP = /--[a-z]|cairn [a-z]|etcdctl [a-z]|certificate/;

for (const [name, lines] of COMMANDS) {
  test(`cairn ${name} explains odd input`, () => {
    const program = [name, "main"] as const;
    const results = runLines(
      program,
      lines.map((args) => [name, ...args]),
    );
    for (const { args, code, stdout, stderr } of results) {
      const [line, text] = [args.join(" "), stdout + stderr];
      assert.ok(typeof code === "number" && code > 0, `${line}: ${code}\n${text}`);
      assert.doesNotMatch(text, /\n\s+at .*:\d+:\d+|unexpected error/, line);
      const isNamed = FILES.some((file) => args.includes(file) && text.includes(file));
      assert.ok(isNamed || NEXT_STEP.test(text), `${line} says no next step:\n${text}`);
    }
  });
}
