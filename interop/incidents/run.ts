// `npm run campaign -- incidents`: injects one seeded fault into a real control plane, runs `cairn doctor` without flags on one of
// its machines, and judges the report.
import { resolve } from "node:path";
import { inTurn, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { FAULTS, type Fault, type Variant } from "./faults.ts";
import { type Incident, incidentOf, ROLES, runIncident } from "./incident.ts";
import { CRITERIA, judge, mayLookDown } from "./judge.ts";
import { checkRepairs, type Judged, printCriteria, resultOf } from "./results.ts";

const ABOUT = `[options]   injects one fault for each seed: ${Object.keys(FAULTS).join(", ")}

  --each     runs every kind of fault once on etcd and once on Cairn
  --repair   also follows the doctor's repair, and judges its outcome
  --out DIR  keeps each seed's report, logs and file for "cairn doctor --from" in DIR/SEED

It needs root, cgroups, /dev/net/tun and an otherwise idle machine. Floods and large objects run alone, at the end.
CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

const { values, settings } = readCampaignLine("incidents", ABOUT, {
  seeds: 60,
  jobs: 2,
  options: {
    each: { type: "boolean", default: false },
    repair: { type: "boolean", default: false },
    out: { type: "string" },
  },
});

const KINDS = (Object.entries(FAULTS) as [Fault, readonly Variant[]][]).flatMap(([fault, variants]) =>
  variants.flatMap((variant) => (["etcd", "cairn"] as const).map((server) => ({ fault, variant, server }))),
);

function trialOf(seed: number) {
  const kind = values.each ? inTurn(KINDS, seed) : undefined;
  const incident: Incident = { ...incidentOf(seed, kind), ...kind };
  const { fault, strength, server, variant, faultOn, doctorOn, apiServerOn } = incident;
  const apiServer = apiServerOn === undefined ? "no API server" : `API server on ${ROLES[apiServerOn]}`;
  const expected = [variant.causes.join(" or ") || "no finding", variant.names ?? []].flat().join(" with ");
  return {
    ...incident,
    name: `${fault} ${strength.toFixed(2)} on ${server}`,
    details: `: ${ROLES[faultOn]}, doctor on ${ROLES[doctorOn]}, ${apiServer} → ${expected}`,
    isAlone: variant.isHeavy ?? false,
  };
}

async function run(incident: Incident): Promise<Judged> {
  const isRepaired = values.repair || mayLookDown(incident);
  const outcome = await runIncident({ ...incident, isRepaired }, values.out && resolve(values.out));
  const { met, first } = judge(incident, outcome);
  const { setting, symptom, doctor, repair } = outcome;
  const notes = [setting, symptom, `${first}, exit ${doctor.code}, ${doctor.seconds.toFixed(0)} s`];
  if (incident.fault !== "none" || repair === undefined) return resultOf(met, notes, repair);
  // A healthy cluster has nothing to heal, so it must not count as healed.
  return resultOf({ ...met, unharmed: repair.verdict === "healed" }, [...notes, repair.summary]);
}

await runCampaign(settings, {
  trialOf,
  kinds: values.each ? KINDS.length : undefined,
  trialMinutesMax: 20,
  async prepare(incidents) {
    for (const name of ["incident", "network", "etcd", "etcdctl"] as const) await realPeer(name);
    if (incidents.some(({ apiServerOn }) => apiServerOn !== undefined)) await realPeer("kube-apiserver");
  },
  run,
  summarize(results) {
    printCriteria({ ...CRITERIA, unharmed: "the repair does not harm a healthy cluster" }, results);
    if (values.repair) checkRepairs(results);
  },
});
