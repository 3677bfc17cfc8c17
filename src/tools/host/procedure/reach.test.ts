// Goal: a command neither stops the only holder of the newest data, nor reports a repair that has not happened.
// Method: tables of what the members a and b respond, and of what the directory of a contains, in virtual time.

import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { PEER_HEADERS } from "../../../base/peer-headers.ts";
import { sh } from "../../../base/shell.ts";
import { RpcError } from "../../../client/errors.ts";
import { argv, commandOn, type Words } from "../command.ts";
import type { Candidate } from "../copies/choice.ts";
import { KEEPS_CHANGING } from "../data-directory/inspect.ts";
import { useVirtualTime } from "../testing/virtual-time.ts";
import { countStep, refuseEmptied } from "./contents.ts";
import { type Ending, endSteps } from "./end.ts";
import { lossOfPlan, printWayBack } from "./given-up.ts";
import { inspectLocal, isUsable, withLocalCopy } from "./local-data.ts";
import { keepNewestData } from "./newest-data.ts";
import type { Refusal } from "./plan.ts";
import type { Procedure } from "./procedure.ts";
import { startSteps } from "./stop-and-start.ts";
import { A, caller, entry, peer } from "./testing/surveys.ts";

const HEALTHY = {
  ...{ isDown: false, leader: 0xbn, clusterId: 1n, members: "ab", conditions: "", failing: "" },
  ...{ revision: 9, raftIndex: 5, keys: 10 },
};
type Member = Partial<typeof HEALTHY>;
type Scene = { a?: Member; b?: Member; facts?: object; local?: object };
const DOWN = { isDown: true };
const FREE = { use: { state: "free", pids: [] } };

/** A command on node a. `lines` gets its output. */
function commandIn(scene: Scene) {
  const lines: string[] = [];
  const at = (url: string) => {
    const name = url.includes("//a:") ? "a" : "b";
    const member = { ...HEALTHY, ...scene[name] };
    const members = [...member.members].map((id) => ({ ...entry(id), id: BigInt(`0x${id}`) }));
    return { ...member, members, memberId: BigInt(`0x${name}`) };
  };
  const connect = ({ endpoints }: { endpoints: string[] }) => {
    const header = at(endpoints[0]!);
    const call = (name: string) => async () => {
      if (header.failing === name) throw new RpcError(14, "it has failed");
      return { ...header, header, isLearner: false, count: header.keys, kvs: [], leases: [], errors: [] };
    };
    return {
      ...{ maintenance: { status: call("status"), alarmList: call("write") }, kv: { get: call("read") } },
      ...{
        cluster: { memberList: call("list") },
        auth: { status: call("auth") },
        lease: { list: call("leases") },
      },
      close() {},
    };
  };
  const network = {
    connect,
    dial: async (url: string) => (at(url).isDown ? { failure: { kind: "refused" } } : {}),
    httpGet: async (url: string) => ({
      ...{ ok: true, code: 200, headers: { [PEER_HEADERS.conditions.name]: at(url).conditions } },
      body: JSON.stringify(
        at(url).members.map(({ id, name, peerUrls }) => ({ id: Number(id), name, peerURLs: peerUrls })),
      ),
    }),
  };
  const local = {
    ...{ ...caller().local, walDirectory: "", settings: { flags: {} }, service: { start() {} } },
    modelFacts: () => ({
      condition: "whole",
      revision: 8,
      use: { state: "in-use", pids: [] },
      ...scene.facts,
    }),
    ...scene.local,
  };
  const print = (line: string): void => void lines.push(line);
  return {
    ...({ ...caller(), local, print, access: { options: {}, network } } as unknown as Procedure),
    lines,
  };
}

function outcome(run: Promise<unknown>): Promise<string> {
  return run.then(
    () => "passed",
    ({ message, next }: Refusal) =>
      [message, ...next.map(({ on, command }) => `${on}: ${command}`)].join(" | "),
  );
}

test("a member whose newest writes may be only in its memory is not stopped before a snapshot", async () => {
  const stalled = { conditions: "diskStalled", leader: 0n };
  const full = { conditions: "diskFull", leader: 0n };
  const refused =
    /revision 9.* \| a: .*etcdctl --endpoints=http:..a:2379 snapshot save \S+ \| a: member stop --accept-loss --apply \| a: then$/;
  // biome-ignore format: a table
  const rows: [Scene, RegExp, saved?: number][] = [
    [{}, refused, 8],
    [{}, /passed/, 9],
    [{ a: { leader: 0n } }, /passed/],
    [{ a: { ...stalled, members: "a" } }, /passed/],
    [{ a: { ...stalled, failing: "status" } }, /only in its memory/, 9],
    [{ facts: FREE }, /passed/],
    [{ local: { settings: { flags: { "journal-url": "postgres://" } } } }, /passed/],
    [{ b: { leader: 0n } }, /passed/],
    [{ b: { leader: 0n, revision: 8 } }, refused],
    [{ b: stalled }, refused],
    [{ facts: { revision: 9 } }, refused],
    [{ a: full, facts: { revision: 9 } }, /passed/],
    [{ a: full }, refused],
    [{ a: full, facts: { revision: undefined } }, refused],
  ];
  for (const [row, [scene, expected, saved]] of rows.entries()) {
    const command = commandIn({ a: stalled, b: DOWN, ...scene });
    assert.match(
      await outcome(keepNewestData(command, [{ on: "a", command: sh`then` }], saved)),
      expected,
      `${row}`,
    );
  }
  const accepting = { ...commandIn({ a: stalled, b: DOWN }), acceptsLoss: true };
  await keepNewestData(accepting, []);
  assert.match(accepting.lines.join(), /^Warning: .*only in its memory/);
});

test("a plan ends only if the member has stayed up on its directory, and can write in the planned cluster", async (t) => {
  useVirtualTime(t);
  const others = [peer("b", "serving")];
  const changing = (...uses: object[]) => ({
    modelFacts: () => ({ use: uses.length > 1 ? uses.shift() : uses[0] }),
  });
  const [first, second] = [1, 2].map((pid) => ({ state: "in-use", pids: [pid] })) as [object, object];
  // biome-ignore format: a table
  const rows: [Scene, Partial<Ending>, RegExp][] = [
    [{ local: changing(first) }, { clusterId: "1", revision: 9, others }, /^passed$/],
    [{ facts: FREE }, { mayLackQuorum: true }, /has exited.* \| a: cairn doctor$/],
    [{ local: changing(first, second) }, {}, /has exited/],
    [{ local: changing(first, first, FREE.use) }, {}, /no process has .data open/],
    [{ a: DOWN }, { mayLackQuorum: true }, /^passed$/],
    [{ a: DOWN }, {}, /after 30 s, a does not serve.* \| a: cairn doctor$/],
    [{}, { mayLackQuorum: true, revision: 10 }, /lower than 10/],
    [{ a: { failing: "write" } }, {}, /did not complete a test write/],
    [{ b: { clusterId: 2n, members: "b" } }, { others }, /b serves another cluster/],
  ];
  for (const [scene, ending, expected] of rows) {
    const [step] = await endSteps(commandIn(scene), () => ({ voters: [], ...ending }));
    assert.match(await outcome(step!.run(() => {})), expected);
  }
  const byHand = (facts: object) =>
    endSteps(commandIn({ facts, local: { service: undefined } }), assert.fail);
  assert.deepEqual([(await byHand(FREE)).length, (await byHand({})).length], [0, 1]);
  const [start] = startSteps(commandIn({ a: DOWN, facts: FREE }));
  assert.match(await outcome(start!.run(() => {})), /exits after its start/);
});

test("a running member speaks for its directory only if that is changing, and is its own", async () => {
  const read = async (scene: Scene) => {
    const { clusterId, memberId, revision, keys, members } = await inspectLocal(commandIn(scene));
    return [clusterId, memberId, revision, keys, members?.map(({ id }) => id)];
  };
  const [busy, none] = [{ condition: "busy", keys: 3 }, undefined];
  for (const memberId of [0xan, none])
    assert.deepEqual(await read({ facts: { ...busy, memberId } }), [1n, 0xan, 9, none, [0xan, 0xbn]]);
  assert.deepEqual(await read({ facts: { ...busy, memberId: 0xcn } }), [none, 0xcn, 8, 3, none]);
  assert.deepEqual(await read({ facts: busy, a: DOWN }), [none, none, 8, 3, none]);
  assert.deepEqual(await read({}), [none, none, 8, none, none]);
  const conditions = ["whole", "busy", "absent", "empty", "incomplete", "damaged", "unreadable"];
  assert.deepEqual(
    conditions.filter((condition) => isUsable({ condition } as never)),
    ["whole", "busy"],
  );

  const changing = { condition: "unreadable", problem: KEEPS_CHANGING };
  for (const [facts, files, a, expected] of [
    [{ format: "cairn" }, {}, {}, "files"],
    [{ format: "etcd", ...FREE }, {}, {}, "files"],
    [{ format: "etcd" }, {}, {}, "member a"],
    [busy, {}, {}, "member a"],
    [{}, changing, {}, "member a"],
    [busy, {}, DOWN, "files"],
    [busy, {}, { failing: "auth" }, "files"],
    [busy, changing, { failing: "auth" }, "member a"],
    [busy, changing, { failing: "read" }, "files"],
  ] as const) {
    const modelCopy = async () => ({ copy: { name: "files", condition: "whole", ...files } });
    const command = commandIn({ a, facts, local: { modelCopy } });
    const { copy } = await withLocalCopy(command, command.local.modelFacts!(), (open) => open());
    assert.equal(copy.name, expected, JSON.stringify([facts, files, a]));
  }
});

const NOW = "2026-03-01T00:00:00Z";
function backup(path: string, keys: number, more: Partial<Candidate> = {}): Candidate {
  return { path, keys, revision: 50, modified: NOW, intact: true, peerUrls: A.peerUrls, ...more };
}

test("a repair is doubted if the cluster has less than half of the newest trusted copy", async (t) => {
  t.mock.method(Date, "now", () => Date.parse(NOW));
  const older = { modified: "2026-02-28T00:00:00Z" };
  // biome-ignore format: a table
  const rows: [Member, Candidate[], RegExp][] = [
    [{}, [backup("/x", 20)], /has 10 keys.*\/x, has 20 keys.*no doubt$/],
    [{}, [backup("/x", 21)], /less than half.*: restore \/x$/],
    [{}, [backup("/x", 21, { isDirectory: true, walDirectory: "/w" })], /export --data-dir=\/x --wal-dir=\/w exported.db && restore exported.db$/],
    [{}, [backup("/old", 99, older), backup("/x", 10)], /\/x, has.*no doubt$/],
    [{}, [backup("/aside", 99, { isSetAside: true }), backup("/x", 10, older)], /\/x, has.*no doubt$/],
    [{}, [backup("/x", 99, { distrust: "user 7" })], /no copy.*no doubt$/],
    [{ keys: 0 }, [], /is empty.*cairn doctor/],
    [{ raftIndex: 9 }, [backup("/x", 11)], /serves a new store.*cairn doctor/],
    [{ failing: "read" }, [], /could not be counted/],
    [DOWN, [], /could not be counted/],
  ];
  for (const [a, modelCopies, expected] of rows) {
    const command = commandIn({ a, local: { modelCopies } });
    const step = countStep(command);
    await step.run(command.print);
    assert.match(`${command.lines} ${step.caveat!() ?? "no doubt"}`, expected);
  }
});

test("a join is refused if the cluster has begun empty, and this node has the earlier data", async (t) => {
  t.mock.method(Date, "now", () => Date.parse(NOW));
  const [empty, refused] = [{ revision: 1, keys: 0 }, /b serves a new store.* \| a: cairn doctor$/];
  for (const [b, revision, modelCopies, expected] of [
    [empty, 2, [], refused],
    [empty, 1, [], /^passed$/],
    [empty, undefined, [backup("/x", 11)], refused],
    [{ raftIndex: 9 }, 2, [backup("/x", 11)], refused],
    [{ raftIndex: 9 }, 2, [], /^passed$/],
    [{ raftIndex: 8 }, 2, [backup("/x", 11)], /^passed$/],
    [{ ...empty, failing: "read" }, 2, [], /^passed$/],
  ] as const) {
    const via = peer("b", "serving");
    const status = { ...via.status!, revision: { ...HEALTHY, ...b }.revision };
    const command = commandIn({ b, local: { modelCopies } });
    assert.match(await outcome(refuseEmptied(command, { ...via, status }, { revision } as never)), expected);
  }
});

test("the lost keys are listed in full on request, and the way back has every path but no password", () => {
  const withFlags = (given: Record<string, string | boolean>) => {
    const flags = {
      string: (name: string) => given[name] ?? "",
      lookup: (name: string) => (name in given ? { value: given[name] } : undefined),
    };
    const own = { "cert-file": "/none/c", "key-file": "/none/k", "trusted-ca-file": "/none/ca" };
    const command = commandIn({ local: { settings: { flags: own, hostPath: String } } });
    return {
      ...command,
      again: (flag: Words = []) => commandOn("a", argv`again --apply ${flag}`),
      invocation: { flags } as never,
    };
  };
  const comparison = { isContained: false, relation: "ahead", text: "Some.", lostKeys: [..."123456"] };
  const lastLine = (given: Record<string, boolean>) => {
    const { loss, lossLines } = lossOfPlan(withFlags(given), { directory: {}, comparison } as never);
    assert.equal(loss, "Some.");
    return [...lossLines!].at(-1)!;
  };
  assert.match(lastLine({ "list-keys": false }), /: again --list-keys$/);
  for (const given of [{ "list-keys": true }, {}]) assert.equal(lastLine(given), '    "6"');
  const wayBack = (given: Record<string, string>, ...paths: string[]) => {
    const command = withFlags(given);
    printWayBack(command, paths, "b:1");
    return command.lines.at(-1);
  };
  const start = `  ${sh`cairn restore-keys --set-aside=${resolve("x")}`}`;
  assert.equal(wayBack({}), undefined);
  assert.equal(wayBack({}, "x"), `${start} --endpoints=b:1 --cacert=/none/ca --cert=/none/c --key=/none/k`);
  assert.equal(
    wayBack({ cacert: "ca", user: "ann:secret" }, "x", "y"),
    `${start} ${argv`--set-aside=${resolve("y")}`} --endpoints=b:1 --cacert=ca --user=ann`,
  );
});
