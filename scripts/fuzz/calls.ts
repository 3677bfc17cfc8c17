// `npm run campaign -- calls`: sends calls of any method, with random bytes and frames in random order, to real member
// processes. A round consists of many conversations, each on one connection and determined by its seed. After a round
// all members must run, respond, have stayed within their memory limit, and serve the same HashKV after kill -9 and a
// restart. A failure is reduced to as few seeds as possible. A last round sends garbage on many short connections, which
// must not leak memory.

import { setTimeout as delay } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { errorText } from "../../src/base/error-text.ts";
import {
  type Result,
  readCampaignLine,
  runCampaign,
  seedsOf,
  type Trial,
} from "../../test/framework/campaign.ts";
import { check } from "../../test/framework/case.ts";
import { memoryMb } from "../../test/framework/process/process-usage.ts";
import { type ServerCommand, subject } from "../../test/framework/server.ts";
import { median } from "../../test/framework/statistics.ts";
import type { Measured } from "./calls/bystander.ts";
import { conversationOf } from "./calls/conversation.ts";
import { Exchange, type Outcomes } from "./calls/exchange.ts";
import { sendGarbage } from "./calls/garbage.ts";
import { Members } from "./calls/members.ts";

const CONVERSATIONS = 200;
/** A conversation costs a member about 20 ms of CPU time; higher concurrency would only measure a saturated CPU. */
const AT_ONCE = 4;
/** Timeout for open calls: longer on a slow host, and longest in a replay, where every response may matter. */
const TIMEOUT_MILLIS_MIN = 250;
const TIMEOUT_MILLIS_MAX = 1500;
const TIMEOUT_IN_P99 = 8;
/** How long the ordinary client is measured without other load. */
const QUIET_MILLIS = 1000;
/** After this many rounds the members start with new data. */
const ROUNDS_PER_DATA = 10;
/**
 * The ordinary client's p99 latency may grow by this factor. Checked only in long runs, and only above a minimum
 * latency.
 */
const SLOWER_MAX = 3;
const CHECKED_ROUNDS_MIN = 60;
const P99_FLOOR_MILLIS = 50;
const GARBAGE_PER_MINUTE = 10_000;
const GARBAGE_AT_ONCE = 16;
/** The normal growth of a member between two garbage collections. */
const GROWTH_MIB_MAX = 150;

const ABOUT = `[options]   sends random calls, bytes and frames to real members, in one conversation for each seed

  --members N   the size of the cluster (1)
  --garbage N   connections in the round of garbage (${GARBAGE_PER_MINUTE} for each minute)

CAIRN_SUBJECT=etcd tests a real etcd.`;

const {
  values,
  settings,
  count: countOf,
} = readCampaignLine("calls", ABOUT, {
  seeds: 1_000_000,
  minutes: 1,
  options: { members: { type: "string", default: "1" }, garbage: { type: "string" } },
});
const memberCount = countOf("members");
const usualGarbage = Number.isFinite(settings.minutes) ? settings.minutes * GARBAGE_PER_MINUTE : 0;
const garbage = values.garbage === undefined ? usualGarbage : countOf("garbage", 0);

/** Runs the conversations, a few concurrently, each with one of the members. */
async function runConversations(
  members: Members,
  seeds: readonly number[],
  outcomes: Outcomes,
  timeoutMillis: number,
): Promise<void> {
  const waiting = [...seeds];
  const { servers } = members;
  const worker = async (): Promise<void> => {
    for (let seed = waiting.shift(); seed !== undefined; seed = waiting.shift()) {
      const conversation = conversationOf(seed);
      const server = servers[seed % servers.length]!;
      if (!servers.every(({ running }) => running)) return;
      const port = conversation.port === "client" ? server.clientPort : server.peerPort;
      await new Exchange(conversation, port, outcomes, timeoutMillis).run();
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
}

class Bystander {
  readonly #worker: Worker;

  private constructor(worker: Worker) {
    this.#worker = worker;
  }

  static async start(port: number): Promise<Bystander> {
    const bystander = new Bystander(
      new Worker(new URL("./calls/bystander.js", import.meta.url), { workerData: port }),
    );
    await bystander.#response();
    return bystander;
  }

  #response(): Promise<Measured> {
    return new Promise((resolve, reject) => {
      this.#worker.once("message", resolve);
      this.#worker.once("error", reject);
    });
  }

  measured(): Promise<Measured> {
    const response = this.#response();
    this.#worker.postMessage("");
    return response;
  }

  async stop(): Promise<void> {
    await this.#worker.terminate();
  }
}

function timeoutFor(conversations: number, p99Millis: number): number {
  if (conversations < CONVERSATIONS) return TIMEOUT_MILLIS_MAX;
  return Math.min(TIMEOUT_MILLIS_MAX, Math.max(TIMEOUT_MILLIS_MIN, TIMEOUT_IN_P99 * p99Millis));
}

type Round = { readonly quiet: number; readonly disturbed: number };

async function runRound(members: Members, seeds: readonly number[], outcomes: Outcomes): Promise<Round> {
  const bystander = await Bystander.start(members.servers[0]!.clientPort);
  try {
    await delay(QUIET_MILLIS);
    const quiet = await bystander.measured();
    const timeout = timeoutFor(seeds.length, quiet.p99Millis);
    // A new process first compiles the code that these conversations use. The first quarter is therefore not
    // measured.
    const warming = seeds.length >> 2;
    await runConversations(members, seeds.slice(0, warming), outcomes, timeout);
    await bystander.measured();
    await runConversations(members, seeds.slice(warming), outcomes, timeout);
    const disturbed = await bystander.measured();
    await members.check();
    if (disturbed.failure !== undefined) {
      const text = `an ordinary client's call failed: ${disturbed.failure}`;
      if (memberCount === 1) throw new Error(text);
      // In a cluster the leader may change. Unlike a real client, the ordinary client does not retry, so it stops
      // measuring for this round.
      console.log(text);
    }
    return { quiet: quiet.p99Millis, disturbed: disturbed.p99Millis };
  } finally {
    await bystander.stop();
  }
}

/** Sends the garbage of `count` seeds to a new member, which must keep serving an ordinary client and must not grow. */
async function runGarbage(command: ServerCommand, firstSeed: number, count: number): Promise<string> {
  const members = await Members.start(command, 1);
  const server = members.servers[0]!;
  let sent = 0;
  const residentMibAfter = async (connections: number): Promise<number> => {
    const worker = async (): Promise<void> => {
      while (sent < connections && server.running) await sendGarbage(server.clientPort, firstSeed + sent++);
    };
    await Promise.all(Array.from({ length: GARBAGE_AT_ONCE }, worker));
    await delay(QUIET_MILLIS);
    await members.check();
    return memoryMb(server.pid, "VmRSS");
  };
  let bystander: Bystander | undefined;
  try {
    bystander = await Bystander.start(server.clientPort);
    // The first quarter lets the process reach its working size.
    const before = await residentMibAfter(count >> 2);
    const after = await residentMibAfter(count);
    const { failure } = await bystander.measured();
    if (failure !== undefined) throw new Error(`an ordinary client's call failed: ${failure}`);
    const growth = `resident memory went from ${before.toFixed(0)} to ${after.toFixed(0)} MiB`;
    if (after - before >= GROWTH_MIB_MAX) throw new Error(growth);
    return growth;
  } finally {
    await bystander?.stop();
    await members.remove();
  }
}

/** Returns whether these conversations alone, on a new data directory, crash a member or prevent its restart. */
async function isFatal(command: ServerCommand, seeds: readonly number[]): Promise<boolean> {
  const members = await Members.start(command, memberCount);
  try {
    await runConversations(members, seeds, new Map(), TIMEOUT_MILLIS_MAX);
    await members.check();
    await members.restart();
    return false;
  } catch {
    return true;
  } finally {
    await members.remove();
  }
}

/**
 * Finds by binary search the smallest count from 1 to `most` for which `test` is true. `test` must also be true for all
 * larger counts.
 */
async function fewest(most: number, test: (count: number) => Promise<boolean>): Promise<number> {
  let [no, yes] = [0, most];
  while (yes - no > 1) {
    const middle = (no + yes) >> 1;
    if (await test(middle)) yes = middle;
    else no = middle;
  }
  return yes;
}

/** Removes the conversations after the one that crashed the member, and then the unnecessary ones before it. */
async function narrow(command: ServerCommand, seeds: readonly number[]): Promise<readonly number[]> {
  const end = await fewest(seeds.length, (count) => isFatal(command, seeds.slice(0, count)));
  const count = await fewest(end, (last) => isFatal(command, seeds.slice(end - last, end)));
  return seeds.slice(end - count, end);
}

/** Checks the delay that an ordinary client sees. A short run on a busy host is not conclusive and cannot fail. */
function isFastEnough(all: readonly Round[]): boolean {
  const rounds = all.filter(({ disturbed }) => disturbed > 0);
  if (rounds.length === 0) return true;
  const quiet = median(rounds.map((round) => round.quiet));
  const disturbed = median(rounds.map((round) => round.disturbed));
  const judged = rounds.length >= CHECKED_ROUNDS_MIN;
  const text = `an ordinary client's p99: ${quiet.toFixed(1)} ms undisturbed, ${disturbed.toFixed(1)} ms during the conversations`;
  console.log(`${text}${judged ? "" : " (not checked: too few rounds)"}`);
  return !judged || disturbed <= Math.max(P99_FLOOR_MILLIS, SLOWER_MAX * quiet);
}

const outcomes: Outcomes = new Map();
const rounds: Round[] = [];
let current: Members | undefined;

async function discardMembers(): Promise<void> {
  await current?.remove();
  current = undefined;
}

async function run(trial: Trial): Promise<Result> {
  const [command, seeds] = [await subject(), seedsOf(trial)];
  try {
    current ??= await Members.start(command, memberCount);
    const { quiet, disturbed } = await runRound(current, seeds, outcomes);
    const peak = current.peakMib;
    await current.restart();
    if (rounds.push({ quiet, disturbed }) % ROUNDS_PER_DATA === 0) await discardMembers();
    return { note: `${peak.toFixed(0)} MiB at most, p99 ${quiet.toFixed(1)} → ${disturbed.toFixed(1)} ms` };
  } catch (error) {
    await discardMembers();
    console.log(`Looking for the fewest seeds that cause this: ${errorText(error)}`);
    const culprits = await narrow(command, seeds);
    return { problem: errorText(error), replay: `--seed ${culprits[0]} --seeds ${culprits.length}` };
  }
}

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, name: "conversations" }),
  batch: CONVERSATIONS,
  trialMinutesMax: 30,
  prepare: () => subject(),
  sharesProcesses: true,
  run,
  async summarize() {
    await discardMembers();
    const counts = [...outcomes]
      .sort((a, b) => b[1] - a[1])
      .map(([outcome, count]) => `${outcome}: ${count}`);
    console.log(`calls by grpc-status: ${counts.join(", ")}`);
    if (garbage > 0)
      console.log(
        `${garbage} connections of garbage: ${await runGarbage(await subject(), settings.seed, garbage)}`,
      );
    check(isFastEnough(rounds), "the conversations delay an ordinary client too much");
  },
});
