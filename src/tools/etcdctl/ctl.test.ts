// Goal: etcdctl's output and input formats are those of the real one (3.7.1), and so are the requests of its
// commands. Method: single functions, and whole command lines against a fake cluster, for which this file needs its own
// process. interop/ctl-compare/run compares whole commands on a real cluster.

import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { goQuoteBytes } from "../../base/go/quote.ts";
import { complete } from "../../cli/completion.ts";
import { commandTree } from "../../cli/execute.ts";
import { FlagSet } from "../../cli/flag-set.ts";
import { hexBytes, hexIdPadded, hexLease, parseInt64, parseUint64, scanQuoted } from "../../cli/format.ts";
import { watchFlags } from "../../cli/specs.ts";
import { drawTable } from "../../cli/table.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { createStatusResponse } from "../../wire/generated/etcdserverpb.ts";
import { etcdctl } from "./commands.ts";
import { jsonMessage, jsonString } from "./json.ts";
import { parseCompare } from "./run/txn.ts";
import { parseWatchArguments, type WatchArguments } from "./run/watch-arguments.ts";
import { splitArgs } from "./split-args.ts";
import { transcript } from "./testing/transcript.ts";

/** Returns the command lines of a file, each with the indented line below it. */
function casesOf(path: string): { line: string; expected: string | undefined }[] {
  const cases = [...fs.readFileSync(path, "utf8").matchAll(/^(\S.*)\n(?: {2}(.*))?/gm)];
  assert.ok(cases.length > 100);
  return cases.map(([, line, expected]) => ({ line: line!, expected }));
}

test("each command line sends the recorded requests, and has the recorded output and exit code", async () => {
  const path = projectFile("src/tools/etcdctl/testdata/requests.txt");
  let updated = "";
  for (const { line, expected } of casesOf(path)) {
    const actual = await transcript(line);
    if (process.env["UPDATE"]) updated += `${line}\n  ${actual}\n`;
    else assert.deepEqual({ line, result: actual }, { line, result: expected });
  }
  if (updated !== "") fs.writeFileSync(path, updated);
});

test("wrong arguments are refused as in the real etcdctl, before any request", async () => {
  for (const { line, expected } of casesOf(projectFile("src/tools/etcdctl/testdata/odd-lines.txt"))) {
    if (!expected!.startsWith("128 Error: ") || /99999|c d e/.test(line)) continue;
    assert.equal(await transcript(line), `=> «${expected!.slice(4)}⏎» [128]`, line);
  }
});

test("snapshot save replaces a file only with a complete download from one member", async () => {
  const directory = temporaryDirectory({ db: "old", other: "kept" });
  const path = join(directory, "db");
  const contents = () =>
    fs.readdirSync(directory).map((name) => fs.readFileSync(join(directory, name), "utf8"));
  for (const endpoints of ["down", "broken", "empty", "leader,follower"]) {
    assert.match(await transcript(`snapshot save '${path}' --endpoints=${endpoints}`), /» \[5\]$/);
    assert.deepEqual(contents(), ["old", "kept"]);
  }
  for (const [flag, request] of [
    ["", "Snapshot{}"],
    ["--command-timeout 2s", "Snapshot{}@2000"],
  ]) {
    fs.linkSync(join(directory, "other"), `${path}.part`);
    const printed = `Snapshot saved at ${path}⏎Server version 3.7.0⏎`;
    assert.equal(await transcript(`snapshot save '${path}' ${flag}`), `${request} => ${printed}`);
    assert.deepEqual(contents(), ["d".repeat(512) + "h".repeat(32), "kept"]);
  }
  if (process.platform !== "win32") assert.equal(fs.statSync(path).mode & 0o777, 0o600);
});

test("bytes are quoted like Go's %q", () => {
  assert.equal(goQuoteBytes(Buffer.from('a"b\\\n\t\u0000é\u2028')), '"a\\"b\\\\\\n\\t\\x00é\\u2028"');
  assert.equal(goQuoteBytes(Uint8Array.of(0xff, 0x61, 0xc3)), '"\\xffa\\xc3"');
});

test("a Go string literal is parsed back to its bytes", () => {
  for (const bytes of [Buffer.from("plain"), Buffer.from('q"\\\u0007é𝄞'), Buffer.of(0xff, 0, 0x80)]) {
    const text = `${goQuoteBytes(bytes)} rest`;
    assert.deepEqual(Buffer.from(scanQuoted(text, 0)!.value), bytes);
  }
  assert.equal(Buffer.from(scanQuoted('"\\101\\u00e9"', 0)!.value).toString(), "Aé");
  for (const wrong of ['"open', '"\\q"', '"\\xZZ"', "bare", '"\\ud800"'])
    assert.equal(scanQuoted(wrong, 0), undefined);
});

test("ids, sizes and --hex have etcdctl's format", () => {
  assert.equal(hexLease(0x1234n), "0000000000001234");
  assert.equal(hexLease(-1n), "-000000000000001");
  assert.equal(hexIdPadded(0xabcn), "             abc");
  assert.equal(hexBytes(Buffer.from("fo")), "\\x66\\x6f");
  assert.deepEqual([0, 9, 999, 20480, 421888, 2147483648].map(humanBytes), [
    "0 B",
    "9 B",
    "999 B",
    "20 kB",
    "422 kB",
    "2.1 GB",
  ]);
});

test("invalid integers have strconv's error texts", () => {
  assert.equal(parseInt64("-8000000000000000", 16), -(2n ** 63n));
  assert.equal(parseInt64("zz", 16), 'strconv.ParseInt: parsing "zz": invalid syntax');
  assert.equal(
    parseInt64("9223372036854775808", 10),
    'strconv.ParseInt: parsing "9223372036854775808": value out of range',
  );
  assert.equal(parseUint64("-1", 16), 'strconv.ParseUint: parsing "-1": invalid syntax');
  assert.equal(parseUint64("", 16), 'strconv.ParseUint: parsing "": invalid syntax');
});

test("JSON has Go's names, order and escapes, 64-bit ids, and no zero values", () => {
  assert.equal(jsonString('<&>"\u2028\b'), '"\\u003c\\u0026\\u003e\\"\\u2028\\u0008"');
  assert.equal(jsonString("back\\slash b"), '"back\\\\slash b"');
  const status = createStatusResponse();
  status.header = { clusterId: 2n ** 64n - 1n, memberId: 1n, revision: 0, raftTerm: 2 };
  status.dbSize = 5;
  status.errors = ["x"];
  status.downgradeInfo = { enabled: false, targetVersion: "" };
  assert.equal(
    jsonMessage("etcdserverpb.StatusResponse", status),
    '{"header":{"cluster_id":18446744073709551615,"member_id":1,"raft_term":2},"dbSize":5,"errors":["x"],"downgradeInfo":{}}',
  );
});

test("tables have centered headings and right-aligned cells", () => {
  assert.equal(
    drawTable(["id", "is_up"], [["abcdef", "1"]]),
    "┌────────┬───────┐\n│   ID   │ IS UP │\n├────────┼───────┤\n│ abcdef │     1 │\n└────────┴───────┘\n",
  );
});

test("a comparison of a transaction is parsed, or rejected with the parts that were read", () => {
  const parsed = parseCompare('mod("a b") != "7"');
  assert.deepEqual([Buffer.from(parsed.key).toString(), parsed.result], ["a b", 3]);
  assert.deepEqual(parsed.targetUnion, { case: "modRevision", value: 7 });
  const texts: Record<string, string> = {
    nothing: "malformed comparison: nothing",
    'mod("a")> "0"': 'malformed comparison: mod("a")> "0"; got mod("a")  ""',
    'mod("a") > 0': 'malformed comparison: mod("a") > 0; got mod("a") > ""',
    'size("a") > "0"': 'malformed comparison: size("a") > "0" (unknown target size)',
    'mod("a") > "x"': 'invalid txn compare request: mod("a") > "x"',
  };
  for (const [line, message] of Object.entries(texts)) assert.throws(() => parseCompare(line), { message });
});

test("a line is split into arguments, and quotes keep spaces", () => {
  assert.deepEqual(splitArgs('put k "a \\"b\\" c" \'d e\' f'), ["put", "k", 'a "b" c', "d e", "f"]);
  assert.deepEqual(splitArgs("   "), []);
});

function watchArguments(args: string, env: { key?: string; end?: string } = {}): WatchArguments | string {
  const raw = args.split(" ").filter((word) => word !== "");
  const flags = new FlagSet();
  for (const spec of watchFlags) flags.add(spec);
  flags.parse(raw);
  return parseWatchArguments({
    raw,
    args: flags.args,
    envKey: env.key ?? "",
    envRange: env.end ?? "",
    interactive: undefined,
  });
}

test("watch separates keys from the command after --, even with flags between them", () => {
  assert.deepEqual(watchArguments("foo"), { keys: ["foo"], command: [] });
  assert.deepEqual(watchArguments("foo --rev 1 bar -- echo foo"), {
    keys: ["foo", "bar"],
    command: ["echo", "foo"],
  });
  assert.deepEqual(watchArguments("-- echo x", { key: "k", end: "l" }), {
    keys: ["k", "l"],
    command: ["echo", "x"],
  });
  assert.equal(watchArguments(""), "bad number of arguments");
  assert.equal(watchArguments("foo --"), "bad number of arguments (found separator --, but no commands)");
  const conflict = "bad number of arguments (found conflicting environment key)";
  assert.equal(watchArguments("foo", { key: "k" }), conflict);
  assert.equal(watchArguments("foo -- echo 1", { key: "k" }), conflict);
});

test("completion offers commands, flags and the values of flags", async () => {
  const tree = commandTree(etcdctl);
  const offered = async (...args: string[]): Promise<string[]> =>
    (await complete(tree, args)).match(/^[^:\t\n]+/gm) ?? [];
  assert.deepEqual(await offered("lea"), ["lease"]);
  assert.deepEqual(await offered("lease", "re"), ["revoke"]);
  assert.deepEqual(await offered("get", "--write-out", "j"), ["json"]);
  assert.ok((await offered("get", "--")).includes("--prefix"));
  assert.deepEqual(await offered("get", "--write"), ["--write-out"]);
  assert.deepEqual(await offered("completion", "z"), ["zsh"]);
});
