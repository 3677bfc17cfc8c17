// `npm run campaign -- incidents`: injects one seeded fault into a real control plane, runs `cairn doctor` without flags on one of
// its machines, and judges the report. The last line is `N passed, N failed`.
import { resolve } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readCommandLine } from "../../test/framework/command-line.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { FAULTS, type Fault, type Variant } from "./faults.ts";
import { type Incident, incidentOf, ROLES, runIncident } from "./incident.ts";
import { CRITERIA, type Criterion, type Judgement, judge } from "./judge.ts";
import { type Repair, tally } from "./repair/outcome.ts";

const USAGE = `npm run campaign -- incidents [SEED...] [options]   runs these seeds, or a range

  --first N      the first seed (1)
  --seeds N      the number of seeds (60)
  --each         runs every kind of fault once on etcd and once on Cairn instead; SEED... selects among these
  --server NAME  skips the seeds of the other server: etcd or cairn
  --repair       also follows the doctor's repair, and judges its outcome
  --fault NAME   skips the seeds of other faults: ${Object.keys(FAULTS).join(", ")}
  --jobs N       the number of concurrent seeds (2); floods and large objects always run alone, at the end
  --out DIR      keeps each seed's report, logs and file for "cairn doctor --from" in DIR/SEED
  --list         prints what each seed picks

It needs root, cgroups, /dev/net/tun and an otherwise idle machine.
CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

const { values, positionals } = readCommandLine(USAGE, {
  allowPositionals: true,
  options: {
    first: { type: "string", default: "1" },
    seeds: { type: "string", default: "60" },
    each: { type: "boolean", default: false },
    server: { type: "string" },
    repair: { type: "boolean", default: false },
    fault: { type: "string", multiple: true },
    jobs: { type: "string", default: "2" },
    out: { type: "string" },
    list: { type: "boolean", default: false },
  },
});

const SERVERS = ["etcd", "cairn"] as const;
const repairs: Repair[] = [];
/** These have nothing to heal, so they must not count as healed. */
const withoutFault: Repair[] = [];

function eachKind(): Incident[] {
  return (Object.entries(FAULTS) as [Fault, readonly Variant[]][])
    .flatMap(([fault, variants]) =>
      variants.flatMap((variant) => SERVERS.map((server) => ({ fault, variant, server }))),
    )
    .map((kind, at) => ({ ...incidentOf(Number(values.first) + at, kind), ...kind }))
    .filter(({ seed }) => positionals.length === 0 || positionals.includes(String(seed)));
}

function isWanted({ fault, server }: Incident): boolean {
  return (values.fault?.includes(fault) ?? true) && (values.server ?? server) === server;
}

function chosenIncidents(): Incident[] {
  const unknown = values.fault?.find((name) => !(name in FAULTS));
  if (unknown !== undefined) throw new Error(`there is no fault "${unknown}"; see --help`);
  if (!SERVERS.some((server) => (values.server ?? server) === server))
    throw new Error("--server must be etcd or cairn");
  if (values.each) return eachKind().filter(isWanted);
  if (positionals.length > 0) return positionals.map((seed) => incidentOf(Number(seed)));
  const chosen: Incident[] = [];
  for (let seed = Number(values.first); chosen.length < Number(values.seeds); seed++) {
    const incident = incidentOf(seed);
    if (isWanted(incident)) chosen.push(incident);
  }
  return chosen;
}

function title({ seed, fault, strength, server }: Incident): string {
  return `${seed} ${fault} ${strength.toFixed(2)} on ${server}`;
}

function listLine(incident: Incident): string {
  const { variant, faultOn, doctorOn, apiServerOn } = incident;
  const apiServer = apiServerOn === undefined ? "no API server" : `API server on ${ROLES[apiServerOn]}`;
  const expected = [variant.causes.join(" or ") || "no finding", variant.names ?? []].flat().join(" with ");
  return `${title(incident)}: ${ROLES[faultOn]}, doctor on ${ROLES[doctorOn]}, ${apiServer} → ${expected}`;
}

/** Prints one line. Returns undefined if the incident could not be set up. */
async function runAndPrint(incident: Incident): Promise<Judgement["met"] | undefined> {
  const start = performance.now();
  try {
    const outcome = await runIncident(
      { ...incident, isRepaired: values.repair },
      values.out && resolve(values.out),
    );
    const { met, first } = judge(incident, outcome);
    const missed = Object.entries(met).flatMap(([criterion, isMet]) => (isMet ? [] : [criterion]));
    const { setting, symptom, doctor, repair } = outcome;
    if (repair !== undefined) (incident.fault === "none" ? withoutFault : repairs).push(repair);
    const seconds = `${doctor.seconds.toFixed(0)} s of ${((performance.now() - start) / 1000).toFixed(0)} s`;
    const mark = missed.length === 0 ? "ok" : `FAIL (${missed.join(", ")})`;
    console.log(
      `${mark} ${title(incident)}: ${setting} | ${symptom} | ${first}, exit ${doctor.code}, ${seconds}${repair ? ` | ${repair.summary}` : ""}`,
    );
    return met;
  } catch (error) {
    console.log(`FAIL (setup) ${title(incident)}\n${errorText(error).replace(/^/gm, "    ")}`);
    return undefined;
  }
}

await runProgram(async () => {
  const incidents = chosenIncidents();
  if (values.list) return console.log(incidents.map(listLine).join("\n"));
  for (const name of ["incident", "network", "etcd", "etcdctl"] as const) await realPeer(name);
  if (incidents.some(({ apiServerOn }) => apiServerOn !== undefined)) await realPeer("kube-apiserver");
  const results = new Map<number, Judgement["met"] | undefined>();
  for (const isHeavy of [false, true]) {
    const queue = incidents.filter(({ variant }) => (variant.isHeavy ?? false) === isHeavy).values();
    const work = async (): Promise<void> => {
      for (const incident of queue) results.set(incident.seed, await runAndPrint(incident));
    };
    await Promise.all(Array.from({ length: isHeavy ? 1 : Number(values.jobs) }, work));
  }
  for (const [criterion, text] of Object.entries(CRITERIA)) {
    const judged = [...results.values()].flatMap((met) => met?.[criterion as Criterion] ?? []);
    console.log(`${text}: ${judged.filter(Boolean).length} of ${judged.length}`);
  }
  const { text, isMet } = tally(repairs);
  const harmed = withoutFault.filter(({ verdict }) => verdict !== "healed").length;
  if (values.repair) console.log(`${text}\nof ${withoutFault.length} without a fault: ${harmed} harmed`);
  const mode = `${values.each ? `--each --first ${values.first} ` : ""}${values.repair ? "--repair " : ""}`;
  const failed = [...results].filter(([, met]) => met === undefined || Object.values(met).includes(false));
  if (failed.length > 0)
    console.log(`To repeat: npm run campaign -- incidents ${mode}${failed.map(([seed]) => seed).join(" ")}`);
  console.log(`${results.size - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length > 0 || !isMet || harmed > 0 ? 1 : 0;
});
