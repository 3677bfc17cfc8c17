// `cairn cluster upgrade`: a snapshot, then one member at a time with the leader last, and then the backup. Each member's
// restart, and its way back, is one command on its host.
import { RESCUE_DIRECTORY } from "../../base/rescue-file.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { type Driver, withDriver } from "../fleet/driver.ts";
import { argv, type Words } from "../host/command.ts";
import { INSTALLED } from "../host/procedure/install.ts";
import { type Plan, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import { CAIRN_PROGRAM } from "../host/settings/installation.ts";
import { servingStep } from "./ending.ts";
import {
  type Cluster,
  clusterOf,
  commandFor,
  entryOf,
  type Node,
  onAll,
  plannedOn,
  planning,
  requireAllNamed,
  stepOn,
  surveyAll,
  task,
} from "./nodes.ts";
import { stepProblem } from "./releases.ts";

/** `path` is that of the new executable on the host, or "" for the agent's own. */
type Target = { readonly node: Node; readonly path: string; readonly release: string };

export const upgradeCommand = withDriver(
  async (driver) => runPlan(await planning(() => planOf(driver)), driver),
  {
    installsExecutable: true,
  },
);

async function planOf(driver: Driver): Promise<Plan> {
  const nodes = await surveyAll(driver.hosts);
  for (const node of nodes) requireUpgradable(driver, node, nodes);
  const members = nodes.filter(({ member }) => member !== undefined);
  const cluster = await clusterOf(driver, members);
  requireAllNamed(cluster, nodes);
  const isGiven = driver.invocation.flags.string("executable") !== "";
  const running = (node: Node): string => entryOf(cluster, node)?.release ?? node.installed!;
  const isDone = (node: Node, release: string): boolean =>
    node.installed === release &&
    running(node) === release &&
    (entryOf(cluster, node)?.countsForQuorum ?? true);
  const targets = await onAll(nodes, async (node): Promise<Target & { isSame: boolean }> => {
    if (!isGiven && isDone(node, CAIRN_RELEASE))
      return { node, path: "", release: CAIRN_RELEASE, isSame: true };
    const path = await node.host.lendExecutable(!isGiven);
    const { release, isInstalled } =
      path === ""
        ? { release: CAIRN_RELEASE, isInstalled: true }
        : await task(node.host, "tryExecutable", { path });
    return { node, path, release, isSame: isInstalled && isDone(node, release) };
  });
  const { release } = targets[0]!;
  const hasBackup = nodes.some(({ backup }) => backup?.isEnabled);
  for (const { node, release: own } of targets) {
    if (own !== release) throw new Refusal(`--executable has both ${release} and ${own}`);
    const stored = {
      checkpoint: node.member !== undefined,
      journal: Boolean(node.member?.flags["journal-url"]),
      backup: hasBackup,
    };
    const problem = running(node) && stepProblem(running(node), release, stored);
    if (problem) throw new Refusal(`${node.name}: ${problem}`);
    driver.print(`${node.name} runs Cairn ${running(node) || "of an unknown release"}.`);
  }
  const open = targets.filter(({ isSame }) => !isSame);
  // A member that does not count for the quorum comes first, because an interrupted run may have left it stopped.
  const rankOf = ({ node }: Target): number =>
    entryOf(cluster, node)!.countsForQuorum ? 1 + Number(entryOf(cluster, node)!.isLeader) : 0;
  const restarted = open
    .filter(({ node }) => node.member !== undefined)
    .sort((a, b) => rankOf(a) - rankOf(b));
  const wordsOf = ({ path }: Target): Words =>
    argv`member restart --install=${path} --start-timeout=${driver.invocation.flags.durationMillis("start-timeout")}ms`;
  if (restarted[0] !== undefined) await plannedOn(driver, restarted[0].node.host, wordsOf(restarted[0]));
  const steps = [
    // A repeated command keeps the snapshot from before its first change.
    ...(restarted.length > 0
      ? [await snapshotStep(driver, cluster, release, restarted.length < members.length)]
      : []),
    ...restarted.map((target) =>
      stepOn(
        driver,
        target.node.host,
        wordsOf(target),
        `On ${target.node.name}: install Cairn ${release}, and restart the member.`,
      ),
    ),
    ...(restarted.length > 0 ? [servingStep(cluster.via)] : []),
    ...targets.flatMap((target) => backupSteps(target, open.includes(target))),
  ];
  driver.record({ release });
  const kept = `Each host has its former executable in ${INSTALLED}.previous.`;
  return { steps, reminder: () => (restarted.length > 0 ? kept : undefined), next: () => [] };
}

function requireUpgradable(
  driver: Driver,
  { name, member, backup, installed }: Node,
  all: readonly Node[],
): void {
  if (member?.manager === "kubeadm")
    throw new Refusal(
      `kubeadm runs the member of ${name}. Set the new imageTag in the ConfigMap kubeadm-config, and run "kubeadm upgrade node" on each node in turn, as docs/upgrading.md describes`,
    );
  if (member?.manager !== undefined)
    throw new Refusal(`${member.manager} runs the member of ${name}, so upgrade it there`);
  if (member === undefined && backup?.isEnabled && installed !== undefined) return;
  if (member?.unit === undefined)
    throw new Refusal(
      `no unit of systemd runs a member on ${name}. If the members are pods of the Helm chart, run "helm upgrade" with the new image.tag`,
    );
  if (member.runsInstalled) return;
  throw new Refusal(
    `${name} runs ${member.isEtcd ? "etcd" : member.program}, and not Cairn's executable in ${CAIRN_PROGRAM}`,
    commandFor(driver, argv`member switch cairn --program=${CAIRN_PROGRAM}`, all),
  );
}

async function snapshotStep(
  driver: Driver,
  { via }: Cluster,
  release: string,
  keeps: boolean,
): Promise<Step> {
  const path = `${driver.invocation.flags.string("snapshot-dir") || RESCUE_DIRECTORY}/before-cairn-${release.replace(/[^\w.]/g, "-")}.db`;
  const words = argv`cluster snapshot ${path} ${keeps ? ["--keep"] : []}`;
  await plannedOn(driver, via.host, words);
  return stepOn(
    driver,
    via.host,
    words,
    `On ${via.name}: save a snapshot as ${path}${keeps ? ", unless that exists" : ""}.`,
  );
}

/** An older release cannot read what a newer one has stored, so the backup changes only when all members have. */
function backupSteps(
  { node: { host, name, backup, member }, path, release }: Target,
  isOpen: boolean,
): Step[] {
  if (!backup?.isEnabled || !(isOpen || backup.isOutdated)) return [];
  const run: Step["run"] = async (report) => {
    if (isOpen && member === undefined) await task(host, "install", { executable: path });
    await task(host, "startBackup", { waits: true }, report);
  };
  return [{ text: `On ${name}: restart the backup with Cairn ${release}.`, run }];
}
