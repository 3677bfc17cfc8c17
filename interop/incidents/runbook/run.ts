// `npm run campaign -- runbook`: the commonest faults, fresh and old, alone and beside a second one, on Cairn and on etcd.
// It judges the report of `cairn doctor` without flags on the sick machine and on a sound one.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { shellWords } from "../../../src/base/shell.ts";
import { readCampaignLine, runCampaign } from "../../../test/framework/campaign.ts";
import { check } from "../../../test/framework/case.ts";
import { programsOf } from "../../../test/framework/machines/installation/build.ts";
import type { Node as Machine } from "../../../test/framework/machines/installation/node.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { median } from "../../../test/framework/statistics.ts";
import { readReports } from "../reports.ts";
import { terminalOf } from "../setting.ts";
import { type Cell, cellOf, isOverload, KINDS, type Truth } from "./cell.ts";
import { judge, MEDIAN_LINES_MAX } from "./judge.ts";
import { type Recorded, reportsOf } from "./recorded.ts";
import { store } from "./stored.ts";
import { installationOf, runCell } from "./trial.ts";

const ABOUT = `[options]   runs each of ${KINDS.length} cells once; later seeds repeat them with other degrees

  --members N   the size of the cluster (3)
  --record DIR  takes one observation on each machine, keeps it in DIR with the cell's truth, and judges its replay
  --store DIR   runs no cell, and replaces the observations that \`npm test\` replays with those in DIR

It needs what the incidents need, loop devices, mkfs.ext4 and nft. Only one overload runs at a time.`;

const { values, settings, count } = readCampaignLine("runbook", ABOUT, {
  seeds: KINDS.length,
  jobs: 2,
  options: {
    members: { type: "string", default: "3" },
    record: { type: "string" },
    store: { type: "string" },
  },
});
const members = count("members", 3);

type Answer = {
  readonly json: string;
  readonly text: string;
  readonly observation?: Recorded["observation"];
};

async function ask(machine: Machine): Promise<Answer> {
  // Linux shares the CPUs among sessions, and the doctors of different machines must not take them from each other.
  const run = (command: string) => terminalOf(machine).run(`setsid --wait ${command}`);
  if (values.record === undefined) return (await readReports(run, [], {})).now;
  const [program, file] = [fileURLToPath(new URL("observe.js", import.meta.url)), "/run/observation.json"];
  const { code, output } = await run(shellWords([process.execPath, program, file]));
  check(code === 0, `no observation was taken on ${machine.name}: ${output}`);
  const observation = JSON.parse(readFileSync(machine.home + file, "utf8"));
  return { ...reportsOf(observation), observation };
}

function record(directory: string, { name, seed }: Cell, recorded: Recorded): void {
  const suffix = (seed > KINDS.length ? `-${seed}` : "") + (members === 3 ? "" : `-of${members}`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, `${name}-${recorded.truth.asked}${suffix}.json`), JSON.stringify(recorded));
}

function describe({ injected, clients, leaderBefore, isIdle, wasHostBusy }: Truth): string {
  const times = Object.values(clients).map((one) => (one.succeeded > 0 ? one.medianMillis : "failed"));
  return [
    ...injected.map(({ member, text }) => `${member}: ${text}`),
    `${leaderBefore} led`,
    `median ${isIdle ? "read" : "write"} ${times.join("/")} ms`,
    ...(wasHostBusy ? ["the host was busy"] : []),
  ].join(", ");
}

if (values.store !== undefined) {
  console.log(store(values.store));
  process.exit();
}

await runCampaign(settings, {
  trialOf: (seed) => cellOf(seed, members),
  kinds: KINDS.length,
  trialMinutesMax: 10,
  needsPrivateNetwork: true,
  async prepare(cells) {
    for (const cell of cells) await programsOf(installationOf(cell, members));
    await realPeer("incident");
  },
  choose: (waiting, job) =>
    job === 0 ? (waiting.find(isOverload) ?? waiting[0]) : waiting.find((cell) => !isOverload(cell)),
  async run(cell) {
    const asked = await runCell(cell, members, ask);
    const reports = asked.map(({ truth, answer: { json, text, observation } }) => {
      if (observation !== undefined) record(values.record!, cell, { truth, observation });
      const misses = judge(truth, json, text).map((miss) => `on ${truth.askedOn} (${truth.asked}): ${miss}`);
      return { misses, text, lines: text.trimEnd().split("\n").length };
    });
    const missed = reports.flatMap(({ misses, text }) => (misses.length > 0 ? [...misses, text] : []));
    return { reports, note: describe(asked[0]!.truth), problem: missed.join("\n") || undefined };
  },
  summarize(results) {
    const reports = results.flatMap((result) => result.reports);
    const lines = reports.map((report) => report.lines);
    if (reports.length === 0) return;
    console.log(
      `${reports.filter(({ misses }) => misses.length === 0).length} of ${reports.length} reports are right`,
    );
    console.log(`the median report has ${median(lines)} lines, the longest ${Math.max(...lines)}`);
    // The median of a few cells says nothing about the doctor.
    check(
      results.length < KINDS.length || median(lines) <= MEDIAN_LINES_MAX,
      `the median report may have ${MEDIAN_LINES_MAX} lines`,
    );
  },
});
