// Runs the planner's actions on a model that knows the truth about each machine, and shares no code with it.
// Members are interchangeable, so each multiset of states stands for all of its orders.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { projectFile } from "../../../../node/testing/project-files.ts";
import type { DirectoryView, Observation } from "../../model/observation.ts";
import { callsOf, usageError } from "../../testing/command-lines.ts";
import { healthy, IDS, withDown, withMember, withNode, withStatus } from "../../testing/observe.ts";
import { type Action, type Backup, type Copy, choose, plan } from "./plan.ts";
import { recoverySteps } from "./recovery-steps.ts";

type Disk = { cluster: string; revision: number; voters: string[]; isDamaged?: boolean };
type Box = { name: string; runs: boolean; isHidden: boolean; isCutOff: boolean; disk: Disk | undefined };

const [NEWEST, BEHIND, BACKUP] = [30, 20, 10];
/** A machine that the doctor has not seen, written "?", can be in any state, also running behind a broken network. */
const STATES = "well stopped damaged wiped foreign behind ?well ?stopped ?wiped ?behind ?damaged".split(" ");

function backupOn(on: string, revision: number): Backup {
  return { on, path: "file", modified: "", revision, rows: { "9.0": 1 }, isProposed: true };
}

function multisets(size: number, from = 0): string[][] {
  if (size === 0) return [[]];
  return STATES.slice(from).flatMap((state, at) =>
    multisets(size - 1, from + at).map((rest) => [state, ...rest]),
  );
}

function worldOf(states: readonly string[], areCutOff = false): Box[] {
  const voters = states.map((_, at) => `m${at}`);
  return states.map((text, at) => {
    const state = text.replace("?", "");
    const own = {
      cluster: "ours",
      revision: state === "behind" ? BEHIND : NEWEST,
      voters,
      isDamaged: state === "damaged",
    };
    const disk = state === "foreign" ? { cluster: "other", revision: 1, voters } : own;
    const runs = state === "well" || state === "foreign";
    const isHidden = text !== state;
    return {
      name: voters[at]!,
      runs,
      isHidden,
      isCutOff: isHidden && areCutOff,
      disk: state === "wiped" ? undefined : disk,
    };
  });
}

function fellows(world: readonly Box[], { disk }: Box): Box[] {
  return world.filter(
    (one) => one.runs && one.disk!.cluster === disk?.cluster && disk.voters.includes(one.name),
  );
}

function writes(world: readonly Box[], box: Box): boolean {
  return box.runs && fellows(world, box).length * 2 > box.disk!.voters.length;
}

/** What the doctor knows on `here`, or from the files of all machines. */
function sight(world: readonly Box[], here: Box | undefined): Copy[] {
  const reached = world.filter(({ isHidden }) => !isHidden);
  return world.map((box): Copy => {
    const { name, runs, disk } = box;
    if (box.isHidden || (!runs && here !== undefined && box !== here))
      return { name, state: "unseen", condition: "unreadable", reach: box.isCutOff ? "cut-off" : undefined };
    if (disk === undefined) return { name, state: "wiped", condition: "empty" };
    const { cluster, voters, isDamaged } = disk;
    const running = writes(reached, box) ? "serving" : "waiting";
    const state = runs ? running : isDamaged ? "damaged" : "stopped";
    // Only the beginning of a damaged copy can be read.
    const [condition, revision] = isDamaged ? (["partial", 2] as const) : (["whole", disk.revision] as const);
    return { name, state, condition, history: cluster, revision, voters };
  });
}

/** False if the plan ends here. Throws if the action cannot run, or does harm. */
function apply(world: Box[], action: Action): boolean {
  if (!("on" in action)) return false;
  const named = (name: string): Box => world.find((one) => one.name === name)!;
  const box = named(action.on);
  const { disk, name } = box;
  const isWhole = disk !== undefined && !disk.isDamaged;
  const best = Math.max(0, ...world.map((one) => (one.disk?.isDamaged ? 0 : (one.disk?.revision ?? 0))));
  const change = (via: Box, voters: string[]): void => {
    assert.ok(writes(world, via), "a change of members without a quorum");
    for (const one of world) if (one.disk?.cluster === via.disk!.cluster) one.disk!.voters = voters;
  };
  assert.ok(!("loss" in action && action.loss?.isChosen), "a loss is accepted for the operator");
  // The commands refuse while a voter is unreachable that could matter to them.
  assert.ok(!box.isCutOff, "a command for a machine that cannot be reached");
  const gone = [
    ...(("gone" in action && action.gone) || []),
    ...(("cutOff" in action && action.cutOff) || []),
  ];
  const reached = world.filter(({ isCutOff }) => !isCutOff);
  const voters = (action.do === "join" ? named(action.via) : box).disk?.voters ?? [];
  const isAccounted = world.every(
    (one) => !one.isCutOff || gone.includes(one.name) || !voters.includes(one.name),
  );
  const completesQuorum =
    !reached.some((one) => writes(reached, one)) &&
    (reached.filter((one) => one.runs && one !== box).length + 1) * 2 > world.length;
  if (action.do === "join" || action.do === "restore" || (action.do === "start" && completesQuorum))
    assert.ok(isAccounted, "the command refuses because a voter is cut off");
  // biome-ignore lint/nursery/useExhaustiveSwitchCases: the actions without a node have returned above
  switch (action.do) {
    case "start":
      // The command refuses to start a member without intact data.
      box.runs ||= isWhole;
      return true;
    case "stop":
      assert.ok(disk?.cluster === "other" || !writes(world, box), "a working member is stopped");
      box.runs = false;
      return true;
    case "remove":
      assert.ok(!named(action.member).runs, "a running member is removed");
      change(
        box,
        disk!.voters.filter((one) => one !== action.member),
      );
      return true;
    case "join": {
      const via = named(action.via);
      assert.ok(via.disk!.revision >= best, "newer data is replaced");
      change(via, [...via.disk!.voters.filter((one) => one !== name), name]);
      Object.assign(box, { runs: true, disk: { ...via.disk } });
      return true;
    }
    case "restore": {
      const revision = action.backup === undefined ? disk!.revision : BACKUP;
      assert.ok(action.backup !== undefined || isWhole);
      assert.ok(!world.some((one) => one.runs && one !== box), "a new cluster beside a running member");
      assert.ok(revision >= best, "a better copy is passed over");
      const startable = world.filter((one) => one.disk?.cluster === "ours" && !one.disk.isDamaged);
      assert.ok(startable.length * 2 <= world.length, "a restart would have done");
      Object.assign(box, { runs: true, disk: { cluster: "rebuilt", revision, voters: [name] } });
      return true;
    }
  }
}

/** Checks after every action, because the operator may stop anywhere. */
function follow(world: Box[], actions: readonly Action[]): void {
  for (const action of actions) {
    if (!apply(world, action)) return;
    const writable = world.filter((box) => writes(world, box));
    assert.ok(new Set(writable.map(({ disk }) => disk!.cluster)).size < 2, "two writable clusters");
    const leader = Math.max(...writable.map(({ disk }) => disk!.revision));
    for (const { disk } of writable) disk!.revision = leader;
  }
}

function run(states: readonly string[], at: number, hasBackup: boolean, areCutOff: boolean): void {
  const world = worldOf(states, areCutOff);
  const whole = world.flatMap(({ disk }) =>
    disk?.cluster === "ours" && !disk.isDamaged ? [disk.revision] : [],
  );
  const wanted = Math.max(hasBackup ? BACKUP : 0, ...whole);
  const backup = hasBackup ? backupOn(`m${at}`, BACKUP) : undefined;
  follow(world, plan({ copies: sight(world, world[at]), backup }));
  // The operator brings the files of all machines.
  for (const box of world) Object.assign(box, { isHidden: false, isCutOff: false });
  follow(world, plan({ copies: sight(world, undefined), backup }));
  if (wanted === 0) return;
  for (const box of world) assert.ok(writes(world, box) && box.disk!.revision === wanted, "not recovered");
}

/**
 * This operator takes only the first step of each report, and goes where a refusal sends them. A question that gets
 * the doctor new facts is the way out, as is a plan that changes data or members.
 */
function followFirstSteps(world: Box[], from: Box): void {
  const visited = new Set<string>();
  for (let here = from; ;) {
    const place = `${here.name} ${world.map(({ runs }) => runs)}`;
    assert.ok(!visited.has(place), `the advice goes in a circle: ${[...visited].join("; ")}`);
    visited.add(place);
    const seen = world.map((box) => (box === here ? { ...box, isHidden: false } : box));
    const copies = sight(seen, seen[world.indexOf(here)]).map(
      (copy, at): Copy => (copy.state === "unseen" && world[at]!.runs ? { ...copy, reach: "runs" } : copy),
    );
    const actions = plan({ copies });
    const [first] = actions;
    if (first?.do !== "start" && first?.do !== "stop") return;
    const box = world.find(({ name }) => name === first.on)!;
    // A stop has a warning, and so is never the "Now:" of a report. The operator reads on.
    if (first.do === "stop" && actions.some((one) => one.do === "join" || one.do === "restore")) return;
    box.runs = first.do === "start" && box.disk?.cluster === "ours" && !box.disk.isDamaged;
    if (first.do === "start" && !box.runs) here = box;
  }
}

test("advice never goes in a circle, for an operator who follows only the first step and the refusals", () => {
  for (const states of [2, 3, 5].flatMap((size) => multisets(size)))
    for (const state of new Set(states.filter((one) => !one.startsWith("?")))) {
      const world = worldOf(states);
      assert.doesNotThrow(
        () => followFirstSteps(world, world[states.indexOf(state)]!),
        `${states}, from ${state}`,
      );
    }
});

for (const size of [1, 2, 3, 5])
  test(`no plan for ${size} members does harm, and the newest intact copy is restored by the second plan at the latest`, () => {
    for (const sorted of multisets(size))
      for (const states of [sorted, sorted.toReversed()])
        for (const here of new Set(states.filter((state) => !state.startsWith("?"))))
          for (const hasBackup of [false, true])
            try {
              run(states, states.indexOf(here), hasBackup, false);
              if (!hasBackup && states.some((state) => state.startsWith("?")))
                run(states, states.indexOf(here), false, true);
            } catch (cause) {
              throw new Error(`${states}, seen from ${here}, backup ${hasBackup}: ${cause}`, { cause });
            }
  });

test("the operator chooses between two clusters that both have data", () => {
  const common = { voters: ["a", "b", "c"], condition: "whole" } as const;
  const copies = common.voters.map(
    (name): Copy =>
      name === "c"
        ? { ...common, name, state: "waiting", history: "old", clusterId: 1n, revision: 900 }
        : { ...common, name, state: "serving", history: "new", clusterId: 2n, revision: 200 },
  );
  const joined = (keep?: string) =>
    plan({ copies, keep }).flatMap((one) => (one.do === "join" && one.loss?.isChosen ? one.on : []));
  assert.deepEqual([joined(), joined("a"), joined("c").sort()], [[], ["c"], ["a", "b"]]);
});

test("the choice that is offered first loses the least data, in whatever order and at whatever moment the members were read", () => {
  const serving = (name: string, revision: number, index: number, keys: number, clusterId = 1n): Copy => {
    const history = name.toLowerCase();
    return { name, state: "serving", condition: "whole", history, revision, index, keys, clusterId };
  };
  for (const copies of [
    [serving("a", 130, 40, 5), serving("z", 110, 10, 5)],
    [serving("a", 130, 40, 6, 2n), serving("z", 110, 10, 5)],
    [serving("a", 5, 9, 1, 2n), serving("z", 4, 3, 3)],
    [serving("a", 100, 10, 4), serving("A", 100, 10, 4), serving("z", 110, 10, 5)],
    [serving("a", 1e9, 10, 9), serving("z", 50, 60, 5, 2n), serving("Z", 50, 60, 5, 2n)],
    [serving("a", 51, 60, 5), serving("z", 50, 60, 5), serving("Z", 50, 60, 5)],
  ])
    for (const action of [choose(copies), choose(copies.toReversed())])
      assert.equal(action.do === "choose" && action.groups[0]![0]!.history, "z");
});

test("a member that was not seen is given up only when it is known to be gone", () => {
  const a: Copy = { name: "a", state: "waiting", condition: "whole", history: "x", voters: ["a", "b", "c"] };
  const restores = (...states: Copy["state"][]) => {
    const others = states.map((state, at): Copy => ({ name: "bc"[at]!, state, condition: "unreadable" }));
    return plan({ copies: [{ ...a, revision: 9 }, ...others] }).some((one) => one.do === "restore");
  };
  assert.deepEqual(
    [restores("unseen", "unseen"), restores("gone", "unseen"), restores("gone", "gone")],
    [false, false, true],
  );
});

test("if the machines that respond hold a quorum, it is back before anybody visits one that is cut off", () => {
  for (const states of [...multisets(3), ...multisets(5)]) {
    const near = states.filter((state) => !state.startsWith("?"));
    if (near.length * 2 < states.length || !near.every((state) => /^(well|stopped|behind)$/.test(state)))
      continue;
    for (const at of near.map((state) => states.indexOf(state))) {
      const world = worldOf(states, true);
      follow(world, plan({ copies: sight(world, world[at]) }));
      assert.ok(writes(world, world[at]!), `${states}, seen from m${at}`);
    }
  }
});

/** Members a and b serve at this revision under their old ids. Member c is stopped at revision 32. */
function outvoted(revision: number, keep?: string): Observation {
  let observation = withDown(healthy(), "c");
  const { status, memberList } = observation.members[0]!;
  const hash = { revision, hash: 7, compactRevision: 0 };
  for (const name of ["a", "b"] as const)
    observation = withMember(withStatus(observation, name, { revision, raftIndex: 10 }), name, { hash });
  const directory: DirectoryView = {
    ...{ dataDirectory: "/var/lib/etcd", walDirectory: "", condition: "whole", format: "cairn" },
    ...{ clusterId: status!.clusterId, memberId: IDS.c, members: memberList! },
    ...{ lastTerm: 2, lastIndex: 40, commitIndex: 40, revision: 32, keys: 31 },
  };
  const flags = { name: "c", "initial-advertise-peer-urls": "https://10.0.0.3:2380" };
  return { ...withNode(observation, { memberName: "c", flags, directory }), decided: { gone: [], keep } };
}

function commands(observation: Observation): string[] {
  return recoverySteps(observation, { kind: "unusable", member: "c" }).flatMap(({ on, command }) =>
    command?.startsWith("cairn ") ? `${on}: ${command.replace(/ --endpoints\S+/, "")}` : [],
  );
}

test("a majority that was rolled back does not outvote the member with the data", () => {
  assert.deepEqual(commands(outvoted(3)), []);
  assert.match(
    recoverySteps(outvoted(3), { kind: "unusable", member: "c" })[0]!.text,
    /: c .revision 32.*; or a .* and b .*on 2 of 3 members.*--keep/,
  );
  assert.deepEqual(commands(outvoted(3, "a")), ["c: cairn member stop --apply", "c: cairn member join"]);
  assert.ok(commands(outvoted(3, "c")).includes("c: cairn restore --from-member --apply"));
});

test("cairn accepts the command lines of the plans", async () => {
  const plans = [outvoted(1), outvoted(3, "a"), outvoted(3, "c")].flatMap((observation) =>
    recoverySteps(observation, { kind: "unusable", member: "c" }),
  );
  const calls = callsOf(plans.flatMap(({ command }) => command ?? [])).flat();
  assert.ok(calls.length > 5);
  for (const call of calls) assert.equal(await usageError(call), undefined, call.join(" "));
});

test("a majority that was wiped gets the data of the remaining member", () => {
  assert.deepEqual(commands(outvoted(1)).sort(), [
    "a: cairn member join --apply",
    "a: cairn member stop --accept-outage --apply",
    "b: cairn member join --apply",
    "b: cairn member stop --accept-outage --apply",
    "c: cairn restore --from-member --apply",
  ]);
});

test("only the planner writes steps that touch data or membership", () => {
  const doctor = projectFile("src/tools/doctor/");
  // Only commands with an argument match, because a finding may name a bare command as the cause.
  const step =
    /member (add|remove|promote|update) (\$|--)|snapshot restore |"cairn heal|cairn (heal|restore) -|server --cluster-reset|force-new-cluster=true|\brm -\w*r|\bmv [^\n]*(irectory|\/member)|accept-loss|restore the newest|add it again/;
  const files = readdirSync(doctor, { recursive: true, encoding: "utf8" }).filter(
    (name) => /(?<!\.test)\.ts$/.test(name) && !/^(advice\/planner|testing)/.test(name),
  );
  assert.ok(files.length > 100);
  for (const name of files)
    assert.equal(step.exec(readFileSync(`${doctor}${name}`, "utf8"))?.[0], undefined, name);
});

const salvaged = (name: string, revision: number, mayLackKeys = false): Copy => ({
  name,
  state: "damaged",
  condition: "partial",
  history: "x",
  clusterId: 7n,
  revision,
  index: revision + 5,
  commitIndex: 90,
  hasDatabase: true,
  mayLackKeys,
});

test("a backup is preferred only to a salvage that has less of the same history, or is incomplete and of an unknown one", () => {
  const sources = (copy: Copy) =>
    [8, 9, 10].flatMap((revision) =>
      plan({ copies: [{ ...copy, voters: ["a", "b", "c"] }], backup: backupOn("a", revision) }).map(
        (one) => one.do === "restore" && (one.backup?.path ?? "own"),
      ),
    );
  const damaged = { ...salvaged("a", 9, true), rows: { "9.0": 1 }, lastRow: "9.0" };
  for (const [change, expected] of [
    [{}, "own,file,file"],
    [{ history: undefined }, "own,file,file"],
    [{ mayLackKeys: false }, "own,own,file"],
    [{ rows: { "9.0": 2 } }, "own,own,own"],
    [{ rows: {} }, "file,file,file"],
    [{ state: "stopped", condition: "whole", mayLackKeys: undefined }, "own,own,own"],
  ] as const)
    assert.equal(sources({ ...damaged, ...change }).join(), expected);
});

test("rescued data that is ahead of an intact member is restored", () => {
  const copy = { ...salvaged("a", 9), state: "stopped", condition: "whole", memberIds: ["1"] } as const;
  const backup = { ...backupOn("a", 10), path: "/var/backups/rescued-1.db" };
  const [action] = plan({ copies: [{ ...copy, voters: ["a", "b", "c"] }], backup });
  assert.equal(action?.do === "restore" && action.backup, backup);
});

test("the best salvage is restored, even if other damaged copies have a commit index for entries that all have lost", () => {
  const decision = (best: Copy) =>
    plan({ copies: [salvaged("a", 20), best, salvaged("c", 30)] }).find((one) => one.do !== "stop");
  assert.deepEqual(decision(salvaged("b", 40)), { do: "restore", on: "b", gone: [] });
  assert.equal(decision(salvaged("b", 40, true))?.do, "choose");
});
