// `npm run campaign -- accidents`: judges the doctor's report of each accident of data or membership, on etcd and on
// Cairn, follows its repair, and counts the outcomes.
import { SeededRandom } from "../../../src/sim/random.ts";
import { inTurn, readCampaignLine, runCampaign } from "../../../test/framework/campaign.ts";
import { programsOf } from "../../../test/framework/machines/installation/build.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { keep, OPTIONS, OPTIONS_HELP, summarize } from "../results.ts";
import { BEFORE_HELP, drawSetting, OWN_DATA } from "../setting.ts";
import { DATA_FAULTS } from "./faults.ts";
import { runDataIncident } from "./incident.ts";

const ABOUT = `[options]   runs each accident once in ${DATA_FAULTS.length} seeds, and on the other server in the next ones

${OPTIONS_HELP}
${BEFORE_HELP}

It needs root, iproute2, openssl and the package lists of Debian 12.
CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

/** The order is mixed, so that a run that --minutes ends early has accidents of every sort. */
const order = new SeededRandom(1);
const MIXED = DATA_FAULTS.map((fault) => ({ fault, rank: order.fraction() })).sort((a, b) => a.rank - b.rank);
const KINDS = [0, 1].flatMap((round) =>
  MIXED.map(({ fault }, at) => ({ fault, server: (at + round) % 2 === 0 ? "etcd" : "cairn" })),
);

const { values, settings } = readCampaignLine("accidents", ABOUT, {
  seeds: KINDS.length,
  jobs: 4,
  options: { ...OPTIONS, before: { type: "string" } },
});

await runCampaign(settings, {
  trialOf(seed) {
    const { fault, server } = inTurn(KINDS, seed);
    // TLS has no part in these accidents, and its handshakes would take most of the CPU time.
    const setting = drawSetting(seed, fault.size, server, false);
    return { seed, fault, setting, name: `${fault.name} on ${server} (${setting.name})` };
  },
  kinds: KINDS.length,
  trialMinutesMax: 30,
  needsPrivateNetwork: true,
  async prepare(trials) {
    for (const name of ["etcd", "etcdctl", "etcdutl"] as const) await realPeer(name);
    for (const { setting } of trials) await programsOf(setting.installation);
  },
  async run({ seed, fault, setting }) {
    const result = await runDataIncident(fault, setting, values);
    keep(values.out, seed, result);
    return result;
  },
  summarize: (results) => summarize(OWN_DATA, results),
});
