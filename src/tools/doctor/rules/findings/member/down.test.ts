// Goal: the printed command restarts a member, whether its process has ended or hangs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import { logView } from "../../../facts/logs/log-view.ts";
import type { Observation } from "../../../model/observation.ts";
import { occurrencesOf } from "../../../testing/finding-cases.ts";
import { healthy, withDown, withLog, withMember, withNode } from "../../../testing/observe.ts";
import { allFindings } from "../all.ts";

test("a member that refuses connections is started; a silent one is stopped only if the network is not at fault", () => {
  const down = withDown(healthy(), "c");
  const steps = (error: string) => occurrencesOf("member.down", withMember(down, "c", { error }))[0]!.fix;
  assert.equal(steps("connect ECONNREFUSED 10.0.0.3:2379")[0]!.command, "cairn member start --apply");
  const [network, stop] = steps("context deadline exceeded");
  assert.match(network!.text, /^check the network first.*stop nothing/);
  assert.equal(stop!.command, "cairn member stop --apply");
});

test("a member that responds at its peer port is not started, even if its client port refuses connections", () => {
  const members = healthy().members[0]!.memberList!;
  const failure = { kind: "refused", text: "connection refused" } as const;
  const survey = [
    { ...members[2]!, state: "waiting", failure, peerPort: { isOpen: true, members } },
  ] as const;
  const { summary, fix } = occurrencesOf("member.down", { ...withDown(healthy(), "c"), survey })[0]!;
  assert.equal(summary, "c runs, but its client port is closed");
  assert.ok(!fix.some(({ command }) => command?.includes("member start")));
  assert.deepEqual(occurrencesOf("quorum.no-spare", { ...withDown(healthy(), "c"), survey }), []);
});

test('after the quorum is lost, a member that is down is not reported with "no other member may fail"', () => {
  const summary = (observation: Observation) => occurrencesOf("member.down", observation)[0]!.summary;
  assert.match(summary(withDown(healthy(), "c")), /no other member may fail/);
  assert.equal(summary(withDown(withDown(healthy(), "c"), "b")), "b does not answer");
});

test("a wiped member that leads a cluster of one under another id is neither down nor removed", () => {
  const { status, memberList } = healthy().members[0]!;
  const id = "00000000000000ff";
  const split = withMember(healthy(), "a", {
    id,
    memberList: [{ ...memberList![0]!, id }],
    status: { ...status!, leader: id, revision: 2 },
  });
  for (const other of ["member.down", "quorum.no-spare", "member.advertise", "member.removed-runs"])
    assert.deepEqual(occurrencesOf(other, split), [], other);
  assert.match(occurrencesOf("member.cluster-id", split)[0]!.summary, /split: a is the only member/);
});

test("a wiped member that lists only itself is never the source of a restore", () => {
  const { memberList, status } = healthy().members[0]!;
  const down = withDown(healthy(), "a");
  const directory = {
    dataDirectory: "/d",
    walDirectory: "",
    condition: "whole",
    clusterId: status!.clusterId,
    members: [memberList![0]!],
    revision: 1,
  } as const;
  const alone = withLog(withNode({ ...down, members: [down.members[0]!] }, { directory }), {
    "member-wiped": 1,
  });
  const { fix } = occurrencesOf("member.wiped", alone)[0]!;
  assert.match(fix[0]!.text, /^change nothing yet/);
});

const STOPPED = { isRunning: false, hasData: false, distribution: "systemd" } as const;

test("if a stopped member's data is missing, the verdict says so, and its repair has no needless warning", () => {
  const log = logView(['{"level":"info","msg":"received signal; shutting down"}'], 0, false);
  const { verdict } = diagnose(withNode(withDown(healthy(), "a"), { ...STOPPED, log }), allFindings());
  assert.match(verdict, /^a is down, and its data directory \S+ is missing or empty\. Now: join a /);
});

test("the report on a machine without data starts no other member, and its first step leads to the next plan", () => {
  const observation = withNode(withDown(withDown(healthy(), "a"), "b"), STOPPED);
  const [first] = diagnose(observation, allFindings()).problems[0]!.occurrence.fix;
  assert.deepEqual(first!.askAgainWith?.machines, ["b", "a"]);
});
