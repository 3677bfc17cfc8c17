// Goal: the driver runs the right commands in the right order, and nothing after a surprise. Method: hosts that record
// their commands, and answer from a table.
import assert from "node:assert/strict";
import { test } from "node:test";
import { wordsOf } from "../../base/shell.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { commandTree, exitCodeOf } from "../../cli/execute.ts";
import { type Line, MARK_VARIABLE } from "../host/procedure/lines.ts";
import { NO_RESULT, type Result } from "../host/procedure/result.ts";
import { ROOT as MEMBER } from "../member/main.ts";
import { ROOT as RESTORE } from "../restore/main.ts";
import { withDriver } from "./driver.ts";
import { restoreFleet } from "./restore.ts";
import { roll } from "./rolling.ts";
import type { Transport } from "./ssh.ts";

/** The first row whose pattern matches "HOST COMMAND" changes the answer. "cut" fails the connection. */
type Rows = readonly (readonly [RegExp, object | "cut"])[];

const urlsOf = (name: string): string[] => [`http://${name}:2380`];

function answerOf(host: string, line: string): object {
  const member = {
    name: host,
    peerUrls: urlsOf(host),
    endpoint: `http://${host}:2379`,
    runBy: "a unit",
    dataDirectory: "/own",
  };
  return {
    ...{ ...NO_RESULT, cairn: CAIRN_RELEASE, changed: line.includes("--apply"), plan: ["A step."], member },
    ...{ clusterId: "1", members: [{ peerUrls: urlsOf(host), countsForQuorum: true }] },
    ...{ copies: [], skipped: [], hasData: true, source: { revision: 5 } },
    others: ["b", "c"].map((name) => ({ name, peerUrls: urlsOf(name) })),
  };
}

/** `acts` has the commands with --apply. */
async function drive(words: string, rows: Rows = [], lines: readonly Line[] = []) {
  const calls: { line: string; input: unknown }[] = [];
  const transport: Transport = async (host, { text, args = [], input, onLine }) => {
    if (text.includes("kubectl")) return { code: 0, stdout: "a Ready", problem: "" };
    const line = [host, ...args.flatMap((part) => wordsOf(part)!)].join(" ").replace(" --output=json", "");
    calls.push({ line, input });
    if (text.includes(`${MARK_VARIABLE}=1 cairn`))
      for (const { kind, text } of lines) onLine?.({ kind, text: `${text} of <${line}>` });
    const change = rows.find(([pattern]) => pattern.test(line))?.[1];
    if (change === "cut") return { code: 255, stdout: "", problem: "timed out" };
    const stdout = `Welcome\n${JSON.stringify({ ...answerOf(host, line), ...change }, undefined, 2)}\n`;
    return { code: 0, stdout, problem: "" };
  };
  const [restore, member] = [RESTORE.commands![0]!, MEMBER.commands![0]!];
  const commands = [
    { ...restore, run: withDriver(restoreFleet, transport) },
    { ...member, commands: member.commands!.map((one) => ({ ...one, run: withDriver(roll, transport) })) },
  ];
  let json = "";
  const out = (text: string | Uint8Array): void => {
    json += text;
  };
  let printed = "";
  const err = (text: string): void => {
    printed += text;
  };
  const hosts = words.includes("--ssh") ? [] : ["--ssh=a,b,c"];
  const code = await exitCodeOf(
    commandTree({ use: "cairn", commands }),
    [...words.split(" "), ...hosts, "-o=json"],
    { out, err },
  );
  const acts = calls.flatMap(({ line }) => (line.includes(" --apply") ? line.replace(" --apply", "") : []));
  return { code, acts, calls, printed, ...(JSON.parse(json) as Result) };
}

const FILE = "restore /on/the/host.db";
const STOPS = ["b", "c"].map((host) => `${host} member stop --accept-outage`);
const JOINS = ["b", "c"].map((host) => `${host} member join --endpoints=http://a:2379`);

test("a restore stops the others, restores the first host and joins them, but only with --apply", async () => {
  const dry = await drive(FILE);
  assert.deepEqual([dry.code, dry.acts, dry.changed, dry.plan.length], [0, [], false, 7]);
  assert.deepEqual(dry.next[0]!.args, ["cairn", ...FILE.split(" "), "--ssh=a,b,c", "--apply"]);
  const { code, acts, changed } = await drive(`${FILE} --apply`);
  assert.deepEqual([code, acts, changed], [0, [...STOPS, `a ${FILE}`, ...JOINS], true]);
});

test("nothing is stopped unless every host is known, belongs to the cluster, and has no newer data", async () => {
  const newer = { copies: [{ path: "/data", modified: "2027-01-01T00:00:00Z", revision: 6 }] };
  const forked = (path: string) => ({
    copies: [{ path, modified: "2027-01-01T00:00:00Z", revision: 3, rows: { "2.0": 2 } }],
  });
  const SOURCE = { source: { revision: 5, rows: { "2.0": 1 } } };
  const stranger = { member: { name: "c", peerUrls: urlsOf("x"), runBy: "a unit" } };
  const rows: [string, Rows, RegExp][] = [
    [FILE, [[/^c version/, "cut"]], /^c cannot be reached: timed out/],
    [`${FILE} --gone=c`, [[/^c version/, "cut"]], /^c cannot be reached/],
    [FILE, [[/^b version/, { cairn: "0.0.1" }]], /^b has Cairn 0\.0\.1/],
    [FILE, [[/^c restore/, stranger]], /^c has the data of member c at http:..x/],
    [FILE, [[/^c restore/, answerOf("b", "")]], /^b and c have the same member/],
    [`${FILE} --ssh=a,b`, [], /^no host of --ssh has the member c/],
    [FILE, [[/^c restore/, newer]], /needs --accept-loss/],
    [
      FILE,
      [
        [/^c restore/, forked("/own")],
        [/^a restore \//, SOURCE],
      ],
      /needs --accept-loss/,
    ],
    [FILE, [[/^a restore \//, { loss: "A key." }]], /needs --accept-loss/],
    [FILE, [[/^a restore \//, { loginProblem: "the joins need --user" }]], /^the joins need --user/],
    [
      `${FILE} --accept-loss`,
      [[/restore/, { sourceId: "x", restoredFrom: "x" }]],
      /already restored from this source, on b/,
    ],
    [FILE, [[/^c member stop/, { error: "only in its memory" }]], /^c: only in its memory/],
    ["member restart", [[/^c member list/, { clusterId: "2" }]], /^a and c belong to different clusters/],
    [
      "member restart",
      [[/^c member list/, { member: { ...stranger.member, runBy: null } }]],
      /--stop-command/,
    ],
    ["member switch cairn", [[/^c member switch/, { error: "no such program" }]], /^c: no such program/],
  ];
  for (const [words, changes, expected] of rows) {
    const { code, acts, error, changed } = await drive(`${words} --apply`, changes);
    assert.match(`${error}`, expected);
    assert.deepEqual([code, acts, changed], [1, [], false], `${error}`);
  }
  assert.equal((await drive(`${FILE} --ssh=a,b --gone=c --apply`)).code, 0);
  const neighbour: Rows = [
    [/^c restore/, forked("/other.db")],
    [/^a restore \//, SOURCE],
  ];
  assert.equal((await drive(`${FILE} --apply`, neighbour)).code, 0);
});

test("the others are started again if the restore has refused, and never if it may go on", async () => {
  const starts = ["b member start", "c member start"];
  const rows: [object | "cut", string[]][] = [
    [{ error: "no room" }, starts],
    [{ error: "it exits", restored: true }, []],
    ["cut", []],
  ];
  for (const [change, expected] of rows) {
    const { code, acts } = await drive(`${FILE} --apply`, [[/^a restore .*--apply/, change]]);
    assert.deepEqual([code, acts], [1, [...STOPS, `a ${FILE}`, ...expected]]);
  }
  const early = await drive(`${FILE} --apply`, [[/^c member stop .*--apply/, "cut"]]);
  assert.deepEqual(early.acts, [...STOPS, starts[0]]);
});

test("a second run stops nobody, and does not restore over the writes made since", async () => {
  const joins = JOINS.map((line) => line.replace("join", "join --accept-loss"));
  const after = async (state: object) =>
    (await drive(`${FILE} --accept-loss --apply`, [[/^a restore \//, { restored: true, ...state }]])).acts;
  assert.deepEqual(await after({}), [`a ${FILE}`, ...joins]);
  assert.deepEqual(await after({ writtenSince: true, error: "already restored" }), joins);
  const { next } = await drive(`${FILE} --again --apply`, [
    [/^a restore .*--apply/, { restored: true }],
    [/join/, "cut"],
  ]);
  assert.ok(!next.at(-1)!.text.includes("--again"), next.at(-1)!.text);
});

test("a second run gives up no writes of members that have run since the first", async () => {
  const restored = { restored: true, restoredAt: Date.parse("2027-01-02"), restoredClusterId: "2" };
  for (const [clusterId, modified, code] of [
    ["1", "2027-01-03", 1],
    ["1", "2027-01-01", 0],
    ["2", "2027-01-03", 0],
  ] as const) {
    const run = await drive(`${FILE} --accept-loss --apply`, [
      [/^a restore \//, restored],
      [/^b restore/, { clusterId, copies: [{ path: "/own", modified }] }],
    ]);
    assert.deepEqual([run.code, run.acts.length], [code, code === 0 ? 3 : 0]);
    if (code === 1) assert.equal(run.next[0]!.text, `cairn ${FILE} --ssh=a,b,c --again`);
  }
});

test("a rolling command begins with a member that is down, and names the hosts that are left", async () => {
  const down = { members: [{ peerUrls: urlsOf("b"), countsForQuorum: false }] };
  const { acts } = await drive("member switch cairn --record-image --apply", [
    [/^b member list/, down],
    [/^[ac] member switch (?!.*--apply)/, { error: "no quorum without it" }],
  ]);
  assert.deepEqual(acts, [
    "b member switch cairn",
    "a member switch cairn",
    "c member switch cairn --record-image",
  ]);
  const cut = await drive("member restart --apply", [[/^b member restart --apply/, "cut"]]);
  assert.deepEqual(
    [cut.code, cut.acts.length, cut.next[0]!.text],
    [1, 2, "cairn member restart --apply --ssh=b,c"],
  );
});

test("a host's lines are shown by their kind, whatever they say", async () => {
  const kinds = ["note", "copies", "plan", "loss", "progress", "waiting", "warning", "next"] as const;
  const lines = kinds.map((kind) => ({ kind, text: `Error: ${kind}` }));
  const printed =
    (await drive(`${FILE} --apply`, [], lines)).printed + (await drive("member restart", [], lines)).printed;
  const shown = (command: string): string =>
    kinds.filter((kind) => printed.includes(`${command[0]}: Error: ${kind} of <${command}>`)).join(" ");
  assert.equal(shown("b restore --evidence"), "waiting warning");
  assert.equal(shown("b member restart"), "waiting warning");
  assert.equal(shown(`a ${FILE} --evidence`), "note waiting warning");
  assert.equal(shown(`a ${FILE} --apply`), "loss progress waiting warning");
});

test("a password reaches the hosts on stdin, and no command line or result", async () => {
  for (const login of ["--user=root:secret", "--user=root --password=secret"]) {
    const { calls, ...result } = await drive(`member restart ${login}`);
    assert.doesNotMatch(JSON.stringify([result, calls.map(({ line }) => line)]), /secret/);
    assert.deepEqual(calls.at(-1), { line: "c member restart --user=root", input: "secret\n" });
  }
});
