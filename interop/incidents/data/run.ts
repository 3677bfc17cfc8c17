// `npm run campaign -- accidents`: follows the doctor's repairs after each accident of data or membership, on etcd and
// on Cairn, and counts the outcomes.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SeededRandom } from "../../../src/sim/random.ts";
import { inTurn, readCampaignLine, runCampaign } from "../../../test/framework/campaign.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { checkRepairs, resultOf } from "../results.ts";
import { DATA_FAULTS } from "./faults.ts";
import { runDataIncident } from "./incident.ts";

const ABOUT = `[options]   runs each accident once on etcd and once on Cairn; --seed chooses the first

  --out DIR  keeps what the operator has read and typed

It needs root, iproute2 and openssl. CAIRN_PROGRAMS=DIR tests the programs of another build's bin/.`;

/** The order is mixed, so that a run that --minutes ends early has accidents of every sort. */
const order = new SeededRandom(1);
const KINDS = DATA_FAULTS.flatMap((fault) =>
  ["etcd", "cairn"].map((server) => ({
    fault,
    server,
    name: `${fault.name} on ${server}`,
    rank: order.fraction(),
  })),
).sort((a, b) => a.rank - b.rank);

const { values, settings } = readCampaignLine("accidents", ABOUT, {
  seeds: KINDS.length,
  jobs: 4,
  options: { out: { type: "string" } },
});

await runCampaign(settings, {
  trialOf: (seed) => ({ seed, ...inTurn(KINDS, seed) }),
  kinds: KINDS.length,
  trialMinutesMax: 30,
  needsPrivateNetwork: true,
  async prepare() {
    for (const name of ["etcd", "etcdctl", "etcdutl"] as const) await realPeer(name);
    if (values.out !== undefined) mkdirSync(values.out, { recursive: true });
  },
  async run({ fault, server, name }) {
    const repair = await runDataIncident(fault, server);
    if (values.out !== undefined)
      writeFileSync(join(values.out, `${name.replace(/\W/g, "-")}.log`), repair.transcript);
    return resultOf({}, [], repair);
  },
  summarize: checkRepairs,
});
