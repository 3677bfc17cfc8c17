// Goal: a round ends when all members have responded or timed out, or soon after it has enough reports. Method: a fake
// member whose peers respond after given delays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember } from "../testing/fake-member.ts";
import { cairn, idOf, voter } from "../testing/reports.ts";
import { Polling, type RoundOptions } from "./polling.ts";

const HANGS = 60_000;
const TWO: RoundOptions = { isEnough: (reports) => reports.length >= 2 };

const ROUNDS = [
  // Rule, the delays of members 2 to 4, options, then the round's end, its reports and its silent members.
  ["a round waits for the slowest member", [300, 0, 100], {}, 300, [2n, 3n, 4n], 0],
  ["a member that hangs is silent", [HANGS, 0, 100], {}, 1500, [3n, 4n], 1],
  ["with enough reports, it waits for one more heartbeat", [HANGS, 0, 200], TWO, 300, [3n, 4n], 1],
  ["a report within that heartbeat ends the round", [250, 0, 200], TWO, 250, [2n, 3n, 4n], 0],
  ["a later report is not added", [400, 0, 200], TWO, 300, [3n, 4n], 1],
] as const;

for (const [rule, delays, options, ...expected] of ROUNDS)
  test(rule, async () => {
    const member = new FakeMember();
    member.reports = [cairn(2), cairn(3), cairn(4)];
    for (const [i, delay] of delays.entries()) member.delays.set(idOf(i + 2), delay);
    const polling = new Polling(member.replica, member.peerReports);
    const ended = polling
      .round([voter(2), voter(3), voter(4)], options)
      .then((round) => ({ ...round, at: member.clock.time }));
    await member.until(2000);
    const { at, reports, silent } = await ended;
    assert.deepEqual([at, reports.map(({ id }) => id), silent], expected);
  });

test("a round passes each report on, and leaves no timer if all have reported", async () => {
  const member = new FakeMember();
  const options: RoundOptions = { ...TWO, onReport: ({ id }) => member.note(`report of ${id}`) };
  await new Polling(member.replica, member.peerReports).round([voter(2), voter(3)], options);
  assert.deepEqual([member.deeds, member.clock.pendingTimers], [["report of 2", "report of 3"], 0]);
});
