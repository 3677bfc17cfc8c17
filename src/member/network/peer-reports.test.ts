// Goal: the members' reports are requested no more often than needed, and the last one of each is kept. Method: a fake
// member that records its requests.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, etcd, idOf, voter } from "../testing/reports.ts";
import {
  askTimeoutMillis,
  conditionsOf,
  type RefreshOptions,
  reachedOnlyByLeader,
  SHARED_MILLIS,
} from "./peer-reports.ts";

const SHARED = { ageMillisMax: SHARED_MILLIS };

const SHARING: readonly (readonly [string, RefreshOptions, number, RefreshOptions, number])[] = [
  // Rule, the first call, the time until the second, the second call, and the number of requests.
  ["periodic jobs share a report for less than half a second", {}, 499, SHARED, 1],
  ["after half a second they ask again", {}, 500, SHARED, 2],
  ["other callers always ask", {}, 0, {}, 2],
  [
    "a request that may take longer than the caller can wait is not shared",
    { timeoutMillis: 1501 },
    0,
    SHARED,
    2,
  ],
  ["a request with a shorter timeout is shared", { timeoutMillis: 1000 }, 0, SHARED, 1],
];

for (const [rule, first, pause, second, requests] of SHARING)
  test(rule, async () => {
    const member = new FakeMember();
    member.clock.time = 1000;
    await member.peerReports.refresh([voter(2)], first);
    member.clock.time += pause;
    assert.deepEqual(await member.peerReports.refresh([voter(2)], second), [member.reports[0]]);
    assert.equal(member.timesOf("ask").length, requests);
  });

test("each report and each error is passed on when it arrives, and only the reports are returned", async () => {
  const member = new FakeMember();
  member.delays.set(idOf(2), 100).set(idOf(3), 2000);
  const refreshed = member.peerReports.refresh([voter(2), voter(3)], {
    onReport: ({ id }) => member.note(`report of ${id}`),
    onError: (id, error) => member.note(`${id}: ${error}`),
  });
  await member.until(2000);
  assert.deepEqual(member.events.slice(2), [
    [100, "report of 2"],
    [1500, "3: Error: timed out"],
  ]);
  assert.deepEqual(await refreshed, [member.reports[0]]);
});

test("the last report of a member is kept while it is down", async () => {
  const member = new FakeMember();
  assert.equal(member.peerReports.latest(idOf(2)), undefined);
  for (const reports of [[cairn(2)], [etcd(2)], []]) {
    member.reports = reports;
    await member.peerReports.refresh([voter(2)]);
  }
  assert.deepEqual(member.peerReports.latest(idOf(2)), etcd(2));
});

test("the timeout grows with the election timeout", () => {
  const member = new FakeMember();
  member.options.electionMillis = 5000;
  assert.equal(askTimeoutMillis(member.replica), 7500);
});

test("etcd, and a member that has not reported, have no conditions", () => {
  const reports = [etcd(2), undefined, cairn(2, { conditions: ["degraded"] })];
  assert.deepEqual(reports.map(conditionsOf), [[], [], ["degraded"]]);
});

const REACHED = [
  ["without reports, no voter is known to respond to the leader", [], 0],
  ["an etcd leader does not say whom it reaches", [etcd(2)], 0],
  [
    "a leader of five that reaches all vouches for the two silent ones",
    [cairn(2, { followers: 4 }), cairn(3)],
    2,
  ],
  [
    "a leader that reaches fewer voters than this member vouches for none",
    [cairn(2, { followers: 1 }), cairn(3)],
    0,
  ],
] as const;

for (const [rule, reports, count] of REACHED)
  test(rule, () => assert.equal(reachedOnlyByLeader(reports), count));
