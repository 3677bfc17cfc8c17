// A campaign for the tests of the loop. Its seeds go through the behaviours that --trials lists.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setImmediate as turn } from "node:timers/promises";
import { inTurn, type Result, readCampaignLine, runCampaign } from "../campaign.ts";
import { killOnExit } from "../process/children.ts";

const { values, settings } = readCampaignLine("toy", "[options]", {
  seeds: 3,
  jobs: 1,
  options: {
    trials: { type: "string", default: "passes" },
    each: { type: "boolean", default: false },
    batch: { type: "string", default: "1" },
    limit: { type: "string", default: "5" },
  },
});
const names = values.trials.split(",");
let running = 0;
let childExit: Promise<unknown[]> | undefined;

async function countRunning(): Promise<Result> {
  running++;
  await turn();
  return { note: `${running--} running` };
}

function startChild(): void {
  const child = spawn(process.execPath, ["-e", "process.stdin.resume()"]);
  killOnExit(child);
  childExit = once(child, "exit");
}

const BEHAVIOURS: Readonly<Record<string, () => Promise<Result>>> = {
  passes: async () => ({}),
  "has a problem": async () => ({ note: "a note", problem: "two\nlines" }),
  "narrows its seeds": async () => ({ problem: "narrowed", replay: "--seed 99 --seeds 2" }),
  "spoils the summary": async () => ({ note: "spoilt" }),
  throws: () => Promise.reject(new Error("thrown")),
  counts: countRunning,
  alone: countRunning,
  async "throws elsewhere"() {
    void Promise.reject(new Error("stray"));
    return await turn({});
  },
  hangs() {
    startChild();
    return new Promise(() => {});
  },
  async "leaves a child"() {
    startChild();
    return {};
  },
  async "takes a minute"() {
    const later = performance.now() + 60_000;
    performance.now = () => later;
    return {};
  },
};

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, name: inTurn(names, seed), isAlone: inTurn(names, seed) === "alone" }),
  kinds: values.each ? names.length : undefined,
  batch: Number(values.batch),
  trialMinutesMax: Number(values.limit),
  run: ({ name }) => BEHAVIOURS[name]!(),
  async summarize(results) {
    if (childExit !== undefined) console.log(`the child got ${(await childExit)[1]}`);
    if (results.some(({ note }) => note === "spoilt")) throw new Error(`1 of ${results.length} is spoilt`);
  },
});
