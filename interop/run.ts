// `npm run interop`: tests the server with real clients, tools and peers. The last line is `N passed, N failed`, and `N
// not run` if tools are missing. `--help` lists the options. Other arguments select cases by a substring of their name.
// The run must end by itself and leave no process behind.

import { AsyncLocalStorage } from "node:async_hooks";
import { join } from "node:path";
import { errorText } from "../src/base/error-text.ts";
import type { Case, Settings } from "../test/framework/case.ts";
import { readCommandLine } from "../test/framework/command-line.ts";
import { withFailureLogs } from "../test/framework/failure-logs.ts";
import { runPooled } from "../test/framework/job-pool.ts";
import { outputDir } from "../test/framework/paths.ts";
import { replacePeer } from "../test/framework/peers/go-programs.ts";
import { withOwnChildren } from "../test/framework/process/children.ts";
import { executableDir, ownProgram, PROGRAMS_VARIABLE } from "../test/framework/process/own-programs.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import { subject } from "../test/framework/server.ts";
import { acceptedCases } from "./cases/api/accepted.ts";
import { authCases } from "./cases/api/auth.ts";
import { clientCases, restoredClientCase } from "./cases/api/clientv3.ts";
import { configScalarCases } from "./cases/api/config-scalars.ts";
import { costCases } from "./cases/api/cost.ts";
import { differentialCases, mixedDifferentialCases } from "./cases/api/differential.ts";
import { framingCases } from "./cases/api/framing.ts";
import { gatewayCases } from "./cases/api/gateway.ts";
import { memoryCases } from "./cases/api/memory.ts";
import { memoryQuotaCases } from "./cases/api/memory-quota.ts";
import { metricsCases } from "./cases/api/metrics.ts";
import { overloadCases } from "./cases/api/overload.ts";
import { prefixQuotaCases } from "./cases/api/prefix-quota.ts";
import { proxyCases } from "./cases/api/proxies.ts";
import { quotaCases } from "./cases/api/quota.ts";
import { backupCases } from "./cases/backup/backup.ts";
import { backupRestoreCases } from "./cases/backup/backup-restore.ts";
import { backupS3Cases } from "./cases/backup/backup-s3.ts";
import { copiesCases } from "./cases/backup/copies.ts";
import { restoreCases } from "./cases/backup/restore.ts";
import { certCommandCases } from "./cases/certificates/cert-command.ts";
import { certificateFuzzCases } from "./cases/certificates/certificate-fuzz.ts";
import { certificateKindsCases } from "./cases/certificates/certificate-kinds.ts";
import { ownClientCases } from "./cases/clients/client.ts";
import { completionCases } from "./cases/clients/completion.ts";
import { etcdctlCases } from "./cases/clients/etcdctl.ts";
import { etcdctlClusterCases } from "./cases/clients/etcdctl-cluster.ts";
import { etcdctlInputCases } from "./cases/clients/etcdctl-input.ts";
import { otherClientCases } from "./cases/clients/other-clients.ts";
import { bodyCases } from "./cases/cluster/bodies.ts";
import { clusterCases } from "./cases/cluster/cluster.ts";
import { clusterTlsCases } from "./cases/cluster/cluster-tls.ts";
import { conditionCases } from "./cases/cluster/conditions.ts";
import { degradedMemberCases } from "./cases/cluster/degraded-member.ts";
import { discoveryCases } from "./cases/cluster/discovery.ts";
import { failoverCases } from "./cases/cluster/failover.ts";
import { memberRecoveryCases } from "./cases/cluster/member-recovery.ts";
import { membershipCases } from "./cases/cluster/membership.ts";
import { peerCases } from "./cases/cluster/peer.ts";
import { raftTraceCases } from "./cases/cluster/raft-traces.ts";
import { realNetworkCases } from "./cases/cluster/real-networks.ts";
import { replacementCases } from "./cases/cluster/replacement.ts";
import { smallMemberCases } from "./cases/cluster/small-member.ts";
import { unsafeChangeCases } from "./cases/cluster/unsafe-changes.ts";
import { wholeCopyCases } from "./cases/cluster/whole-copy.ts";
import { cgroupCases } from "./cases/host/cgroups.ts";
import { refusedCallCases } from "./cases/host/refused-calls.ts";
import { restrictionCases } from "./cases/host/restrictions.ts";
import { apiDownCases } from "./cases/kubernetes/api-down.ts";
import { apiserverCases, restoredApiserverCase } from "./cases/kubernetes/apiserver.ts";
import { automationCases } from "./cases/kubernetes/automation.ts";
import { chartNodeCases } from "./cases/kubernetes/chart-nodes.ts";
import { chartObjectCases } from "./cases/kubernetes/chart-objects.ts";
import { chartPodCases } from "./cases/kubernetes/chart-pods.ts";
import { controlPlaneCases } from "./cases/kubernetes/control-plane.ts";
import { erasedSecretsCase } from "./cases/kubernetes/erased-secrets.ts";
import { firstYearCases } from "./cases/kubernetes/first-year.ts";
import { k3sCases } from "./cases/kubernetes/k3s.ts";
import { nodeCases } from "./cases/kubernetes/nodes.ts";
import { rigCases } from "./cases/kubernetes/nodes-rig.ts";
import { requestPathCases } from "./cases/kubernetes/request-path.ts";
import { roundTripCases } from "./cases/kubernetes/round-trip.ts";
import { runawayCases } from "./cases/kubernetes/runaway.ts";
import { runbookCases } from "./cases/kubernetes/runbook.ts";
import { systemdRunbookCases } from "./cases/kubernetes/runbook-systemd.ts";
import { sandboxedSwitchCases } from "./cases/kubernetes/sandboxed-switch.ts";
import { dashboardCases } from "./cases/operations/dashboard.ts";
import { doctorCases } from "./cases/operations/doctor.ts";
import { doctorCommandCases } from "./cases/operations/doctor-commands.ts";
import { doctorDryRunCases } from "./cases/operations/doctor-dry-runs.ts";
import { doctorErrorCases } from "./cases/operations/doctor-errors.ts";
import { doctorMembersCases } from "./cases/operations/doctor-members.ts";
import { labCases } from "./cases/operations/lab.ts";
import { memberStateCases } from "./cases/operations/member-states.ts";
import { monitoringCases } from "./cases/operations/monitoring.ts";
import { operatorErrorCases } from "./cases/operations/operator-errors.ts";
import { planCases } from "./cases/operations/plans.ts";
import { postgresFailoverCases } from "./cases/postgres/failover.ts";
import { journalConnectCases } from "./cases/postgres/journal-connect.ts";
import { journalDriverCases } from "./cases/postgres/journal-driver.ts";
import { journalMoveCases } from "./cases/postgres/journal-moves.ts";
import { journalProofCases } from "./cases/postgres/journal-proofs.ts";
import { journalRepairCases } from "./cases/postgres/journal-repair.ts";
import { journalSuiteCases } from "./cases/postgres/journal-suites.ts";
import { journalTenantCases } from "./cases/postgres/journal-tenant.ts";
import { journalToolCases } from "./cases/postgres/journal-tools.ts";
import { kineCases } from "./cases/postgres/kine.ts";
import { patroniCases } from "./cases/postgres/patroni.ts";
import { executableCases } from "./cases/release/executable.ts";
import { guestCases } from "./cases/release/guest.ts";
import { installCases } from "./cases/release/install.ts";
import { packageCases } from "./cases/release/package.ts";
import { platformCases } from "./cases/release/platforms.ts";
import { releaseCases } from "./cases/release/release.ts";
import { shippedCases } from "./cases/release/shipped.ts";
import { siteCases } from "./cases/release/site.ts";
import { corruptionCases } from "./cases/storage/corruption.ts";
import { crashCases } from "./cases/storage/crash.ts";
import { diskErrorCases } from "./cases/storage/disk-errors.ts";
import { etcdFilesCases } from "./cases/storage/etcd-files.ts";
import { etcdSalvageCases } from "./cases/storage/etcd-salvage.ts";
import { importCases } from "./cases/storage/import.ts";
import { inspectCases } from "./cases/storage/inspect.ts";
import { liveDirectoryCases } from "./cases/storage/live-directory.ts";
import { printedSalvageCases } from "./cases/storage/printed-salvage.ts";
import { realDiskCases } from "./cases/storage/real-disks.ts";
import { rollbackCases } from "./cases/storage/rollback.ts";
import { selfRepairCases } from "./cases/storage/self-repair.ts";
import { slowDiskCases } from "./cases/storage/slow-disk.ts";
import { snapshotCases } from "./cases/storage/snapshot.ts";
import { soundDirectoryCases } from "./cases/storage/sound-directories.ts";
import { upgradeCases } from "./cases/storage/upgrade.ts";

/** Only a case that hangs reaches this timeout. */
const defaultLimitMs = 300_000;
const isCi = Boolean(process.env["CI"]);

const all: readonly Case[] = [
  ...etcdctlCases,
  ...etcdctlClusterCases,
  ...etcdctlInputCases,
  ...completionCases,
  ...snapshotCases,
  ...journalMoveCases,
  ...journalRepairCases,
  ...kineCases,
  ...backupCases,
  ...restoreCases,
  ...backupRestoreCases,
  ...backupS3Cases,
  ...copiesCases,
  ...importCases,
  ...rollbackCases,
  ...upgradeCases,
  ...clientCases,
  restoredClientCase,
  ...ownClientCases,
  ...otherClientCases,
  ...packageCases,
  ...siteCases,
  ...platformCases,
  ...releaseCases,
  ...shippedCases,
  ...executableCases,
  ...installCases,
  ...guestCases,
  ...chartObjectCases,
  ...chartPodCases,
  ...proxyCases,
  ...authCases,
  ...metricsCases,
  ...monitoringCases,
  ...framingCases,
  ...gatewayCases,
  ...journalDriverCases,
  ...journalProofCases,
  ...journalConnectCases,
  ...journalTenantCases,
  ...journalSuiteCases,
  ...differentialCases,
  ...configScalarCases,
  ...mixedDifferentialCases,
  ...crashCases,
  ...clusterCases,
  ...clusterTlsCases,
  ...replacementCases,
  ...certCommandCases,
  ...certificateFuzzCases,
  ...certificateKindsCases,
  ...discoveryCases,
  ...failoverCases,
  ...degradedMemberCases,
  ...postgresFailoverCases,
  ...patroniCases,
  ...inspectCases,
  ...soundDirectoryCases,
  ...etcdSalvageCases,
  ...printedSalvageCases,
  ...memberRecoveryCases,
  ...wholeCopyCases,
  ...membershipCases,
  ...unsafeChangeCases,
  ...operatorErrorCases,
  ...planCases,
  ...corruptionCases,
  ...selfRepairCases,
  ...liveDirectoryCases,
  ...etcdFilesCases,
  ...diskErrorCases,
  ...slowDiskCases,
  ...realDiskCases,
  ...realNetworkCases,
  ...memoryCases,
  ...memoryQuotaCases,
  ...cgroupCases,
  ...restrictionCases,
  ...refusedCallCases,
  ...smallMemberCases,
  ...conditionCases,
  ...quotaCases,
  ...prefixQuotaCases,
  ...runawayCases,
  ...overloadCases,
  ...labCases,
  ...journalToolCases,
  ...dashboardCases,
  ...doctorCases,
  ...doctorCommandCases,
  ...doctorErrorCases,
  ...doctorDryRunCases,
  ...doctorMembersCases,
  ...memberStateCases,
  ...acceptedCases,
  ...raftTraceCases,
  ...peerCases,
  ...bodyCases,
  ...apiserverCases,
  restoredApiserverCase,
  erasedSecretsCase,
  ...costCases,
  ...controlPlaneCases,
  ...rigCases,
  ...nodeCases,
  ...runbookCases,
  ...apiDownCases,
  ...requestPathCases,
  ...k3sCases,
  ...roundTripCases,
  ...firstYearCases,
  ...systemdRunbookCases,
  ...automationCases,
  ...sandboxedSwitchCases,
  ...chartNodeCases,
];

const USAGE = `npm run interop -- [words] [options]   runs the cases whose names contain one of the words, or all

  --list            prints the names of the cases
  --quick           as in CI: the short form of each case, and only one of several similar cases
  --except WORD     leaves out the cases whose names contain the word
  --jobs N          cases that run concurrently (1), more than one per CPU only while the CPUs have
                    idle time; those that measure time always run alone
  --seed S          seed for random choices (default: random; 1 with --quick)
  --ops N           operations of the differential case (100,000); a mixed cluster gets at most 20,000,
                    and the certificate fuzzer tries a tenth as many chains
  --rounds N        rounds of kills, failovers and replacements (50; under Patroni 10)
  --seconds N       seconds of load (60)
  --nodes N         control plane: nodes; node ramp: nodes added in each step (100)
  --churn N         control plane, node ramp: new pods per minute (120)
  --minutes N       control plane, node ramp: duration (3)
  --fault-seconds N control plane: time from one fault to the next (300)
  --executable      builds the single executable, and tests it instead of the scripts of bin/
  --own-tools       uses our etcdctl and etcdutl where the cases use the real ones
  --subject COMMAND tests another server instead of bin/etcd

A word that begins with ^ is a regular expression.
A failed case keeps the logs of its members in .cache/failed. With the variable CI set, a case
that cannot run on this host fails.`;

const { values, positionals, tokens } = readCommandLine(USAGE, {
  tokens: true,
  allowPositionals: true,
  options: {
    subject: { type: "string" },
    executable: { type: "boolean", default: false },
    "own-tools": { type: "boolean", default: false },
    quick: { type: "boolean", default: false },
    except: { type: "string" },
    seed: { type: "string" },
    ops: { type: "string" },
    rounds: { type: "string" },
    seconds: { type: "string" },
    nodes: { type: "string", default: "100" },
    churn: { type: "string", default: "120" },
    minutes: { type: "string", default: "3" },
    "fault-seconds": { type: "string", default: "300" },
    jobs: { type: "string", default: "1" },
    list: { type: "boolean", default: false },
  },
});

/** Buffers each case's output, so that the output of concurrent cases is not interleaved. */
const printed = new AsyncLocalStorage<string[]>();
const print = console.log;
console.log = (...parts: unknown[]) => {
  const lines = printed.getStore();
  if (lines === undefined) print(...parts);
  else lines.push(parts.join(" "));
};

async function withLimit({ limitMs = defaultLimitMs, run }: Case, settings: Settings): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${limitMs / 1000} s`)), limitMs);
  });
  try {
    await Promise.race([run(settings), limit]);
  } finally {
    clearTimeout(timer);
  }
}

/** The number keeps cases apart whose names begin alike. */
function logsOf(one: Case): string {
  const words = one.name.match(/\w+/g)!.slice(0, 6);
  return join(outputDir, "failed", [...words, all.indexOf(one)].join("-"));
}

/** The command that runs only this case, with the same options and seed. */
function replayOf({ name }: Case, { seed }: Settings): string {
  const quote = (word: string): string =>
    /^[\w./=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
  const options = tokens.flatMap((token) =>
    token.kind !== "option" || ["seed", "jobs", "except"].includes(token.name)
      ? []
      : [token.value === undefined ? token.rawName : `${token.rawName}=${token.value}`],
  );
  return `npm run interop -- ${[name, ...options, `--seed=${seed}`].map(quote).join(" ")}`;
}

async function passes(one: Case, settings: Settings): Promise<boolean> {
  const started = Date.now();
  const lines: string[] = [];
  let failure: unknown;
  try {
    const run = (): Promise<void> => withOwnChildren(() => withLimit(one, settings));
    await printed.run(lines, () => withFailureLogs(logsOf(one), run));
  } catch (error) {
    failure = error ?? new Error("unknown");
  }
  for (const line of lines) print(line);
  const outcome = failure === undefined ? "ok     " : "FAILED ";
  print(`${outcome} ${one.name} (${((Date.now() - started) / 1000).toFixed(1)} s)`);
  if (failure !== undefined) print(indent(`${errorText(failure)}\nreplay: ${replayOf(one, settings)}`));
  return failure === undefined;
}

class Outcome {
  passed = 0;
  failed = 0;
  notRun = 0;

  async run(one: Case, settings: Settings): Promise<void> {
    const why = await one.cannotRun?.();
    if (why !== undefined) {
      print(`${isCi ? "FAILED  not run:" : "not run"} ${one.name}: ${why}`);
      if (isCi) this.failed++;
      else this.notRun++;
      return;
    }
    if (await passes(one, settings)) this.passed++;
    else this.failed++;
  }
}

function indent(text: string): string {
  const lines = text.split("\n").map((line) => (line.length > 2_000 ? `${line.slice(0, 2_000)} …` : line));
  return lines.map((line) => `        ${line}`).join("\n");
}

function count(option: "jobs" | "nodes" | "churn" | "minutes" | "fault-seconds"): number {
  if (!/^[1-9]\d*$/.test(values[option])) throw new Error(`--${option} must be a positive integer`);
  return Number(values[option]);
}

async function main(): Promise<void> {
  const allowed = all.filter(({ name }) => values.except === undefined || !name.includes(values.except));
  const chosen = allowed.filter(({ name, longOnly }) =>
    positionals.length === 0
      ? !(values.quick && longOnly === true)
      : positionals.some((word) =>
          word.startsWith("^") ? new RegExp(word).test(name) : name.includes(word),
        ),
  );
  if (values.list) {
    for (const { name } of chosen) console.log(name);
    return;
  }
  if (values.executable) process.env[PROGRAMS_VARIABLE] = await executableDir();
  if (values["own-tools"])
    for (const name of ["etcdctl", "etcdutl"] as const) replacePeer(name, ownProgram(name));
  const settings: Settings = {
    subject: await subject(values.subject),
    quick: values.quick,
    seed: Number(values.seed ?? (values.quick ? 1 : Math.floor(Math.random() * 1_000_000))),
    operations: Number(values.ops ?? (values.quick ? 3_000 : 100_000)),
    seconds: Number(values.seconds ?? (values.quick ? 6 : 60)),
    rounds: Number(values.rounds ?? (values.quick ? 3 : 50)),
    failovers: Number(values.rounds ?? (values.quick ? 2 : 10)),
    plane: {
      nodes: count("nodes"),
      churn: count("churn"),
      minutes: count("minutes"),
      faultSeconds: count("fault-seconds"),
    },
  };
  console.log(`under test: ${settings.subject.argv.join(" ")}`);
  const outcome = new Outcome();
  const alone = chosen.filter((one) => one.alone === true);
  const together = chosen.filter((one) => one.alone !== true);
  await runPooled(together, count("jobs"), (one) => outcome.run(one, settings));
  for (const one of alone) await outcome.run(one, settings);
  const { passed, failed, notRun } = outcome;
  console.log(`${passed} passed, ${failed} failed${notRun > 0 ? `, ${notRun} not run` : ""}`);
  process.exitCode = failed > 0 || passed + notRun === 0 ? 1 : 0;
}

await runProgram(main);
