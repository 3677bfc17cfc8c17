// The checks that take too long for each commit, in parts with a schedule. A part should end within 45 minutes on two
// cores; split it when it does not. Every interop case must belong to exactly one part.

export type Part = {
  readonly name: string;
  readonly schedule: "nightly" | "weekly";
  /** Shell commands, which find the first seed in $SEED. */
  readonly steps: readonly string[];
  /** It needs a host with cgroup v1. */
  readonly needsNodes?: boolean;
};

const TEST = "dist/scripts/check/test.js";
const BENCH = "node dist/bench/run.js --pairs 1 --only";
const campaign = (words: string): string => `node dist/scripts/check/campaign.js ${words}`;
const sim = (words: string): string => `node dist/scripts/check/sim.js ${words} --seed $SEED`;
/** Runs the interop cases whose names begin with a match of `pattern`, in their full form. */
const cases = (pattern: string, options = "--jobs 3"): string =>
  `node dist/interop/run.js '^(${pattern})' ${options} --seed $SEED`;
const nodes = (pattern: string): string => cases(`nodes: (${pattern})`, "--jobs 1");
/** The cases of the runbook that mostly replace and move members. The others restore clusters. */
const OF_MEMBERS = "runbook: (a restart|changed addresses)";

const nightly = (name: string, ...steps: string[]): Part => ({ name, schedule: "nightly", steps });
const weekly = (name: string, ...steps: string[]): Part => ({ name, schedule: "weekly", steps });
const onNodes = (name: string, ...steps: string[]): Part => ({ ...weekly(name, ...steps), needsNodes: true });

export const PARTS: readonly Part[] = [
  nightly("unit", `node ${TEST}`, `npx --yes node@20 ${TEST} --slow`, `npx --yes node@26 ${TEST} --all`),
  nightly(
    "simulation",
    sim("--minutes 20"),
    sim("--journal --minutes 10"),
    campaign("model --large"),
    campaign("elections"),
  ),
  nightly("upgrades", cases("upgrade:"), cases("import:|rollback:|snapshot:|bodies:")),
  weekly(
    "seeded",
    "node dist/scripts/fuzz/seeded.js --minutes 10 --seed $SEED",
    `FUZZ_RUNS=500 node ${TEST} rolled-back-majority`,
    `FUZZ_SEED=1 node ${TEST} src/member/damage/salvage`,
    `FUZZ_RUNS=all node ${TEST} src/storage/log/damage.test.ts`,
  ),
  weekly(
    "simulated-faults",
    sim("--damage --minutes 12"),
    sim("--damage --together --minutes 4"),
    sim("--degraded --minutes 4"),
    sim("--liveness --minutes 15"),
  ),
  weekly(
    "fuzzers",
    campaign("edge --minutes 5 --seed $SEED"),
    campaign("calls --minutes 5 --seed $SEED"),
    campaign("calls --minutes 5 --members 3 --seed $SEED"),
    campaign("cost --minutes 20 --seed $SEED"),
  ),
  weekly("year", "node dist/src/sim/scenarios/year.slow.test.js --long"),
  weekly("planted", campaign("planted"), "node dist/bench/budget/run.js --planted"),
  weekly(
    "api",
    cases("differential:|configuration:|gateway:|auth:|metrics:|health:|h2spec|accepted:|raft traces:"),
    cases("etcdctl|input:|completion:|client|other clients|proxies:"),
    cases("certificates:|cairn cert:"),
  ),
  weekly("limits", cases("cost:|overload:|quota:|memory|disk:"), cases("small member:|host:|refused calls:")),
  weekly("cluster", cases("cluster:|peer:|discovery:"), cases("replacement:", "--rounds 100")),
  weekly("failover", cases("failover:"), cases("degraded member:|conditions:|slow disk:|real networks:")),
  weekly(
    "storage",
    cases("storage |real disks:"),
    cases("inspect:|salvage:|self-repair:|whole copy:|member recovery:"),
  ),
  weekly("backup", cases("backup"), cases("restore|copies:")),
  weekly("procedures", cases("membership:|operator errors:")),
  weekly("plans", cases("plans:")),
  weekly("accidents", campaign("accidents --minutes 35 --seed $SEED")),
  weekly("doctor", cases("doctor:"), cases("dashboard:|monitoring:")),
  weekly("lab", cases("lab:"), "bin/cairn lab run --all"),
  weekly("kubernetes", cases("kube-apiserver:|chart:"), cases("node ramp:")),
  weekly("runaway", cases("runaway controller:", "--jobs 1")),
  weekly("postgres", cases("journal|from kine")),
  weekly("postgres-faults", cases("database faults:"), cases("patroni:")),
  weekly("release", cases("package:|platforms:|site:"), cases("release:|shipped:|executable:|install:")),
  weekly("guest", cases("guest:")),
  weekly("etcd-suites", "node dist/interop/conformance/run.js"),
  weekly(
    "power-cuts",
    campaign("power-cuts --seed $SEED"),
    campaign("power-cuts --ignored-millis 0 --seeds 45 --seed $SEED"),
  ),
  weekly("sound-directories", campaign("sound-directories --seed $SEED")),
  weekly(
    "networks",
    campaign("networks scenarios --seeds 15 --seed $SEED"),
    ...["kubernetes", "partition", "bench"].map((comparison) => campaign(`networks ${comparison}`)),
  ),
  weekly(
    "operator-errors",
    campaign("operator-errors --loopback --seeds 40 --seed $SEED"),
    campaign("operator-errors --seeds 60 --seed $SEED"),
  ),
  weekly("benchmark-days", `${BENCH} idle,day,postgres`),
  weekly("benchmarks", `${BENCH} put,txn,stm,kubernetes,range,list,watch,lease,million,cluster,start`),
  onNodes("grid", campaign("grid")),
  onNodes("incidents", campaign("incidents --seed $SEED")),
  onNodes("request-path", campaign("request-path --seeds 20 --seed $SEED")),
  onNodes("incident-repairs", campaign("incidents --each --repair --seed $SEED")),
  onNodes(
    "path-repairs",
    ...["", " --cairn"].map((flag) => campaign(`request-path --repair --seeds 5 --seed $SEED${flag}`)),
  ),
  onNodes("kubeadm", nodes("the rig|kubeadm"), nodes("the doctor, ")),
  onNodes("runbook-etcd", nodes(`${OF_MEMBERS}.* on etcd$`)),
  onNodes("runbook-cairn", nodes(`${OF_MEMBERS}.* on cairn$`)),
  onNodes("restores-etcd", nodes(`(?!${OF_MEMBERS})runbook:.* on etcd$`)),
  onNodes("restores-cairn", nodes(`(?!${OF_MEMBERS})runbook:(?!.* on etcd$)`)),
  onNodes("distributions", nodes("the page|the doctor finds"), nodes("k3s|the chart")),
  onNodes("first-year", nodes("the first year")),
  onNodes("migration", nodes("from etcd|a switch")),
  // Slow growth shows only in one long run, so this part takes twice as long as the others.
  weekly("soak", cases("control plane:", "--executable --minutes 90 --fault-seconds 200")),
];
