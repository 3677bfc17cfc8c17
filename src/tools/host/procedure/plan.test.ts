// Goal: a plan acts only when it may, ends with what is left to do, and names only commands that can work. Method: plans
// whose steps record their runs, and tables of surveys and settings.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sh } from "../../../base/shell.ts";
import type { Peer } from "../cluster/peer.ts";
import { argv, commandOn } from "../command.ts";
import { useVirtualTime } from "../testing/virtual-time.ts";
import { sameCluster } from "./end.ts";
import { checkedLines } from "./local-checks.ts";
import { selectingFlags } from "./neighbours.ts";
import { asDryRun, type Next, type Plan, type Refusal, runPlan, waitUntil } from "./plan.ts";
import { type NodeState, unmetFor } from "./preconditions.ts";
import { initialMembers } from "./procedure.ts";
import { LOG_BYTES, roomForMember } from "./room.ts";
import { restartMillisOf } from "./service.ts";
import { needsOf, waysToHealth } from "./surroundings.ts";
import { A, ABANDONED, caller, entry, peer } from "./testing/surveys.ts";

const lines = (next: readonly Next[]): string =>
  next.map(({ on, command }) => `${on}: ${command}`).join(" | ");
const [b, c] = [peer("b", "serving"), peer("c", "serving")];

test("a plan runs only with --apply, and gives up data only with --accept-loss", async () => {
  const outcome = async (plan: Partial<Plan>, applies: boolean, acceptsLoss = false) => {
    const seen: string[] = [];
    const print = (line: string) => void (/^(Next|\nDone|\nWarning|Or)/.test(line) && seen.push(line.trim()));
    const steps = [{ text: "", run: async () => void seen.push("ran"), ...plan.steps?.[0] }];
    const run = {
      ...caller(),
      print,
      record: () => {},
      applies,
      acceptsLoss,
      onStep: () => void seen.push("began"),
      checked: async (next: readonly Next[]) => next.slice(0, 1),
    };
    await runPlan({ next: () => [], ...plan, steps }, run).catch(({ next }: Refusal) =>
      seen.push(`refused, ${lines(next)}`),
    );
    return seen.join("; ");
  };
  const [x, y] = [
    { on: "b", command: sh`x` },
    { on: "c", command: sh`y` },
  ];
  const lossy = { loss: "A key.", alternative: ["Or"], confirmations: ["--sure"] };
  const steps = [{ caveat: () => "empty" }] as never;
  assert.equal(
    await outcome({ beforeApply: [x], unknownLoss: "?" }, false),
    "Next, on b: x; Next, on a: again --apply",
  );
  assert.equal(await outcome(lossy, false, true), "Or; Next, on a: again --sure --accept-loss --apply");
  assert.equal(await outcome(lossy, true), "Or; refused, a: again --sure --accept-loss --apply");
  assert.equal(await outcome({ ...lossy, reminder: () => "Later." }, true, true), "began; ran; Done. Later.");
  assert.equal(await outcome({ shortfall: "no", next: () => [x] }, true), "began; ran; refused, b: x");
  assert.equal(await outcome({ steps }, true), "began; ran; Done, but empty");
  assert.equal(
    await outcome({ steps, next: () => [x, y] }, true),
    "began; ran; Warning: empty; Next, on b: x",
  );
  assert.equal(asDryRun(commandOn("a", argv`x --accept-loss --apply-y --apply`)).command, "x --apply-y");
});

test("a wait reports every five seconds, and ends at its deadline", async (t) => {
  useVirtualTime(t);
  const reports: string[] = [];
  await assert.rejects(
    waitUntil(
      async () => "x",
      12,
      (line) => reports.push(line),
    ),
    { message: "after 12 s, x" },
  );
  assert.deepEqual(reports, ["Waiting (5 s): x.", "Waiting (10 s): x."]);
});

test("a command is refused only for what keeps it from starting the member safely", () => {
  const state = (reason: string, flags = {}): NodeState => ({
    name: "a",
    flags,
    source: "",
    blockers: [{ reason, text: "" }],
    installation: undefined,
  });
  const verbs = [
    "start",
    "restart",
    "set-address",
    "join",
    "switch",
    "restore",
    "list",
    "remove",
    "stop",
    "clean",
    "repair-directory",
    undefined,
  ];
  const refused = (node: NodeState) => verbs.filter((verb) => unmetFor(verb, node) !== undefined);
  for (const reason of ["mount", "volume", "manifest-twice", "masked", "certificate"])
    assert.deepEqual(refused(state(reason)), verbs.slice(0, 6), reason);
  assert.deepEqual(refused(state("", { "unsafe-no-fsync": "true" })), verbs.slice(0, 6));
  assert.deepEqual(refused(state("cairn-directory")), verbs.slice(0, 3));
  assert.deepEqual(refused(state("manifest-aside", { "strict-reconfig-check": "false" })), []);
  const next = ["b", "a", "c"].map((on) => ({ on, command: sh`start`, words: ["cairn", "member", "start"] }));
  const checked = (reason: string) => lines(checkedLines(next, state(reason), caller().here));
  assert.equal(checked("mount"), "b: start | a: resolve this first: | a: start | c: start");
  assert.match(
    checked("cairn-directory"),
    /^b: start \| a: replace IMAGE[^|]*\| a: member switch cairn --image=IMAGE --apply$/,
  );
});

test("each member that does not serve gets the command that it needs", () => {
  const [stopped, stalled] = [peer("c", "stopped"), { ...c, conditions: ["diskStalled"] }];
  const [start, join] = ["c: member start --apply", "c: member join --endpoints=http://a:2379 --apply"];
  // biome-ignore format: a table
  const rows: [others: Peer[], needs: string, ways: string][] = [
    [[b, c], "", "a: cairn doctor"],
    [[b, stopped], start, start],
    [[b, { ...stopped, isLearner: true }], join, join],
    [[b, peer("c", "waiting")], "a: cairn doctor", "a: cairn doctor"],
    [[b, peer("c", "unreachable")], "a: cairn doctor", "a: cairn doctor"],
    [[b, stalled], "a: cairn doctor", "c: cairn doctor"],
    [[peer("b", "stopped"), stalled], "b: member start --apply", "b: member start --apply"],
    [[b, c, peer("d", "stopped")], "", "d: member start --apply"],
    [[stopped, ABANDONED], `${start} | a: member remove d`, "a: member remove d"],
  ];
  for (const [others, ...expected] of rows)
    assert.deepEqual(
      [needsOf, waysToHealth].map((of) => lines(of(caller(), others))),
      expected,
    );
});

test("a plan must keep the cluster, its other voters and its revision", () => {
  const leader = { ...b, members: [A, entry("b"), entry("c"), { ...entry("d"), isLearner: true }] };
  const peers = [peer("a", "serving"), leader, peer("c", "unreachable"), peer("e", "serving")];
  assert.deepEqual(sameCluster(A, peers), {
    clusterId: "1",
    voters: [entry("b"), entry("c")],
    revision: 9,
    others: [leader],
  });
});

test("the settings give a member's peers, the flags that select it, its room and its restart time", () => {
  const initial = initialMembers({ settings: { flags: { "initial-cluster": "a=u1, b=u2,a=u3" } } } as never);
  assert.deepEqual(
    initial.map(({ name, peerUrls }) => `${name} ${peerUrls}`),
    ["a u1,u3", "b u2"],
  );
  const neighbours = ["b", "c", "c"].map((name) => ({ name, dataDirectory: `/${name}` }));
  assert.deepEqual(
    ["b", "c", "http://b", "8e9e05c52164694d"].map((node) => selectingFlags(node, neighbours).join(" ")),
    ["--name=b --data-dir=/b", "--name=c", "", ""],
  );
  assert.deepEqual(
    (["etcd", "cairn", undefined] as const).map((server) => roomForMember(7, server)),
    [7, 14, 14].map((data) => ({ data, log: LOG_BYTES })),
  );
  assert.deepEqual(
    [{ pod: {} }, {}].map((settings) => restartMillisOf({ settings } as never)),
    [5000, 2000],
  );
});
