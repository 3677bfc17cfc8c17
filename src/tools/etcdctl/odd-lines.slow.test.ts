// Goal: etcdctl handles any arguments like the real one, and never with a stack trace. Method: every command with
// missing, odd and too many arguments. testdata/odd-lines.txt holds the exit codes and first errors of the real etcdctl
// 3.7.4. Every command is also run with odd endpoints.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { commandTree } from "../../cli/execute.ts";
import { assertReadable, firstError, leaves, runLines } from "../../cli/testing/run-lines.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { etcdctl } from "./commands.ts";

const PROGRAM = ["etcdctl", "main"] as const;
const TABLE = projectFile("src/tools/etcdctl/testdata/odd-lines.txt");
const LIMITS = ["--command-timeout=20ms", "--dial-timeout=20ms"];
/** No server listens on this endpoint. */
const NOWHERE = ["--endpoints=127.0.0.1:1", ...LIMITS];

const ENDPOINTS: readonly (readonly [string, string])[] = [
  [":1", "dial tcp :1: connect: connection refused"],
  ["http://", "dial tcp: missing address"],
  ["[::1", "dial tcp: address [::1: missing ']' in address"],
  ["unix:", "dial unix: missing address"],
  ["a b", "dial tcp: address a b: missing port in address"],
  ["127.0.0.1:99999", "dial tcp: address 99999: invalid port"],
];

test("odd arguments have the real etcdctl's exit code and error message", () => {
  const rows = readFileSync(TABLE, "utf8").trimEnd().split("\n");
  const expected = rows.filter((_, at) => at % 2 === 1).map((row) => row.trim());
  const lines = rows
    .filter((_, at) => at % 2 === 0)
    .map((row) => row.split(" ").map((word) => (word === '""' ? "" : word)));
  const results = runLines(
    PROGRAM,
    lines.map((args) => [...args, ...NOWHERE]),
  );
  results.forEach((result, at) => {
    assertReadable(result);
    assert.equal(`${result.code} ${firstError(result)}`.trimEnd(), expected[at], result.args.join(" "));
  });
});

test("no command prints a stack trace for an odd endpoint, and each reports the reason", () => {
  const [first, ...others] = ENDPOINTS.map(([endpoint]) => [`--endpoints=${endpoint}`, ...LIMITS]);
  const commands = leaves(commandTree(etcdctl)).map((command) => command.path().split(" ").slice(1));
  // Some commands never finish, as in etcdctl. A stack trace would appear immediately.
  const every = commands.map((args) => [...args, ...first!, "-w", "json", "1"]);
  for (const result of runLines(PROGRAM, every, 200)) assertReadable(result);
  const lines = [
    ...others.map((endpoint) => ["endpoint", "status", ...endpoint, "-w", "json"]),
    ...others.map((endpoint) => ["get", "a", ...endpoint]),
    ["endpoint", "health", "--endpoints=", ...LIMITS],
    ["move-leader", "1", "--endpoints=", ...LIMITS],
  ];
  const results = runLines(PROGRAM, lines);
  for (const result of results) assertReadable(result);
  assert.equal(firstError(results.at(-1)!), "Error: etcdclient: no available endpoints");
  for (const [endpoint, reason] of ENDPOINTS.slice(1)) {
    const get = results.find(({ args }) => args[0] === "get" && args.includes(`--endpoints=${endpoint}`))!;
    assert.ok(get.stderr.includes(reason), get.stderr);
    assert.equal(get.code, 1);
  }
});

/** Endpoints, and the end of the error text of etcdctl 3.7.4. */
const UNPARSABLE: readonly (readonly [string, string])[] = [
  ["%zz", '/%zz": invalid URL escape "%zz"'],
  ["http://x/%", '/x/%": invalid URL escape "%"'],
  ["a#%4", '/a#%4": invalid URL escape "%4"'],
  ["a#b#%z\u00e9", '/a#b#%z\u00e9": invalid URL escape "%z\\xc3"'],
  ["a\u0001b", '/a\\x01b": net/url: invalid control character in URL'],
  ["%zz,127.0.0.1:1", '/%zz": invalid URL escape "%zz"'],
];

test("an endpoint that grpc-go cannot parse has etcdctl's exit codes and error message", () => {
  const lines = [
    ...UNPARSABLE.map(([endpoint]) => ["get", "a", `--endpoints=${endpoint}`, ...LIMITS]),
    ...["endpoint status", "endpoint hashkv", "member list", "defrag", "watch a", "lock a"].map((args) => [
      ...args.split(" "),
      "--endpoints=%zz",
    ]),
    ["snapshot", "save", "x", "--endpoints=%zz"],
    ["endpoint", "status", "--cluster", "--endpoints=%zz"],
    ["endpoint", "health", "--endpoints=%zz"],
    ["get", "a", "--endpoints=127.0.0.1:1,%zz", ...LIMITS],
    ["get", "a", "--endpoints=a?%zz", ...LIMITS],
  ];
  const results = runLines(PROGRAM, lines);
  UNPARSABLE.forEach(([endpoint, text], at) => {
    assert.match(results[at]!.stderr, /^Error: parse "dns:\/\/\/etcd-endpoints:\/\/0x/, endpoint);
    assert.ok(results[at]!.stderr.trimEnd().endsWith(text), results[at]!.stderr);
  });
  const codes = results.map(({ code }) => code);
  assert.deepEqual(codes, [...Array(12).fill(2), 5, 1, 1, 1, 1]);
  assert.match(results.at(-3)!.stderr, /^%zz is unhealthy: failed to commit proposal: parse "dns:/);
});
