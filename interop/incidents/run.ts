// `npm run campaign -- incidents`: injects one seeded fault into a real control plane, runs `cairn doctor` without flags on one of
// its machines, judges the report, and follows its repair.
import { inTurn, readCampaignLine, runCampaign } from "../../test/framework/campaign.ts";
import { programsOf } from "../../test/framework/machines/installation/build.ts";
import { kubectl, realPeer } from "../../test/framework/peers/go-programs.ts";
import { FAULTS, type Fault, type Variant } from "./faults.ts";
import { type Incident, incidentOf, mayLookDown, ROLES, runIncident } from "./incident.ts";
import { CRITERIA, judge } from "./judge.ts";
import { type Judged, keep, OPTIONS, OPTIONS_HELP, resultOf, summarize } from "./results.ts";
import { BEFORE_HELP, drawSetting, OWN_DATA } from "./setting.ts";

const ABOUT = `[options]   injects one fault for each seed: ${Object.keys(FAULTS).join(", ")}

  --each        runs every kind of fault once, and then again on the other server
${OPTIONS_HELP}
${BEFORE_HELP}

It needs what the accidents need, cgroups, /dev/net/tun and an otherwise idle machine. Floods and large objects run alone,
at the end. CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

const { values, settings } = readCampaignLine("incidents", ABOUT, {
  seeds: 60,
  jobs: 2,
  options: {
    each: { type: "boolean", default: false },
    ...OPTIONS,
    before: { type: "string" },
  },
});

const KINDS = [0, 1].flatMap((round) =>
  (Object.entries(FAULTS) as [Fault, readonly Variant[]][])
    .flatMap(([fault, variants]) => variants.map((variant) => ({ fault, variant })))
    .map((kind, at) => ({ ...kind, server: (at + round) % 2 === 0 ? "etcd" : "cairn" }) as const),
);

function trialOf(seed: number) {
  const kind = values.each ? inTurn(KINDS, seed) : undefined;
  const incident: Incident = { ...incidentOf(seed, kind), ...kind };
  const { fault, strength, server, variant, faultOn, doctorOn, apiServerOn } = incident;
  const apiServer = apiServerOn === undefined ? "no API server" : `API server on ${ROLES[apiServerOn]}`;
  const expected = [variant.causes.join(" or ") || "no finding", variant.names ?? []].flat().join(" with ");
  const drawn = drawSetting(seed, ROLES.length, server, true);
  return {
    ...incident,
    drawn,
    name: `${fault} ${strength.toFixed(2)} on ${server} (${drawn.name})`,
    details: `: ${ROLES[faultOn]}, doctor on ${ROLES[doctorOn]}, ${apiServer} → ${expected}`,
    isAlone: variant.isHeavy ?? false,
  };
}

async function run(incident: ReturnType<typeof trialOf>): Promise<Judged> {
  const isRepaired = !values["no-repair"] || mayLookDown(incident);
  const outcome = await runIncident(incident, incident.drawn, { before: values.before, isRepaired });
  keep(values.out, incident.seed, outcome);
  const { met, first } = judge(incident, outcome);
  const { setting, symptom, readings, repair, ownData } = outcome;
  const notes = [setting, symptom, `${first}, exit ${readings.now.code}`];
  if (incident.fault !== "none" || repair === undefined) return resultOf({ ...met, ownData }, notes, outcome);
  // A healthy cluster has nothing to heal, so it must not count as healed.
  const unharmed = repair.verdict === "healed";
  return resultOf({ ...met, ownData, unharmed }, [...notes, repair.summary], { readings, repair: undefined });
}

await runCampaign(settings, {
  trialOf,
  kinds: values.each ? KINDS.length : undefined,
  trialMinutesMax: 20,
  needsPrivateNetwork: true,
  async prepare(incidents) {
    for (const { drawn } of incidents) await programsOf(drawn.installation);
    for (const name of ["incident", "network", "etcd", "etcdctl", "etcdutl"] as const) await realPeer(name);
    if (incidents.some(({ apiServerOn }) => apiServerOn !== undefined))
      await Promise.all([realPeer("kube-apiserver"), kubectl()]);
  },
  run,
  summarize: (results) =>
    summarize({ ...CRITERIA, ...OWN_DATA, unharmed: "the repair does not harm a healthy cluster" }, results),
});
