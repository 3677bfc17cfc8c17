// `npm run campaign -- doctor`: runs one trial of the doctor for each seed, and sums up the reports and the repairs.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { inTurn, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { check } from "../../test/framework/case.ts";
import { median } from "../../test/framework/statistics.ts";
import { drawTrial, type Trial } from "./fault.ts";
import { KINDS, nameOf } from "./faults/all.ts";
import { LINES, linesOf } from "./judge.ts";
import { observe, record, store } from "./recorded.ts";
import { tally } from "./repair.ts";
import { chooseForNode, removeNodes } from "./rig/node.ts";
import { askDoctor, type Outcome, runTrial } from "./trial.ts";

const ABOUT = `[options]   tries each of ${KINDS.length} kinds of fault once; later seeds repeat them with other draws

  --no-repair   judges only the report, and does not follow its repair
  --members N   the size of the cluster, where the fault leaves it open (3)
  --out DIR     keeps each seed's reports, and what the operator has read and typed, in DIR/SEED
  --record DIR  tries only the runbook's faults, keeps an observation of each machine in DIR, and judges its replay
  --store DIR   runs no trial, and replaces the observations that \`npm test\` replays with those in DIR

A name begins with its table, so --match ^data selects one. The campaign needs root, an otherwise idle machine, and
what interop/README.md lists for each table. CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

const { values, settings, count } = readCampaignLine("doctor", ABOUT, {
  seeds: KINDS.length,
  jobs: 2,
  options: {
    "no-repair": { type: "boolean", default: false },
    members: { type: "string", default: "3" },
    out: { type: "string" },
    record: { type: "string" },
    store: { type: "string" },
  },
});
const members = count("members", 3);
/** The median of fewer reports, as in a replay, says nothing about the doctor. */
const REPORTS_MIN = 10;

function trialOf(seed: number) {
  const trial = drawTrial(inTurn(KINDS, seed), seed, Math.floor((seed - 1) / KINDS.length), members);
  const { rig, needs } = trial.fault;
  if (values.record !== undefined && !needs?.isCommon) return undefined;
  return { ...trial, name: `${nameOf(trial)} (${rig.describe(trial)})`, isAlone: needs?.isHeavy ?? false };
}

async function run(trial: Trial, job: number): Promise<Outcome> {
  if (trial.fault.needs?.isHeavy) await removeNodes();
  const options = { followsRepair: !values["no-repair"], job };
  if (values.record === undefined) return keep(trial, await runTrial(trial, { ...options, ask: askDoctor }));
  const outcome = await runTrial(trial, { ...options, ask: observe });
  record(values.record, trial, outcome.reports);
  return keep(trial, outcome);
}

function keep({ seed }: Trial, outcome: Outcome): Outcome {
  if (values.out === undefined) return outcome;
  const { reports, repair } = outcome;
  const directory = join(values.out, String(seed));
  mkdirSync(directory, { recursive: true });
  for (const { truth, text, json } of reports)
    for (const [ending, content] of Object.entries({ txt: text, json, "truth.json": JSON.stringify(truth) }))
      writeFileSync(join(directory, `${truth.askedOn}.${ending}`), content);
  if (repair) writeFileSync(join(directory, "repair.log"), `${repair.transcript}\n${repair.summary}\n`);
  return outcome;
}

async function summarize(outcomes: readonly Outcome[]): Promise<void> {
  await removeNodes();
  const reports = outcomes.flatMap((outcome) => outcome.reports);
  if (reports.length === 0) return;
  const lines = reports.map(({ text }) => linesOf(text));
  const busy = reports.filter(({ truth }) => truth.wasHostBusy).length;
  console.log(
    `${reports.filter(({ misses }) => misses.length === 0).length} of ${reports.length} reports are right`,
  );
  console.log(`the median report has ${median(lines)} lines, the longest ${Math.max(...lines)}`);
  if (busy > 0) console.log(`the host had no idle CPU during ${busy} reports, so a lack of CPU was true`);
  // A healthy cluster has nothing to heal, so it must not count as healed.
  const repairs = outcomes.flatMap(
    ({ repair, reports: [first] }) => (first!.truth.injected.length > 0 && repair) || [],
  );
  const { text, isMet } = tally(repairs);
  if (repairs.length > 0) console.log(text);
  check(isMet, "nine repairs in ten must heal, and no loss may be unnamed");
  check(
    lines.length < REPORTS_MIN || median(lines) <= LINES.medianMax,
    `the median report may have ${LINES.medianMax} lines`,
  );
}

if (values.store !== undefined) console.log(store(values.store));
else
  await runCampaign(settings, {
    trialOf,
    kinds: KINDS.length,
    trialMinutesMax: 30,
    needsPrivateNetwork: true,
    async prepare(trials) {
      for (const trial of trials) await trial.fault.rig.prepare(trial);
    },
    choose: chooseForNode,
    run,
    summarize,
  });
