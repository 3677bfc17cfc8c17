// `npm run campaign -- networks`: compares Cairn with etcd on networks with delay, loss and outages. Each comparison
// ends with a table in Markdown. A run that did not complete fails the command, and never counts as a figure.
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { type Result, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { refuse } from "../../test/framework/command-line.ts";
import { PACKET_SWITCH, requireNeeds } from "../../test/framework/needs.ts";
import { makeRunDir, outputDir } from "../../test/framework/paths.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { realEtcd, subject } from "../../test/framework/server.ts";
import { median, sum } from "../../test/framework/statistics.ts";
import { RTTS_MILLIS, WORKLOADS } from "./distances.ts";
import type { Outcome } from "./play.ts";
import { onNetwork } from "./sandbox.ts";
import { describeScenario, drawScenario, type Scenario } from "./scenario.ts";
import type { Site } from "./switched-network.ts";

const ABOUT = `COMPARISON [options]

  scenarios          seeded faults on Cairn, etcd and a mixed cluster; a seed in which Cairn is worse is repeated
  kubernetes         kubectl calls while the follower of a kube-apiserver is cut off for 2 s
    --outages N      (20)
  partition          the time from the end of a partition until every member accepts writes
    --seconds N      the length of the partition (20)
  bench              Kubernetes' calls at round trips of ${RTTS_MILLIS.join(", ")} ms; it needs an idle machine

  --rounds N         partition and bench print the median of this many runs (3)
  --subject PROGRAM  takes the place of Cairn: bin/etcd of another build, or "etcd" to see the noise

It needs root and /dev/net/tun. The logs of every cluster are kept in .cache/networks.
The other options are those of scenarios. Each job runs three clusters, and needs two cores.`;

const { values, positionals, settings, usage, count } = readCampaignLine("networks", ABOUT, {
  seeds: 40,
  jobs: 1,
  allowPositionals: true,
  options: {
    outages: { type: "string", default: "20" },
    seconds: { type: "string", default: "20" },
    rounds: { type: "string", default: "3" },
    subject: { type: "string" },
  },
});

const PAIR = ["Cairn", "etcd"] as const;
const KINDS = [...PAIR, "mixed"] as const;
type Kind = (typeof KINDS)[number];
/** More members saturate two cores, and the figures then describe the scheduler instead of the network. */
const MEMBERS_PER_JOB = 10;

function printTable(head: readonly string[], rows: readonly (readonly (string | number)[])[]): void {
  const [first, ...rest] = [head, ...rows].map((cells) => `| ${cells.join(" | ")} |`);
  console.log(["", first, `${"|---".repeat(head.length)}|`, ...rest].join("\n"));
}

/** The seed decides which server leads a mixed cluster at first. */
async function withSite<T>(
  name: string,
  kind: Kind,
  task: (site: Site) => Promise<T>,
  { members, seed } = { members: 3, seed: 0 },
): Promise<T> {
  const servers = { Cairn: await subject(values.subject), etcd: await realEtcd() };
  const kinds = Array.from({ length: members }, (_, index) =>
    kind === "mixed" ? PAIR[(seed + index) % 2]! : kind,
  );
  const dir = makeRunDir(`${name}-${kind}`);
  const logs = join(outputDir, "networks", basename(dir));
  try {
    return await task({ dir, commands: kinds.map((each) => servers[each]) });
  } catch (error) {
    throw new Error(`${kind}, with logs in ${logs}: ${errorText(error)}`);
  } finally {
    mkdirSync(logs, { recursive: true });
    for (const file of readdirSync(dir))
      if (file.endsWith(".log")) renameSync(join(dir, file), join(logs, file));
    rmSync(dir, { recursive: true, force: true });
  }
}

/** The clusters meet their faults at the same time, so that other load on the machine affects all alike. */
function playTogether(name: string, kinds: readonly Kind[], scenario: Scenario): Promise<Outcome>[] {
  const barrier = makeRunDir("barrier");
  return kinds.map((kind) => {
    const startingMarker = join(barrier, kind);
    writeFileSync(startingMarker, "");
    const task = (site: Site) => onNetwork("playScenario", { ...site, scenario, startingMarker });
    return withSite(name, kind, task, scenario).finally(() => rmSync(startingMarker, { force: true }));
  });
}

function describeOutcome(outcome: Outcome): string {
  const { failed, requests, errors, clusterPauseSeconds, memberPauseSeconds, recoverySeconds } = outcome;
  return [
    `${failed} of ${requests} requests failed`,
    `no writes for ${clusterPauseSeconds.toFixed(1)} s (${memberPauseSeconds.toFixed(1)} s per member)`,
    `back after ${recoverySeconds.toFixed(1)} s`,
    ...[...new Set(errors)].map((error) => `${errors.filter((each) => each === error).length} × "${error}"`),
  ].join(", ");
}

/** Returns the outcome of each kind, and their descriptions. Throws those if one of the clusters fails. */
async function playKinds(scenario: Scenario, kinds: readonly Kind[], label: string) {
  const results: PromiseSettledResult<Outcome>[] = [];
  const atOnce = Math.floor(MEMBERS_PER_JOB / scenario.members);
  for (let at = 0; at < kinds.length; at += atOnce) {
    const plays = playTogether(`${label}-${scenario.seed}`, kinds.slice(at, at + atOnce), scenario);
    results.push(...(await Promise.allSettled(plays)));
  }
  const lines = results.map((result, index) => {
    const text = result.status === "fulfilled" ? describeOutcome(result.value) : errorText(result.reason);
    return `${label} on ${kinds[index]!.padEnd(5)}  ${text}`;
  });
  const outcomes = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  if (outcomes.length < kinds.length) throw new Error(lines.join("\n"));
  return { outcomes, lines, isCairnWorse: isWorse(outcomes[0]!, outcomes[1]!) };
}

/** Election timeouts are random, so a tenth more failures or a pause that is a second longer does not count. */
function isWorse(one: Outcome, other: Outcome): boolean {
  return (
    one.failed > 1.1 * other.failed ||
    one.clusterPauseSeconds > other.clusterPauseSeconds + 1 ||
    one.memberPauseSeconds > other.memberPauseSeconds + 1
  );
}

type Played = Result & Readonly<{ seed: number; outcomes: Outcome[]; worse: boolean; worseAgain: boolean }>;

async function playSeed(scenario: Scenario): Promise<Played> {
  const { outcomes, lines, isCairnWorse } = await playKinds(scenario, KINDS, "run");
  const again = isCairnWorse ? await playKinds(scenario, PAIR, "repeat") : undefined;
  const note = [...lines, ...(again?.lines ?? [])].join("\n");
  return {
    seed: scenario.seed,
    outcomes,
    note,
    worse: isCairnWorse,
    worseAgain: again?.isCairnWorse ?? false,
  };
}

function printSums(played: readonly Played[]): void {
  const outcomes = played.map((each) => each.outcomes);
  const seedsWith = (flag: "worse" | "worseAgain"): string =>
    played.flatMap((each) => (each[flag] ? [each.seed] : [])).join(", ") || "none";
  const totals = (field: Exclude<keyof Outcome, "errors">): number[] =>
    KINDS.map((_, index) => Math.round(sum(outcomes.map((each) => each[index]![field]))));
  printTable(
    [`Sum of ${outcomes.length} scenarios`, ...KINDS],
    [
      ["requests", ...totals("requests")],
      ["failed requests", ...totals("failed")],
      ["seconds without writes in the whole cluster", ...totals("clusterPauseSeconds")],
      ["seconds without writes, per member", ...totals("memberPauseSeconds")],
    ],
  );
  console.log(
    `\netcd is worse in ${outcomes.filter(([ours, real]) => isWorse(real!, ours!)).length} scenarios.`,
  );
  console.log(`Seeds in which Cairn is worse: ${seedsWith("worse")}`);
  console.log(`Seeds in which Cairn is worse again: ${seedsWith("worseAgain")}`);
}

function scenarios(): Promise<void> {
  return runCampaign(settings, {
    trialOf: (seed: number) => ({ ...drawScenario(seed), name: describeScenario(drawScenario(seed)) }),
    trialMinutesMax: 30,
    run: playSeed,
    summarize: printSums,
  });
}

async function kubernetes(): Promise<void> {
  const outages = count("outages");
  const rows = PAIR.map(async (kind) => {
    const task = (site: Site) => onNetwork("interruptKubernetes", { ...site, outages });
    const { seconds, failures } = await withSite("kubernetes", kind, task);
    for (const failure of failures) console.log(`${kind}: ${failure}`);
    if (kind === "Cairn" && failures.length > 0) process.exitCode = 1;
    const times = [median(seconds), Math.max(...seconds)].map((time) => `${time.toFixed(1)} s`);
    return [kind, seconds.length, failures.length, ...times];
  });
  printTable([`${outages} outages`, "kubectl calls", "Failed", "Median", "Slowest"], await Promise.all(rows));
}

async function partition(): Promise<void> {
  const seconds = count("seconds");
  const usual = {
    members: 3,
    electionMillis: 1000,
    hasPeerTls: true,
    quality: { rttMillis: 20 },
    dnsMillis: 0,
  };
  const rows: string[][] = [];
  for (const cut of ["follower", "leader", "all links"] as const) {
    const rounds: Outcome[][] = [];
    for (let seed = 1; seed <= count("rounds"); seed++) {
      const scenario = { ...usual, seed, outages: [{ cut, seconds }] };
      rounds.push(await Promise.all(playTogether("partition", PAIR, scenario)));
    }
    const cells = PAIR.map((_, index) => {
      const times = rounds.map((round) => round[index]!.recoverySeconds);
      return `${median(times).toFixed(1)} s (${Math.min(...times).toFixed(1)}–${Math.max(...times).toFixed(1)})`;
    });
    rows.push([cut, ...cells]);
    console.log(`${cut}: done`);
  }
  printTable([`Cut off for ${seconds} s`, ...PAIR], rows);
}

async function bench(): Promise<void> {
  const runs = { Cairn: [] as number[][][], etcd: [] as number[][][] };
  for (let round = 1; round <= count("rounds"); round++) {
    for (const kind of PAIR)
      runs[kind].push(await withSite("bench", kind, (site) => onNetwork("measureDistances", site)));
    console.log(`round ${round} of ${count("rounds")} is done`);
  }
  const columns = RTTS_MILLIS.flatMap((rtt, at) =>
    PAIR.map((kind) => ({ head: `${kind}, ${rtt} ms`, kind, at })),
  );
  const rows = WORKLOADS.map(({ name }, index) => {
    const figures = columns.map(({ kind, at }) => median(runs[kind].map((run) => run[at]![index]!)));
    return [name, ...figures.map((figure) => figure.toFixed(figure < 100 ? 1 : 0))];
  });
  printTable(["", ...columns.map(({ head }) => head)], rows);
}

const compare = new Map(Object.entries({ scenarios, kubernetes, partition, bench })).get(
  positionals.join(" "),
);
if (compare === undefined) refuse(usage, "Name one comparison.");
if (!settings.list) await requireNeeds(PACKET_SWITCH);
await (compare === scenarios ? scenarios() : runProgram(compare));
