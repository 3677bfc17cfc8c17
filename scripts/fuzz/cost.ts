// `npm run campaign -- cost`: grows inputs for every listener and RPC of a real member process, and fails when their cost
// grows superlinearly or stalls the member. It must survive a member that freezes or exits.
import { join, resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { shellWords } from "../../src/base/shell.ts";
import { type Result, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { makeCertificates } from "../../test/framework/certificates.ts";
import { allInputs, roundsOf } from "../../test/framework/cost/catalog.ts";
import { crowdInputs } from "../../test/framework/cost/crowd-inputs.ts";
import { type Input, nameOf } from "../../test/framework/cost/input.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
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

const ABOUT = `[options]

Starts a member with authentication and a filled store, and doubles one dimension of an input at a time: a
length, count, depth, number of fragments or repetition. An input fails when
  - two doublings in a row each multiply the member's CPU time or memory by more than ${GROWTH_MAX},
  - one turn of the event loop takes more than ${TURN_MILLIS_MAX} ms of CPU time,
  - it holds far more memory than its bytes,
  - a bystander, which holds a lease, takes a lock, writes and watches, waits for more than ${WAIT_MILLIS_MAX} ms
    of CPU time, loses its lease or gets an error, or
  - the member freezes, exits or no longer serves a client.
The inputs named "at once" send many requests together, and only the last two rules apply to them.
Without options it runs one input of every dimension, which takes about a minute. With --minutes or --match it runs
further inputs, and grows them further. The first seed chooses their order. It needs Linux, and Go for the certificates.

  --bin DIR     tests the etcd binary in this directory instead of bin/
  --verbose     prints the measurements for every size`;

/** An input with no sign of a fault is not enlarged further once it costs this much CPU time. */
const ENOUGH_MILLIS = { short: 100, long: 1500 } as const;
/** Leases, users and the log accumulate, so the member is replaced after this many inputs. */
const INPUTS_PER_MEMBER = 150;

const singles = allInputs();
const INPUTS = [...singles, ...crowdInputs(singles)];

const { values: options, settings } = readCampaignLine("cost", ABOUT, {
  seeds: INPUTS.length,
  options: { bin: { type: "string" }, verbose: { type: "boolean", default: false } },
});
const isShort = !Number.isFinite(settings.minutes) && settings.match.source === "(?:)";
const rounds = roundsOf(INPUTS, settings.seed);
const inputs = isShort ? rounds[0]! : rounds.flat();

function describe({ size, cpu, gc, turn, wait, waitedFor, heldMib, sentMib, outcome }: Cost): string {
  const times = `CPU ${cpu.toFixed(0)} ms (GC ${gc.toFixed(0)}), longest turn ${turn.toFixed(0)} ms, wait ${wait.toFixed(0)} ms for ${waitedFor}`;
  return `size ${size}: ${times}, ${heldMib.toFixed(0)} MiB held for ${sentMib.toFixed(2)} sent; ${outcome}`;
}

/** Of all measurements, including those that a repetition did not confirm. */
const longest = { wait: 0, name: "" };

/** After `isSpoiled`, the member is frozen, has exited or is still busy, so it cannot be used for another input. */
async function runInput(meter: Meter, input: Input): Promise<Result & { readonly isSpoiled: boolean }> {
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
  let isSpoiled = false;
  try {
    const crowds = isShort ? [input.sizeMax] : [input.sizeMax / 8, input.sizeMax];
    fault = input.isCrowd
      ? await checkCrowd(crowds, measure)
      : await checkGrowth(input.sizeMax, measure, ENOUGH_MILLIS[isShort ? "short" : "long"]);
    await meter.clean();
  } catch (error) {
    fault = `${fault === undefined ? "" : `${fault}; `}at size ${current}, ${errorText(error)}`;
    isSpoiled = true;
  }
  const costs = [...samples.values()].map(median).sort((a, b) => a.size - b.size);
  const shown = options.verbose ? costs : costs.slice(fault === undefined ? -1 : -3);
  const pattern = `^${nameOf(input).replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")}$`;
  return {
    isSpoiled,
    problem: fault,
    note: shown.map(describe).join("\n"),
    replay: shellWords(["--match", pattern]),
  };
}

const program = options.bin === undefined ? ownProgram("etcd") : join(resolve(options.bin), "etcd");
let tls: Awaited<ReturnType<typeof makeCertificates>>;
let meter: Meter | undefined;
let count = 0;

await runCampaign(settings, {
  trialOf(seed) {
    const input = inputs[seed - settings.seed]!;
    return { seed, input, name: nameOf(input) };
  },
  kinds: inputs.length,
  trialMinutesMax: 30,
  sharesProcesses: true,
  async prepare() {
    tls = await makeCertificates(makeRunDir("cost-tls"));
  },
  async run({ input }) {
    meter ??= await Meter.start(program, tls);
    const result = await runInput(meter, input);
    if (++count % INPUTS_PER_MEMBER === 0 || result.isSpoiled) {
      await meter.stop();
      meter = undefined;
    }
    return result;
  },
  async summarize() {
    await meter?.stop();
    console.log(
      `The longest wait of the bystander was ${longest.wait.toFixed(0)} ms, beside ${longest.name}`,
    );
  },
});
