// `npm run campaign -- elections`: simulates each failover with Cairn's rules and with etcd's, and fails if only etcd's
// elect a leader. It also measures what each rule gains.

import { setImmediate as turn } from "node:timers/promises";
import { failover, LIMIT_MILLIS } from "../../src/member/consensus/testing/failover.ts";
import {
  describeLayout,
  FAST_FSYNC_MILLIS,
  type Layout,
  layoutOf,
} from "../../src/member/consensus/testing/layout.ts";
import { RULES } from "../../src/member/consensus/testing/voter.ts";
import { type Result, readCampaignLine, runCampaign, seedsOf } from "../../test/framework/campaign.ts";
import { refuse } from "../../test/framework/command-line.ts";

const ABOUT = `[options]   compares one failover for each seed under Cairn's and etcd's election rules

  --without RULE   the control lacks only this rule: ${RULES.join(", ")}
  --mixed          only every other voter runs Cairn
  --log            prints the logs of Cairn's side; use it with --seeds 1

A seed fails if the control elects a leader and Cairn does not. Some seeds have no possible leader.`;
/** Without pre-vote, each term is a race. This tells a series of lost races from an election that cannot end. */
const UNLUCKY_LIMIT_MILLIS = 5 * LIMIT_MILLIS;

const { values, settings, usage } = readCampaignLine("elections", ABOUT, {
  seeds: 100_000,
  options: { without: { type: "string" }, mixed: { type: "boolean" }, log: { type: "boolean" } },
});
const controlRules = values.without === undefined ? [] : RULES.filter((rule) => rule !== values.without);
if (controlRules.length === RULES.length) refuse(usage, `There is no rule "${values.without}".`);

function groupsOf({ preVote, voters, isLinked }: Layout): string[] {
  const isFast = voters.every(({ fsyncMillis }) => fsyncMillis === FAST_FSYNC_MILLIS);
  const groups = ["all", `${preVote ? "" : "no "}pre-vote, ${isFast ? "fast" : "slow or hung"} disks`];
  const isSound = voters.every(({ missed, isOutOfMemory }) => missed === "nothing" && !isOutOfMemory);
  const isUsual = preVote && isFast && isSound && voters.length === 3 && !isLinked(0, 1) && !isLinked(0, 2);
  return isUsual ? [...groups, "the leader of three dies"] : groups;
}

function summarize(times: readonly number[]): Record<string, number> {
  const ended = times.filter(Number.isFinite).sort((a, b) => a - b);
  const at = (share: number): number =>
    Math.round(ended[Math.floor(share * (ended.length - 1))] ?? Number.NaN);
  const counts = { failovers: times.length, "no leader": times.length - ended.length };
  return { ...counts, median: at(0.5), p90: at(0.9), p99: at(0.99), worst: at(1) };
}

const times = new Map<string, number[]>();
function record(row: string, millis: number): void {
  if (!times.has(row)) times.set(row, []);
  times.get(row)!.push(millis);
}

function compare(seed: number): Result {
  const layout = layoutOf(seed);
  const rulesOf = (voter: number) => (values.mixed && voter % 2 === 0 ? [] : RULES);
  const control = failover(layout, () => controlRules);
  const limitMillis = Number.isFinite(control) && !layout.preVote ? UNLUCKY_LIMIT_MILLIS : LIMIT_MILLIS;
  const cairn = failover(layout, rulesOf, { limitMillis, log: values.log ? console.log : undefined });
  if (Number.isFinite(cairn) && cairn > LIMIT_MILLIS)
    console.log(
      `SLOW: seed ${layout.seed} takes ${Math.round(cairn)} ms, and the control ${Math.round(control)} ms`,
    );
  for (const group of groupsOf(layout)) {
    record(`${group}: Cairn`, cairn);
    record(`${group}: control`, control);
  }
  if (Number.isFinite(cairn) || !Number.isFinite(control)) return {};
  return {
    problem: `seed ${seed} has no leader, but the control has one after ${Math.round(control)} ms\n${describeLayout(layout)}`,
    replay: `--seed ${seed} --seeds 1 --log`,
  };
}

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, name: "failovers" }),
  batch: 1000,
  trialMinutesMax: 30,
  async run(trial) {
    // Signals are handled only between two batches.
    await turn();
    const failures = seedsOf(trial)
      .map(compare)
      .filter(({ problem }) => problem !== undefined);
    return { ...failures[0], problem: failures.map(({ problem }) => problem).join("\n") || undefined };
  },
  summarize() {
    console.log(
      `Milliseconds until a new leader commits, and failovers without one after ${LIMIT_MILLIS / 1000} s:`,
    );
    console.table(
      Object.fromEntries([...times.keys()].sort().map((row) => [row, summarize(times.get(row)!)])),
    );
  },
});
