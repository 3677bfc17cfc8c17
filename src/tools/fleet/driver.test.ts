// Goal: the driver runs the right commands in the right order, and nothing after a surprise. Method: hosts that record
// their commands, and answer from a table.

import assert from "node:assert/strict";
import { hostname } from "node:os";
import { test } from "node:test";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { commandTree, exitCodeOf } from "../../cli/execute.ts";
import { restoredIdentity } from "../host/copies/origin.ts";
import type { Line } from "../host/procedure/lines.ts";
import { NO_RESULT, type Result } from "../host/procedure/result.ts";
import { ROOT as MEMBER } from "../member/main.ts";
import { ROOT as RESTORE } from "../restore/main.ts";
import { withDriver } from "./driver.ts";
import { onEachHost } from "./each.ts";
import { restoreFleet } from "./restore.ts";
import { roll } from "./rolling.ts";
import type { Session } from "./session/session.ts";

/** The first row whose pattern matches "HOST COMMAND" changes the answer. "cut" fails the connection. */
type Rows = readonly (readonly [RegExp, object | "cut"])[];

const urlsOf = (name: string): string[] => [`http://${name}:2380`];

const NO_TLS = { cert: "", ca: "" };
const READY = {
  volumes: { data: { path: "/own", free: 1e12 } },
  command: NO_TLS,
  client: NO_TLS,
  peer: NO_TLS,
};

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
    ...{ copies: [], skipped: [], hasData: true, source: { revision: 5 }, readiness: READY, revision: 7 },
    others: ["b", "c"].map((name) => ({ name, peerUrls: urlsOf(name) })),
  };
}

/** `acts` has the commands with --apply. */
async function drive(words: string, rows: Rows = [], lines: readonly Line[] = []) {
  const calls: { line: string; input: unknown }[] = [];
  const transport = (host: string): Session => {
    const changeOf = (line: string) => rows.find(([pattern]) => pattern.test(line))?.[1];
    const [cut, greeting] = [{ code: 255, stdout: "", problem: "timed out" }, changeOf(`${host} version`)];
    return {
      greeted: Promise.resolve(
        greeting === "cut" ? cut : ((greeting as typeof cut) ?? { cairn: CAIRN_RELEASE }),
      ),
      isOver: false,
      async call(request, onLine) {
        const { args, input } = request as { args: string[]; input?: string };
        const line = [host, ...args].join(" ").replace(" --output=json", "").replace(" --together", "");
        calls.push({ line, input });
        for (const { kind, text } of lines) onLine?.({ kind, text: `${text} of <${line}>` });
        const change = changeOf(line);
        if (change === "cut") return cut;
        return { code: 0, stdout: JSON.stringify({ ...answerOf(host, line), ...change }), problem: "" };
      },
      close: async () => {},
      abandon() {},
    };
  };
  const [restore, member] = [RESTORE.commands![0]!, MEMBER.commands![0]!];
  const commands = [
    { ...restore, run: withDriver(restoreFleet, { connect: transport }) },
    {
      ...member,
      commands: member.commands!.map((one) => ({
        ...one,
        run: withDriver(/^(restart|switch)/.test(one.use) ? roll : onEachHost, { connect: transport }),
      })),
    },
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
const RESTORED = `a ${FILE} --accept-loss-up-to=7`;
const STOPS = ["a", "b", "c"].map((host) => `${host} member stop --accept-outage`);
const JOINS = ["b", "c"].map((host) => `${host} member join --endpoints=http://a:2379`);

test("a restore stops all members, restores the first host and joins them, but only with --apply", async () => {
  const dry = await drive(FILE);
  assert.deepEqual([dry.code, dry.acts, dry.changed, dry.plan.length], [0, [], false, 5]);
  assert.deepEqual(dry.next[0]!.args, ["cairn", ...FILE.split(" "), "--ssh=a,b,c", "--apply"]);
  const { code, acts, changed } = await drive(`${FILE} --apply`);
  assert.deepEqual([code, acts, changed], [0, [...STOPS, RESTORED, ...JOINS], true]);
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
    [FILE, [[/^b version/, { code: 126, stdout: '{"cairn":"0.0.1"}' }]], /^b needs .* is Cairn 0\.0\.1/],
    [FILE, [[/^c restore/, stranger]], /^c has the data of member c at http:..x/],
    [FILE, [[/^c restore/, answerOf("b", "")]], /^b and c have the same member/],
    [`${FILE} --ssh=a,b`, [], /^no host of --ssh has the member c/],
    [FILE, [[/^c restore/, newer]], /needs --accept-loss/],
    [
      `${FILE} --ssh=a,b --gone=c`,
      [[/^a restore \//, { others: [{ name: "b" }, { name: "c", state: "serving" }] }]],
      /^c is named in --gone, but it runs/,
    ],
    [
      FILE,
      [
        [/^c restore/, forked("/own")],
        [/^a restore \//, SOURCE],
      ],
      /needs --accept-loss/,
    ],
    [FILE, [[/^a restore \//, { loss: "A key." }]], /needs --accept-loss/],
    [FILE, [[/^a restore \//, { admins: { names: ["root"] } }]], /the joins need --user/],
    [
      `${FILE} --user=root:x`,
      [[/^a restore \//, { admins: { names: ["root"], isWrongPassword: true } }]],
      /another password/,
    ],
    ["restore --from-member", [[/^a member stop/, { loginProblem: "no user" }]], /the joins need --user/],
    [FILE, [[/^a restore \//, { bytes: 1e12 }]], /^on b, .own has 1.0 TB of free space/],
    [
      `${FILE} --accept-loss --accept-loss-up-to=5`,
      [[/^c restore/, { copies: [{ path: "/own", modified: "2027-01-01", revision: 6 }] }]],
      /only up to revision 5/,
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
  const starts = ["a", "b", "c"].map((host) => `${host} member start`);
  const rows: [object | "cut", string[]][] = [
    [{ error: "no room" }, starts],
    [{ error: "it exits", restored: true }, []],
    ["cut", []],
  ];
  for (const [change, expected] of rows) {
    const { code, acts } = await drive(`${FILE} --apply`, [[/^a restore .*--apply/, change]]);
    assert.deepEqual([code, acts], [1, [...STOPS, RESTORED, ...expected]]);
  }
  const early = await drive(`${FILE} --apply`, [[/^c member stop .*--apply/, "cut"]]);
  assert.deepEqual(early.acts, [...STOPS, ...starts.slice(0, 2)]);
});

test("a second run stops nobody, and does not restore over the writes made since", async () => {
  const joins = JOINS.map((line) => line.replace("join", "join --accept-loss --accept-loss-up-to=7"));
  const receipt = { restored: true, restoredClusterId: "1", oldRevision: 7, hadAcceptLoss: true };
  const after = async (state: object) =>
    (await drive(`${FILE} --apply`, [[/^a restore \//, { ...receipt, ...state }]])).acts;
  assert.deepEqual(await after({}), [`a ${FILE}`, ...joins]);
  assert.deepEqual(await after({ writtenSince: true, error: "already restored" }), joins);
  const { next } = await drive(`${FILE} --again --accept-loss --apply`, [
    [/^a restore .*--apply/, { restored: true }],
    [/join/, "cut"],
  ]);
  assert.equal(next.at(-1)!.text, `cairn ${FILE} --apply --ssh=a,b,c`);
  const reordered = await drive(`${FILE} --accept-loss --apply`, [
    [
      /^b restore \//,
      { ...receipt, sourceId: "x", writtenSince: true, others: [{ name: "a" }, { name: "c" }] },
    ],
    [/^b restore/, { restoredFrom: "x" }],
    [/^a restore/, { sourceId: "x" }],
  ]);
  assert.deepEqual(
    reordered.acts.map((line) => line.split(" --")[0]),
    ["a member join", "c member join"],
  );
});

test("a second run gives up only the writes that the first has known, unless a later revision is accepted", async () => {
  const rows = (revision: number): Rows => [
    [/^a restore \//, { restored: true, restoredClusterId: "2", oldRevision: 7, hadAcceptLoss: true }],
    [/^b restore/, { copies: [{ path: "/own", revision }] }],
  ];
  const repeated = `${FILE} --accept-loss --apply`;
  assert.equal((await drive(repeated, rows(7))).code, 0);
  const refused = await drive(repeated, rows(8));
  assert.deepEqual([refused.code, refused.acts, refused.next[0]!.text], [1, [], `cairn ${FILE} --ssh=a,b,c`]);
  const growing = await drive(FILE, rows(8));
  assert.deepEqual(
    growing.next.map(({ args }) => args![2]),
    ["stop", "stop", "/on/the/host.db"],
  );
  const shown = await drive(FILE, [...rows(8), [/member stop/, { isRunning: false }]]);
  assert.match(shown.loss!, /only on b \(revision 8\)/);
  const accepted = shown.next[0]!.args!.slice(1).join(" ");
  assert.equal((await drive(accepted, rows(9))).code, 1);
  const { code, acts } = await drive(accepted, rows(8));
  assert.deepEqual(
    [code, acts[0], acts.at(-1)],
    [
      0,
      "b member stop --accept-outage --accept-loss",
      "c member join --accept-loss --accept-loss-up-to=8 --endpoints=http://a:2379",
    ],
  );
});

test("a cluster that serves is known by its id to be restored from this file", async () => {
  const clusterId = restoredIdentity({ clusterId: undefined, revision: 5 }, 0, 0).clusterId.toString(16);
  const acts = async (sourceRevision: number) =>
    (
      await drive(`${FILE} --accept-loss --apply`, [
        [/^a restore \//, { sourceRevision }],
        [/^a restore/, { hasData: false, clusterId: undefined }],
        [/restore/, { clusterId }],
        [/^c member stop/, { isLeader: true }],
      ])
    ).acts.map((line) => line.split(" --")[0]);
  assert.deepEqual(await acts(5), ["a member join", "b member join"]);
  assert.ok((await acts(6)).includes(`a ${FILE}`));
});

test("without a quorum, a restore from a member leads to the one that is ahead", async () => {
  const ahead = { copies: [{ path: "/own", modified: "2027-01-01", revision: 6, intact: true }] };
  const { next } = await drive("restore --from-member", [[/^c restore/, ahead]]);
  assert.equal(next[0]!.text, "cairn restore --from-member --ssh=c,a,b");
});

test("after a failure before the restore, the next line accepts no loss", async () => {
  const { next } = await drive(`${FILE} --accept-loss --apply`, [
    [/^a restore .*--apply/, { error: "no room" }],
  ]);
  assert.deepEqual(
    next.map(({ text }) => text),
    [`cairn ${FILE} --ssh=a,b,c`],
  );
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
  assert.equal(shown(`${RESTORED} --apply`), "loss progress waiting warning");
});

test("a password reaches the hosts on stdin, and no command line or result", async () => {
  for (const login of ["--user=root:secret", "--user=root --password=secret"]) {
    const { calls, ...result } = await drive(`member restart ${login}`);
    assert.doesNotMatch(JSON.stringify([result, calls.map(({ line }) => line)]), /secret/);
    assert.deepEqual(calls.at(-1), { line: "c member restart --user=root", input: "secret\n" });
  }
});

test("a command about one node runs on each host until one fails, and its Next lines are for this machine", async () => {
  const next = (node: string, line: string) => ({ node, args: line.split(" "), text: line, inputs: [] });
  const failure = {
    error: "no",
    next: [next("a", "cairn restore --from-member"), next("b", "cairn member join"), next("b", "df")],
  };
  const result = await drive("member start --apply", [[/^b member start/, failure]]);
  assert.deepEqual(
    [result.code, result.acts, result.changed],
    [1, ["a member start", "b member start"], true],
  );
  assert.deepEqual(
    result.next.map(({ node, text }) => `${node === hostname() ? "here" : node}: ${text}`),
    ["here: cairn restore --from-member --ssh=a,b,c", "here: cairn member join --ssh=b", "b: df"],
  );
  assert.deepEqual((await drive("member remove x --apply")).acts, ["a member remove x"]);
});
