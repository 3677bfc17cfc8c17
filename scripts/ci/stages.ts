// The stages of `.ci/run`. Together they must stay under 50 minutes on two cores with built peers, and with the default
// seed their result must depend only on the commit.
import { CGROUP_V1, lackOf } from "../../test/framework/needs.ts";

export type Stage = {
  readonly name: string;
  /** What the stage runs, for --help. */
  readonly about: string;
  /** What the host must have besides Node, for --help. */
  readonly needs: string;
  /** The files, and the folders with a final slash, for which --changed runs the stage. */
  readonly covers: readonly string[];
  /** Shell commands without which the steps cannot run. */
  readonly setup: readonly string[];
  /** Shell commands. Those in an inner list run at the same time. */
  readonly steps: readonly (string | readonly string[])[];
  /** Why this kind of host cannot run the stage. Anything else that a host lacks is a failure. */
  readonly cannotRun?: () => Promise<string | undefined>;
};

/** The part of the cases that run on kubeadm nodes for each commit. */
const NODES = "weekly/kubeadm";
const SERVER = [
  "src/core/",
  "src/member/",
  "src/service/",
  "src/server/",
  "src/node/",
  "src/config/",
  "src/main.ts",
];
const WORKLOADS = "put-1000,watch-fanout";

/** `seed` is the first seed of every random test. */
export function stages(seed: number): Stage[] {
  return [
    {
      name: "check",
      about: "lint, build and the quick tests",
      needs: "",
      covers: ["docs/", "test/repo/", ".github/", "scripts/check/words.txt"],
      setup: [],
      steps: [["npm run lint", "npm test"]],
    },
    {
      name: "slow",
      about: "the tests that start processes, wait for real timers, or simulate long histories",
      needs: "",
      covers: [],
      setup: [],
      steps: ["node dist/scripts/check/test.js --slow"],
    },
    {
      name: "fuzz",
      about: "simulations, the model of raft, and the fuzzers of calls and cost",
      needs: "Go, Spin, gcc",
      covers: [
        ...SERVER,
        "src/base/",
        "src/wire/",
        "src/storage/",
        "src/sim/",
        "scripts/check/",
        "scripts/fuzz/",
      ],
      setup: [".ci/tools fuzz", "node dist/interop/peers.js certificates"],
      steps: [
        `node dist/scripts/check/sim.js --seeds 6 --seed ${seed}`,
        `node dist/scripts/check/sim.js --mixed --seeds 4 --seed ${seed}`,
        `node dist/scripts/check/sim.js --journal --seeds 12 --seed ${seed}`,
        "node dist/scripts/check/sim.js --damage --seeds 8",
        "node dist/scripts/check/sim.js --backlog --seeds 6",
        [
          "node dist/scripts/check/sim.js --liveness --seeds 6 --jobs 1",
          "node dist/scripts/check/sim.js --degraded --seeds 2 --jobs 1",
          "node dist/scripts/check/sim.js --damage --together --seeds 2 --jobs 1",
          "node dist/scripts/check/elections.js --seeds 10000",
        ],
        ["node dist/scripts/check/model.js", `node dist/scripts/fuzz/calls.js --seed ${seed}`],
        `node dist/scripts/fuzz/cost.js --seed ${seed}`,
      ],
    },
    {
      name: "interop",
      about: "the short interop cases, with real clients, etcd and kube-apiserver",
      needs: "root, Debian 12, Go, micromamba",
      covers: ["test/framework/", "interop/go/"],
      setup: [".ci/tools interop", "node dist/interop/peers.js"],
      steps: [`node dist/interop/run.js --quick --jobs 5 --seed ${seed} --except ${NODES}`],
    },
    {
      name: "nodes",
      about: "real kubeadm nodes: init, two joins and a restore",
      needs: "root, Debian 12, Go, micromamba, cgroup v1",
      covers: [
        "src/tools/host/",
        "src/tools/member/",
        "src/tools/restore/",
        "bin/",
        "scripts/build/",
        "scripts/executable/",
        "scripts/release/",
        "test/framework/",
      ],
      async cannotRun() {
        const lack = await lackOf([CGROUP_V1]);
        return lack && `it ${lack.message}`;
      },
      setup: [
        ".ci/tools nodes",
        "node dist/interop/peers.js etcd etcdctl etcdutl etcd-3.6 etcdutl-3.6 crictl pause",
      ],
      steps: [`node dist/interop/run.js --quick --seed ${seed} --part ${NODES}`],
    },
    {
      name: "procedures",
      about: "an operator's procedures on real systemd, sshd, TLS and logins",
      needs: "root, Debian 12, Go",
      covers: [
        "src/tools/host/",
        "src/tools/fleet/",
        "src/tools/cluster/",
        "src/tools/member/",
        "src/tools/restore/",
        "src/tools/cert/",
        "interop/fleet/",
        "deploy/etcd.service",
      ],
      setup: [".ci/tools procedures", "node dist/interop/peers.js etcd etcdctl etcdutl"],
      // Every third seed has bare hosts, for `cairn cluster`.
      steps: [`node dist/scripts/check/campaign.js procedures --seed ${seed} --seeds 3 --episodes 3`],
    },
    {
      name: "conformance",
      about: "some of etcd's own tests, and our etcdctl against the real one",
      needs: "Go, curl",
      covers: [
        ...SERVER,
        "src/base/",
        "src/wire/",
        "src/cli/",
        "src/tools/etcdctl/",
        "src/tools/etcdutl/",
        "interop/conformance/",
        "interop/ctl-compare/",
      ],
      setup: [".ci/tools conformance"],
      // etcd's tests have deadlines of their own, which they miss on a slow host if anything runs beside them.
      steps: [
        "node dist/interop/conformance/run.js --quick",
        [
          "node dist/interop/ctl-compare/run.js online secure",
          "node dist/interop/ctl-compare/run.js offline clustered",
        ],
      ],
    },
    {
      name: "bench",
      about: "the budget of system calls and bytes, and one short pair of two workloads",
      needs: "Go, strace",
      covers: [...SERVER, "src/base/", "src/wire/", "src/storage/", "bench/"],
      setup: [".ci/tools bench"],
      steps: ["node dist/bench/budget/run.js", `node dist/bench/run.js --quick --only ${WORKLOADS}`],
    },
  ];
}

/** The stage that `--changed` adds, for these files of interop/cases. */
export function casesStage(files: readonly string[], seed: number): Stage {
  return {
    name: "cases",
    about: "the interop cases of a change, in their full form",
    needs: "root, Debian 12, Go, micromamba, Rust",
    covers: [],
    setup: [".ci/tools long"],
    steps: [`node dist/interop/run.js --jobs 5 --seed ${seed} ${files.join(" ")}`],
  };
}
