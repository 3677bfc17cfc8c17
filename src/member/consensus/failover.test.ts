// Goal: elections end in the layouts in which one of Cairn's rules once prevented that, and each rule for slow disks is
// needed. Method: many timings of each layout. `npm run campaign -- elections` draws the layouts too.
import assert from "node:assert/strict";
import { test } from "node:test";
import { failover } from "./testing/failover.ts";
import { type Layout, layoutOf, type VoterLayout } from "./testing/layout.ts";
import { RULES, type Rule } from "./testing/voter.ts";

type Shape = { voters: readonly Partial<VoterLayout>[]; links: readonly string[]; preVote?: boolean };

/** The longest of `count` failovers, in seconds. A link such as "12" connects the voters 1 and 2. */
function worstOf(
  count: number,
  { voters, links, preVote = true }: Shape,
  without?: Rule,
  log?: (line: string) => void,
): number {
  const layout = (seed: number): Layout => ({
    seed,
    preVote,
    voters: voters.map((voter) => ({ fsyncMillis: 2, missed: "nothing", isOutOfMemory: false, ...voter })),
    oneWayMillis: () => 35,
    isLinked: (a, b) => a === b || links.includes(`${Math.min(a, b)}${Math.max(a, b)}`),
  });
  const rules = RULES.filter((rule) => rule !== without);
  return (
    Math.max(...Array.from({ length: count }, (_, seed) => failover(layout(seed), () => rules, { log }))) /
    1000
  );
}

test("the only member that reaches a quorum is elected, although the others campaign too", () => {
  assert.ok(worstOf(100, { voters: [{}, {}, {}, {}, {}], links: ["23", "24"] }) < 3);
});

for (const preVote of [true, false])
  test(`that member is also elected if it is out of memory, with pre-vote ${preVote ? "on" : "off"}`, () => {
    assert.ok(
      worstOf(20, { voters: [{}, {}, {}, { isOutOfMemory: true }], links: ["13", "23"], preVote }) < 40,
    );
  });

test("a member that is out of memory leaves the leadership to a healthy one", () => {
  const wins = (without?: Rule): number => {
    const lines: string[] = [];
    worstOf(50, { voters: [{}, {}, { isOutOfMemory: true }], links: ["12"] }, without, (line) =>
      lines.push(line),
    );
    return lines.filter((line) => line.includes("2 became leader")).length;
  };
  assert.equal(wins(), 0);
  assert.ok(wins("last-resort") > 15);
});

const SLOW = { fsyncMillis: 4000 };
for (const [rule, shape] of [
  ["late-votes", { voters: [{}, {}, { ...SLOW, missed: "entries" }], links: ["12"] }],
  ["storing-vote", { voters: [{}, SLOW, SLOW], links: ["12"] }],
  ["backoff", { voters: [{}, SLOW, { missed: "entries" }], links: ["12"], preVote: false }],
] as const)
  test(`with fsyncs of four seconds, elections take at least twice as long without the rule "${rule}"`, () => {
    const seconds = worstOf(10, shape);
    assert.ok(seconds < 70, `${seconds} s`);
    assert.ok(worstOf(10, shape, rule) > 2 * seconds);
  });

test("the first 10,000 seeds have 2 to 7 voters, and every graph of up to five in which a member reaches a quorum", () => {
  const graphs = Array.from({ length: 8 }, () => new Set<string>());
  for (let seed = 1; seed <= 10_000; seed++) {
    const { voters, isLinked } = layoutOf(seed);
    graphs[voters.length]!.add(voters.map((_, a) => voters.map((_, b) => Number(isLinked(a, b)))).join());
  }
  // With four or five voters, only the 10 and 26 graphs in which nobody has two links have no quorum.
  assert.deepEqual(
    graphs.slice(2, 6).map(({ size }) => size),
    [1, 7, 64 - 10, 1024 - 26],
  );
  assert.ok(graphs.slice(6).every(({ size }) => size > 100));
});
