// `npm run campaign -- cost`: grows inputs for every listener and RPC of a real member process, and fails when their cost
// grows superlinearly or stalls the member. It must survive a member that freezes or exits.
import { join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { allInputs, roundsOf } from "../../test/framework/cost/catalog.ts";
import { crowdInputs } from "../../test/framework/cost/crowd-inputs.ts";
import { type Input, nameOf } from "../../test/framework/cost/input.ts";
import { makeRunDir, removeRunDirs } from "../../test/framework/paths.ts";
import { killAll } from "../../test/framework/process/children.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { Meter } from "./cost/meter.ts";
import {
  type Cost,
  checkCrowd,
  checkGrowth,
  GROWTH_MAX,
  median,
  TURN_MILLIS_MAX,
  WAIT_MILLIS_MAX,
} from "./cost/oracle.ts";

const USAGE = `npm run campaign -- cost [options]

Starts a member with authentication and a filled store, and doubles one dimension of an input at a time: a
length, count, depth, number of fragments or repetition. An input fails when
  - two doublings in a row each multiply the member's CPU time or memory by more than ${GROWTH_MAX},
  - one turn of the event loop takes more than ${TURN_MILLIS_MAX} ms of CPU time,
  - it holds far more memory than its bytes,
  - a bystander, which holds a lease, takes a lock, writes and watches, waits for more than ${WAIT_MILLIS_MAX} ms
    of CPU time, loses its lease or gets an error, or
  - the member freezes, exits or no longer serves a client.
The inputs named "at once" send many requests together, and only the last two rules apply to them.
Without options it runs one input of every dimension, always the same, which takes about a minute.
It needs Linux, and Go for the certificates.

  --minutes N   runs further inputs, and grows them further, until the time or the inputs are used up
  --seed N      chooses the inputs and their order (1)
  --only TEXT   runs all inputs whose name contains the text; may be repeated
  --bin DIR     tests the etcd binary in this directory instead of bin/
  --list        prints the names of the inputs that would run
  --verbose     prints the measurements for every size
  --help        prints this text`;

/** An input with no sign of a fault is not enlarged further once it costs this much CPU time. */
const ENOUGH_MILLIS = { short: 100, long: 1500 } as const;
/** Leases, users and the log accumulate, so the member is replaced after this many inputs. */
const INPUTS_PER_MEMBER = 150;

const { values: options } = readCommandLine(USAGE, {
  options: {
    minutes: { type: "string" },
    seed: { type: "string", default: "1" },
    only: { type: "string", multiple: true },
    bin: { type: "string" },
    list: { type: "boolean", default: false },
    verbose: { type: "boolean", default: false },
  },
});
const isShort = options.minutes === undefined && options.only === undefined;

function chosenInputs(): Input[] {
  const { only, seed, minutes = "1" } = options;
  if (!/^\d+$/.test(seed)) refuse(USAGE, "--seed must be an integer.");
  if (!(Number(minutes) > 0)) refuse(USAGE, "--minutes must be a positive number.");
  const singles = allInputs();
  const inputs = [...singles, ...crowdInputs(singles)].filter(
    (input) => only?.some((text) => nameOf(input).includes(text)) ?? true,
  );
  if (inputs.length === 0) refuse(USAGE, "No input has such a name. --list --minutes 1 prints all names.");
  const rounds = roundsOf(inputs, Number(seed));
  return isShort ? rounds[0]! : rounds.flat();
}

function describe({ size, cpu, gc, turn, wait, waitedFor, heldMib, sentMib, outcome }: Cost): string {
  const times = `CPU ${cpu.toFixed(0)} ms (GC ${gc.toFixed(0)}), longest turn ${turn.toFixed(0)} ms, wait ${wait.toFixed(0)} ms for ${waitedFor}`;
  return `size ${size}: ${times}, ${heldMib.toFixed(0)} MiB held for ${sentMib.toFixed(2)} sent; ${outcome}`;
}

/** "spoiled" means that the member is frozen, has exited or is still busy, so it cannot be used for another input. */
type Result = "passed" | "failed" | "spoiled";

/** Of all measurements, including those that a repetition did not confirm. */
const longest = { wait: 0, name: "" };

async function runInput(meter: Meter, input: Input, position: string): Promise<Result> {
  const samples = new Map<number, Cost[]>();
  let current = 0;
  const measure = async (size: number): Promise<Cost> => {
    current = size;
    const cost = await meter.measure(input, size);
    samples.set(size, [...(samples.get(size) ?? []), cost]);
    if (cost.wait > longest.wait) Object.assign(longest, { wait: cost.wait, name: nameOf(input) });
    return cost;
  };
  let fault: string | undefined;
  let result: Result;
  try {
    const crowds = isShort ? [input.sizeMax] : [input.sizeMax / 8, input.sizeMax];
    fault = input.isCrowd
      ? await checkCrowd(crowds, measure)
      : await checkGrowth(input.sizeMax, measure, ENOUGH_MILLIS[isShort ? "short" : "long"]);
    await meter.clean();
    result = fault === undefined ? "passed" : "failed";
  } catch (error) {
    fault = `${fault === undefined ? "" : `${fault}; `}at size ${current}, ${errorText(error)}`;
    result = "spoiled";
  }
  const costs = [...samples.values()].map(median).sort((a, b) => a.size - b.size);
  if (fault === undefined) console.log(`ok ${position} ${nameOf(input)}; ${describe(costs.at(-1)!)}`);
  else console.log(`FAILED ${position} ${nameOf(input)}\n  ${fault}`);
  const shown = options.verbose ? costs : fault === undefined ? [] : costs.slice(-3);
  for (const cost of shown) console.log(`    ${describe(cost)}`);
  const bin = options.bin === undefined ? "" : ` --bin ${options.bin}`;
  if (fault !== undefined) console.log(`  replay: npm run campaign -- cost --only '${nameOf(input)}'${bin}`);
  return result;
}

async function run(inputs: readonly Input[]): Promise<void> {
  const program = options.bin === undefined ? ownProgram("etcd") : join(resolve(options.bin), "etcd");
  const tls = await makeCertificates(makeRunDir("cost-tls"));
  const end = performance.now() + Number(options.minutes ?? Infinity) * 60_000;
  const failed: string[] = [];
  let meter: Meter | undefined;
  let count = 0;
  for (const input of inputs) {
    meter ??= await Meter.start(program, tls);
    const result = await runInput(
      meter,
      input,
      `${++count}/${inputs.length} ${process.uptime().toFixed(0)}s`,
    );
    if (result !== "passed") failed.push(nameOf(input));
    if (result === "spoiled" || count % INPUTS_PER_MEMBER === 0) {
      await meter.stop();
      meter = undefined;
    }
    if (performance.now() > end) break;
  }
  await meter?.stop();
  console.log(`The longest wait of the bystander was ${longest.wait.toFixed(0)} ms, beside ${longest.name}`);
  for (const name of failed) console.log(`FAILED: ${name}`);
  console.log(`${count - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length > 0 ? 1 : 0;
}

process.once("exit", () => {
  killAll();
  removeRunDirs();
});
for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(1));
if (options.list) console.log(chosenInputs().map(nameOf).join("\n"));
else await run(chosenInputs());
