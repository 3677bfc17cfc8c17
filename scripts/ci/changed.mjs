// `.ci/run --changed`: chooses stages and interop cases from the changed paths. A path that no rule knows must get every
// stage.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";

/**
 * Every rule with a prefix of a path applies to it. `words` select interop cases, which run in their full form, because
 * the stage `interop` leaves out many variants. `byHand` takes too long to be run for every change.
 *
 * @type {{ paths: string[], stages?: string[], words?: string[], byHand?: string }[]}
 */
export const RULES = [
  { paths: ["src/core/"], stages: ["fuzz", "conformance"], words: ["differential", "auth:"] },
  {
    paths: ["src/core/auth/", "src/member/", "src/server/peer/", "src/tools/member/", "docs/upgrading.md"],
    words: ["upgrade:"],
  },
  { paths: ["src/core/raft/"], words: ["raft traces", "cluster:"] },
  {
    paths: ["src/storage/"],
    stages: ["versions", "fuzz"],
    words: ["storage", "disk:", "real disks:", "snapshot:", "import:", "rollback:", "upgrade:", "inspect:"],
  },
  {
    paths: ["src/member/"],
    stages: ["fuzz", "conformance"],
    words: [
      "cluster:",
      "failover:",
      "replacement:",
      "member recovery",
      "self-repair:",
      "whole copy:",
      "quota:",
      "discovery:",
      "control plane:",
    ],
    byHand: "npm run sim",
  },
  {
    paths: ["src/member/journal/", "src/node/postgres/", "src/tools/journal/"],
    stages: ["fuzz"],
    words: ["journal", "from kine", "database faults:", "patroni:"],
  },
  {
    paths: ["src/service/"],
    stages: ["fuzz", "conformance", "bench"],
    words: [
      "differential",
      "clientv3:",
      "other clients",
      "health:",
      "overload:",
      "cost:",
      "memory:",
      "kube-apiserver:",
    ],
  },
  {
    paths: ["src/server/", "src/node/", "src/config/", "src/main.ts"],
    stages: ["versions", "fuzz", "conformance"],
    words: [
      "h2spec",
      "gateway:",
      "accepted:",
      "bodies:",
      "peer:",
      "certificates:",
      "metrics:",
      "proxies:",
      "platforms:",
    ],
  },
  {
    paths: ["src/client/", "src/testkit/"],
    stages: ["versions"],
    words: ["client:", "package:", "platforms:"],
  },
  {
    paths: ["src/cli/", "src/completion.ts", "src/tools/etcdctl/", "src/tools/etcdutl/"],
    stages: ["conformance"],
    words: ["etcdctl", "input:", "completion:", "snapshot:"],
  },
  {
    paths: ["src/tools/host/", "src/tools/member/", "src/tools/restore/", "src/tools/restore-keys/"],
    stages: ["nodes"],
    words: [
      "membership:",
      "member recovery",
      "restore",
      "copies:",
      "rollback:",
      "plans:",
      "operator errors:",
    ],
    byHand: "npm run interop -- nodes:",
  },
  {
    paths: ["src/tools/backup/", "src/tools/datafile/", "src/tools/inspect/", "src/tools/export/"],
    words: ["backup", "restore", "snapshot:", "inspect:"],
  },
  {
    paths: ["src/tools/doctor/"],
    words: ["doctor:", "plans:", "lab:"],
    byHand: "npm run campaign -- incidents && npm run campaign -- request-path",
  },
  { paths: ["src/tools/lab/", "src/tools/lab-state/"], words: ["lab:"], byHand: "bin/cairn lab run --all" },
  { paths: ["src/tools/audit/", "src/service/audit/", "docs/audit.md"], words: ["lab: the audit log"] },
  { paths: ["src/tools/dashboard/"], words: ["dashboard:"] },
  { paths: ["src/tools/cert/"], words: ["cairn cert:"] },
  { paths: ["src/sim/"], stages: ["fuzz"], byHand: "node dist/scripts/check/planted.js" },
  {
    paths: ["bin/", "scripts/build/", "scripts/executable/", "scripts/release/"],
    stages: ["nodes"],
    words: ["shipped:", "package:", "executable:", "release:", "install:", "platforms:"],
  },
  { paths: ["deploy/"], words: ["install:", "chart:", "monitoring:"] },
  { paths: ["README.md"], words: ["lab: the README", "package:"] },
  { paths: ["docs/client.md", "docs/testing.md", "docs/from-etcd3.md"], words: ["package:"] },
  { paths: ["docs/first-day.md", "docs/install.md"], words: ["release:"] },
  {
    paths: [
      "add-member",
      "change-address",
      "migration",
      "quorum-loss",
      "recovery",
      "remove-member",
      "restart",
      "restore",
      "restore-keys",
    ].map((page) => `docs/${page}.md`),
    words: ["operator errors:"],
  },
  { paths: ["docs/postgres.md"], words: ["journal: the set-up"] },
  { paths: ["docs/kubernetes-api-is-down.md"], byHand: 'npm run interop -- "nodes: runbook"' },
  { paths: ["scripts/site/", "scripts/build/docs.ts", "docs/README.md"], words: ["site:"] },
  {
    paths: ["interop/sound-directories/"],
    words: ["inspect: sound"],
    byHand: "npm run campaign -- sound-directories",
  },
  {
    paths: ["interop/disks/", "interop/go/disk/"],
    words: ["real disks:"],
    byHand: "npm run campaign -- power-cuts",
  },
  {
    paths: ["interop/networks/", "interop/go/network/", "src/server/peer/"],
    words: ["real networks:"],
    byHand: "npm run campaign -- networks scenarios",
  },
  { paths: ["bench/"], stages: ["bench"] },
  // The budget counts what a request and a start cost.
  {
    paths: [
      "src/core/",
      "src/storage/",
      "src/member/",
      "src/server/",
      "src/node/",
      "src/config/",
      "src/main.ts",
    ],
    stages: ["bench"],
  },
  {
    paths: ["scripts/check/model.ts", "scripts/check/raft.pml"],
    stages: ["fuzz"],
    byHand: "npm run campaign -- model --large",
  },
  { paths: ["scripts/fuzz/"], stages: ["fuzz"] },
  { paths: ["interop/cases/"], stages: ["interop"] },
  { paths: ["interop/conformance/", "interop/ctl-compare/"], stages: ["conformance"] },
  { paths: ["docs/", "test/", "scripts/check/words.txt", ".github/"] },
];

/**
 * @param {readonly string[]} paths Relative to the root of the repository.
 * @param {readonly string[]} allStages
 * @returns {{ stages: string[], words: string[], byHand: string[] }}
 */
export function planFor(paths, allStages) {
  const rules = paths.flatMap((path) => {
    if (path.endsWith(".test.ts")) return isSeeded(path) ? [{ stages: ["fuzz"] }] : [];
    const isDocument = path.endsWith(".md");
    const matches = (prefix) => (isDocument ? path === prefix : path.startsWith(prefix));
    const found = RULES.filter((rule) => rule.paths.some(matches));
    return found.length > 0 || isDocument ? found : [{ stages: allStages }];
  });
  const union = (field) => [...new Set(rules.flatMap((rule) => rule[field] ?? []))];
  const stages = allStages.filter(
    (name) => ["check", "slow"].includes(name) || union("stages").includes(name),
  );
  return { stages, words: union("words"), byHand: union("byHand") };
}

function isSeeded(path) {
  return existsSync(path) && /FUZZ_SEED|fuzz-runs/.test(readFileSync(path, "utf8"));
}

/** The paths that have changed since the current branch left `base`, committed or not. Throws if git fails. */
export function changedPaths(base, cwd = ".") {
  const git = (...args) => execFileSync("git", args, { cwd, encoding: "utf8", stdio: "pipe" });
  const tracked = git("diff", "--name-only", "--no-renames", "-z", git("merge-base", base, "HEAD").trim());
  return (tracked + git("ls-files", "--others", "--exclude-standard", "-z")).split("\0").slice(0, -1);
}
