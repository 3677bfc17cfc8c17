// The parts of `npm run long`: the checks that take too long for each commit. Interop cases name their part themselves, so
// only the campaigns are listed here. A part should end within two hours on two cores; split it when it does not.
import { allCases, type DeclaredCase } from "../../interop/catalog.ts";
import type { Suite } from "../../test/framework/case.ts";
import * as needs from "../../test/framework/needs.ts";

export interface Part {
  readonly name: string;
  readonly schedule: string;
  readonly needs: readonly needs.Need[];
  /** All that its cases and its campaign cover. */
  readonly covers: readonly string[];
  /** Shell commands, which find the first seed in $SEED. */
  readonly steps: readonly string[];
  /** A command that runs only one case or seed of the part. */
  readonly sample: string;
}

/** Its steps follow the cases with the same schedule. Without a `sample`, one of those cases is the part's sample. */
type Campaign = Omit<Suite, "longOptions"> & Pick<Part, "steps"> & Partial<Pick<Part, "sample">>;

const TEST = "dist/scripts/check/test.js";
/** The lowest version that "engines" of package.json admits. */
const OLDEST_NODE = "26.8.0";
const SEEDED = "node dist/scripts/fuzz/seeded.js --seed $SEED";
const INTEROP = "node dist/interop/run.js --seed $SEED";
const CONFORMANCE = "node dist/interop/conformance/run.js";
const campaign = (words: string): string => `node dist/scripts/check/campaign.js ${words}`;
const seeded = (words: string): string => campaign(`${words} --seed $SEED`);
const sim = (words: string): string => `node dist/scripts/check/sim.js ${words} --seed $SEED`;
const DOCTOR = ["src/tools/doctor/", "interop/doctor/", "interop/go/incident/"];

export const CAMPAIGNS: readonly Campaign[] = [
  {
    schedule: "nightly/unit",
    covers: [],
    steps: [`npx --yes node@${OLDEST_NODE} ${TEST} --all`, `${SEEDED} --minutes 0`],
    sample: `npx --yes node@${OLDEST_NODE} ${TEST} lessor`,
  },
  {
    schedule: "nightly/simulation",
    covers: ["src/member/", "src/core/raft/", "scripts/check/model.ts", "scripts/check/raft.pml"],
    needs: needs.programs("spin", "gcc"),
    steps: [
      sim("--minutes 20"),
      sim("--journal --minutes 10"),
      sim("--backlog --minutes 5"),
      campaign("model --large"),
      campaign("elections"),
    ],
    sample: sim("--seeds 1"),
  },
  {
    schedule: "nightly/conformance",
    covers: ["interop/conformance/"],
    needs: needs.programs("curl"),
    steps: [`${CONFORMANCE} common/`, `${CONFORMANCE} e2e/`],
    sample: `${CONFORMANCE} e2e/TestRestoreCompactionRevBump`,
  },
  {
    schedule: "weekly/simulated-faults",
    covers: ["src/member/health/", "src/member/damage/", "src/sim/"],
    steps: [
      sim("--damage --minutes 12"),
      sim("--damage --together --minutes 4"),
      sim("--degraded --minutes 4"),
      sim("--liveness --minutes 15"),
      "node dist/src/sim/scenarios/year.slow.test.js --long",
      campaign("planted"),
      "node dist/bench/budget/run.js --planted",
    ],
    sample: sim("--liveness --seeds 1"),
  },
  {
    schedule: "weekly/fuzzers",
    covers: ["scripts/fuzz/"],
    steps: [
      seeded("edge --minutes 5"),
      seeded("calls --minutes 5"),
      seeded("calls --minutes 5 --members 3"),
      seeded("cost --minutes 20"),
      `FUZZ_RUNS=500 node ${TEST} rolled-back-majority`,
      `FUZZ_SEED=1 node ${TEST} src/member/damage/salvage`,
      `FUZZ_RUNS=all node ${TEST} src/storage/log/damage.test.ts`,
    ],
    sample: seeded("calls --seeds 1"),
  },
  {
    schedule: "weekly/doctor",
    covers: [
      "src/tools/lab/",
      "src/tools/lab-state/",
      "src/tools/doctor/advice/planner/",
      "src/tools/host/copies/",
    ],
    steps: ["bin/cairn lab run --all", `FUZZ_SEED=$SEED FUZZ_RUNS=2000 node ${TEST} planner/lives`],
    sample: "bin/cairn lab run disk-slow",
  },
  {
    schedule: "weekly/power-cuts",
    covers: ["interop/disks/", "interop/go/disk/"],
    needs: needs.REAL_DISKS,
    steps: [seeded("power-cuts"), seeded("power-cuts --ignored-millis 0 --seeds 45")],
    sample: seeded("power-cuts --seeds 1"),
  },
  {
    schedule: "weekly/sound-directories",
    covers: ["interop/sound-directories/"],
    steps: [seeded("sound-directories")],
    sample: seeded("sound-directories --match cairn --seeds 1 --directories 1"),
  },
  {
    schedule: "weekly/failover",
    covers: [
      ...["src/member/health/", "bench/grid/", "bench/recovery/", "interop/go/crowd/"],
      ...["src/server/peer/", "interop/networks/", "interop/go/network/"],
    ],
    needs: [...needs.PACKET_SWITCH, needs.CGROUPS, needs.LOOP_DEVICES],
    steps: [
      campaign("grid"),
      campaign("recovery"),
      seeded("networks scenarios --seeds 15"),
      ...["kubernetes", "partition", "bench"].map((comparison) => campaign(`networks ${comparison}`)),
    ],
  },
  {
    schedule: "weekly/floods",
    covers: ["src/service/admission/", "bench/floods/", "interop/go/offer/"],
    needs: [needs.CGROUPS],
    steps: [
      campaign("floods"),
      campaign("floods --cluster --rounds 3"),
      campaign("floods import --rounds 3 --workers 300,600"),
    ],
    sample: campaign("floods lists --rounds 1 --against none"),
  },
  {
    schedule: "weekly/operator-errors",
    covers: ["interop/operator-errors/", "test/framework/machines/"],
    needs: needs.NETWORK,
    steps: [seeded("operator-errors --loopback --seeds 40"), seeded("operator-errors --seeds 60")],
    sample: seeded("operator-errors --loopback --seeds 1"),
  },
  {
    schedule: "weekly/incidents",
    covers: DOCTOR,
    needs: [...needs.PACKET_SWITCH, needs.CGROUPS, ...needs.VOLUMES_AND_FIREWALL],
    steps: [
      seeded("doctor --match '^(resources|healthy)' --minutes 40"),
      seeded("doctor --match ^load --minutes 35"),
      seeded("doctor --match ^data --minutes 35 --jobs 4"),
    ],
    sample: seeded("doctor --match '^resources: slow-disk on' --seeds 1"),
  },
  {
    schedule: "weekly/kubernetes-conformance",
    covers: [
      "src/core/",
      "src/service/",
      "interop/kubernetes-conformance/",
      "interop/clients/workloads/",
      "interop/pinned/kubernetes-e2e/",
      "interop/pinned/sample-apiserver/",
    ],
    needs: needs.NODES,
    steps: [campaign("kubernetes"), campaign("kubernetes --faults")],
    sample: campaign("kubernetes --match 'deployment should support rollover'"),
  },
  {
    schedule: "weekly/distributions",
    covers: DOCTOR,
    needs: needs.NODES,
    steps: [seeded("doctor --match ^path --seeds 13")],
    sample: seeded("doctor --match '^path.*kubeadm' --seeds 1"),
  },
];

/** One step for each set of options, so that cases with the same options can run at the same time. */
function stepsOf(cases: readonly DeclaredCase[]): string[] {
  const sets = [...new Set(cases.map(({ longOptions }) => longOptions))];
  return sets.map((options) => {
    const files = cases.filter(({ longOptions }) => longOptions === options).map(({ file }) => file);
    const selection = sets.length > 1 ? new Set(files) : [];
    return [INTEROP, "--jobs 3 --part", cases[0]!.schedule, ...selection, options].join(" ").trim();
  });
}

/** The parts that the cases and campaigns name, the nightly ones first. */
export async function allParts(): Promise<Part[]> {
  const all = await allCases();
  const schedules = [...new Set([...all, ...CAMPAIGNS].map(({ schedule }) => schedule))].sort();
  return schedules.map((path) => {
    const [schedule, name] = path.split("/") as [string, string];
    const cases = all.filter((one) => one.schedule === path);
    const other = CAMPAIGNS.find((one) => one.schedule === path);
    const sample = cases.find((one) => one.isSample) ?? cases.find((one) => !one.longOnly) ?? cases[0];
    return {
      name,
      schedule,
      needs: [...new Set([...cases.flatMap((one) => one.needs), ...(other?.needs ?? [])])],
      covers: [...new Set([...cases, other].flatMap((one) => one?.covers ?? []))],
      steps: [...stepsOf(cases), ...(other?.steps ?? [])],
      sample: other?.sample ?? `${INTEROP} --quick ${sample!.id}`,
    };
  });
}
