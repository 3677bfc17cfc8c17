// The one place from which findings get advice that touches data or membership. A finding names its concern; the
// steps are planned for the whole cluster.

import { countOf } from "../../../../base/count-of.ts";
import { recordedWords, sh } from "../../../../base/shell.ts";
import { reportedSalvageCommand } from "../../../../member/membership/advice.ts";
import { argv } from "../../../host/command.ts";
import { chooseCopy } from "../../../host/copies/choice.ts";
import { copyTable } from "../../../host/copies/copy-table.ts";
import { isNewStore } from "../../../host/copies/emptied.ts";
import { ownProcedure } from "../../../host/procedure/distributions.ts";
import { clientCommand, nameOf } from "../../facts/cluster-facts.ts";
import { compareHashes } from "../../facts/corrupt-member.ts";
import { type EmptiedCluster, emptiedCluster } from "../../facts/emptied-facts.ts";
import { isJournal } from "../../facts/journal-facts.ts";
import { nodeOf, nodesOf } from "../../facts/node-facts.ts";
import { isBlocked, isCertificateFault, pathsOf } from "../../facts/path-facts.ts";
import type { Step } from "../../model/finding.ts";
import type { MemberView, Observation } from "../../model/observation.ts";
import { rebuildSteps } from "../journal-steps.ts";
import { type CairnCommand, cairnCommand, disarmSteps, stopStep } from "../member-commands.ts";
import { type Action, choose, plan, planBump, planChange, type Situation } from "./plan.ts";
import { FIND_BACKUP, fileOf, NOT_PROPOSED, render, tableOf } from "./render.ts";
import { machinesOf, situationOf } from "./situation.ts";

/** What a finding knows beyond the observation. `member` is a name, or the id of a member without one. */
export type Concern =
  /** The member cannot run on its directory: that is damaged, wiped, or of a removed member. */
  | { readonly kind: "unusable"; readonly member: string }
  | { readonly kind: "remove" | "promote"; readonly member: string }
  /** There is no quorum; the members belong to several clusters; their hashes differ; the revision went back. */
  | { readonly kind: "quorum" | "split" | "differs" | "revision" };

const IN_ORDER = "Take the steps in order, and stop at the first that fails.";
const LOOK_THERE: Step = {
  text: "change nothing yet: not all copies of the data were seen. Run `cairn doctor collect FILE` on each member's machine, and give all files to `cairn doctor --from`.",
  askAgainWith: { flag: "--from", values: [] },
};
const WITHOUT_MEMBERSHIP: Step = {
  text: "if there is no other member, no plan can be made, because nothing here names its peer URL: choose a procedure in docs/recovery.md.",
};
const START_ALL: Step = {
  text: "first let all members run for a minute, and run the doctor again: together their damaged logs may have everything. Go on only if they stay down.",
  waitSeconds: 60,
};
const BRING_BACK: Step = {
  text: "if you want lost keys back, run the line `cairn restore-keys --set-aside DIR` that a command prints after it has given up an intact copy. It lists them, and writes them with --apply.",
};
const REPAIR_PATH: Step = {
  text: "leave the data alone: a running member cannot be reached at its peer URL. Repair that, and run the doctor again.",
};

/** For servers that answer with one member id, which a plan cannot tell apart. */
export const SEPARATE_CLUSTERS: readonly Step[] = [
  { text: "stop the clients, and compare keys that you know, to choose the node whose data stays." },
  {
    text: "run `cairn member stop --accept-outage --apply` on the other nodes, and `cairn restore --from-member` on the chosen one. Then run `cairn member join` on the others, which names what each would lose.",
  },
  BRING_BACK,
];

/**
 * For a cluster that serves a new store. Nothing here proves that the other nodes have lost their data too, or that a
 * backup is older than the loss, so the restore is a dry run.
 */
export function emptiedSteps(observation: Observation, emptied: EmptiedCluster): Step[] {
  const { member, names, earlier, copies } = emptied;
  const backup = chooseCopy(earlier);
  const items = copyTable(
    copies,
    backup,
    nodesOf(observation).flatMap(({ unsearched = [] }) => unsearched),
  );
  const directory = nodeOf(observation, nameOf(member))?.dataDirectory ?? "the data directory";
  const first: Step[] = [
    {
      text: `check whether the volume of ${directory} is mounted. If it is not, stop the member, mount the volume, and start the member.`,
      on: nameOf(member),
    },
    {
      text: "if the cluster had other nodes, run the doctor on each of them first. If one still has the data, or a newer copy, follow the steps there instead.",
    },
  ];
  const restore = "only if no node has the data any more, restore a backup from before the loss.";
  if (backup === undefined)
    return [
      ...first,
      { text: `${restore} ${FIND_BACKUP}${items.length > 0 ? ` ${NOT_PROPOSED}` : ""}`, items },
    ];
  const { on } = backup;
  const { file, steps } = fileOf(observation, on, backup);
  const stops = (isJournal(observation) ? [] : names.filter((name) => name !== on)).map((name) =>
    stopStep(observation, name, `if you restore, stop ${name} first: the restore runs on ${on} alone.`, true),
  );
  const text = `${restore} This dry run is for ${backup.path}. The restore ends with the commands for the other nodes.`;
  const command = cairnCommand(observation, on, argv`restore ${file}`);
  return [...first, ...steps, ...stops, { ...dryRun(text, command), items }];
}

/** The emptied cluster whose store the actions would give to further members, unless the operator has chosen it. */
function spreadBy(observation: Observation, actions: readonly Action[]): EmptiedCluster | undefined {
  const emptied = emptiedCluster(observation);
  if (emptied === undefined || emptied.names.includes(observation.decided?.keep ?? "")) return undefined;
  const isReplaced = actions.some((action) => action.do === "restore" && action.backup !== undefined);
  const joins = actions.some((action) => action.do === "join" && emptied.names.includes(action.via));
  return joins && !isReplaced ? emptied : undefined;
}

function noJoinSteps(observation: Observation, emptied: EmptiedCluster): Step[] {
  const text = `join no member yet: ${emptied.summary}. Only if the cluster was created again on purpose, use \`cairn member join --accept-empty\`.`;
  return [{ text }, ...emptiedSteps(observation, emptied)];
}

/**
 * For a member that exits because the cluster does not list it. It may be a new one, or the cluster may have been
 * created again after all members were wiped. `join` are the steps for the first case.
 */
export function unlistedSteps(observation: Observation, name: string, join: readonly Step[]): Step[] {
  const emptied = emptiedCluster(observation);
  if (emptied?.hasRival) return recoverySteps(observation, { kind: "unusable", member: name });
  if (emptied !== undefined) return noJoinSteps(observation, emptied);
  const leader = observation.members.find(({ id, status }) => status?.leader === id);
  if (
    !leader ||
    !isNewStore(leader.status) ||
    leader.store?.hasKubeadmObjects ||
    nodeOf(observation, nameOf(leader))
  )
    return [...join];
  const text = `run the doctor on ${nameOf(leader)} and the other nodes first: the cluster began empty only ${countOf(leader.status!.revision - 1, "write")} ago, and a join would not bring earlier data back. Go on if none of them reports data.emptied.`;
  return [{ text }, ...join];
}

export function recoverySteps(observation: Observation, concern: Concern): Step[] {
  if (isJournal(observation)) return replicaSteps(observation, concern);
  const machines = machinesOf(observation);
  const member = "member" in concern ? concern.member : undefined;
  const subject = machines.find(
    ({ name, node, listed }) =>
      name === member || listed.some(({ id }) => id === member) || (node && node.memberName === member),
  );
  if (machines.length === 0 || (member !== undefined && subject === undefined)) return [LOOK_THERE];
  // A server that responds, and has not said which member it is or which others there are, may have the newest data.
  const hasList = machines.some(({ listed }) => listed.length > 0);
  const isUnplaced = (view: MemberView): boolean =>
    view.reachable && (!hasList || (view.status === undefined && !machines.some((one) => one.view === view)));
  if (observation.members.some(isUnplaced)) return [LOOK_THERE];
  // The log proves that there are other members with more data, although the member's own list names none.
  if (machines.length === 1 && subject?.node?.log?.counts["member-wiped"]) return [LOOK_THERE];
  const situation = situationOf(observation, machines, concern.kind === "unusable" ? [subject!.name] : []);
  const planned = actionsFor(concern, subject?.name ?? "", situation);
  const emptied = spreadBy(observation, planned);
  if (emptied?.hasRival === false) return noJoinSteps(observation, emptied);
  const actions = emptied === undefined ? planned : [choose(situation.copies)];
  const has = (...verbs: Action["do"][]): boolean => actions.some((action) => verbs.includes(action.do));
  const { waiting, canRebuild } = observation.node?.directory ?? {};
  const isDown = !situation.copies.some(({ state }) => state === "serving");
  if (isDown && waiting?.best && waiting.notCompared.length === 0 && situation.keep === undefined)
    return [...storeSteps(observation), ...agreedSteps(observation, waiting.best, situation)];
  if (actions.length === 0) return [LOOK_THERE];
  if (concern.kind === "quorum" && has("restore") && hasBrokenPath(observation)) return [REPAIR_PATH];
  if (has("join", "restore", "find-backup") && machines.some(({ peerUrls }) => peerUrls.length === 0))
    return [LOOK_THERE, unnamedStep(observation)];
  const steps =
    ownSteps(observation, actions, situation) ?? render(actions, { observation, machines, situation });
  if (has("restore", "find-backup")) steps.unshift(...storeSteps(observation));
  if (isDown && canRebuild && has("restore", "find-backup", "choose", "collect")) steps.unshift(START_ALL);
  if (!has("join", "restore") || concern.kind === "promote") return steps;
  if (!has("restore")) steps.push(...disarmSteps(observation));
  // `cairn restore` and `cairn member join` restart and check a kubeadm node's API server themselves.
  if (observation.node?.distribution !== "kubeadm")
    steps.push(...kubernetesSteps(observation, has("restore") || concern.kind === "split"));
  if (situation.keep && steps.some(({ losesData, command }) => losesData && command)) steps.push(BRING_BACK);
  const { gone = [] } = actions.find((action) => action.do === "restore") ?? {};
  if (gone.length > 0)
    steps.push({
      text: `replace ${gone.join(", ")}: run \`cairn member join\` on each new machine. Until then the cluster tolerates fewer failures.`,
    });
  if (steps.length === 1) return steps;
  return steps.map((step, at) => ({
    ...step,
    ...(at === 0 && { text: `${step.text} ${IN_ORDER}` }),
    stopsOnFailure: true,
  }));
}

/** The step for a data directory that has lost its membership, and with it the member's name. */
function unnamedStep(observation: Observation): Step {
  const { memberName: on = "", directory } = observation.node ?? {};
  if (directory?.salvage === undefined) return WITHOUT_MEMBERSHIP;
  const text =
    "if there is no other member, salvage this one. This dry run asks for its name and peer URL, which are lost.";
  return dryRun(text, cairnCommand(observation, on, argv`restore --from-member`));
}

/** The dry run of a restore gets the same warning as the restore to which it leads. */
function dryRun(text: string, command: CairnCommand): Step {
  return { text, ...command, isDryRun: true, destructive: true, losesData: true };
}

/** The waiting members have compared all their logs, so the doctor does not need to see the other machines. */
function agreedSteps(
  observation: Observation,
  { name, command }: { name: string; command: string },
  situation: Situation,
): Step[] {
  const { copies } = situation;
  const text = `restore the cluster from ${name}, which has the most data. This dry run names what is lost, and prints the next command.`;
  const usual = cairnCommand(observation, name, argv`restore --from-member`);
  const restore = { ...usual, command: reportedSalvageCommand(command) ?? usual.command };
  const items = tableOf(
    situation,
    copies.find((copy) => copy.name === name),
  );
  return [...copies.map((copy) => stopStep(observation, copy.name)), { ...dryRun(text, restore), items }];
}

/** The procedure of a distribution that manages etcd itself. Undefined if our commands work, or none is needed. */
function ownSteps(
  { node }: Observation,
  actions: readonly Action[],
  situation: Situation,
): Step[] | undefined {
  const restore = actions.find((action) => action.do === "restore");
  const changes = restore
    ? [restore]
    : actions.filter((action) => action.do === "join" || action.do === "remove");
  const joining = changes.flatMap((action) => (action.do === "join" ? action.on : []));
  const steps = changes.flatMap((action): Step[] => {
    const procedure = ownProcedure(node?.distribution, action.do);
    if (procedure === undefined || (action.do === "remove" && joining.includes(action.member))) return [];
    const goal =
      action.do === "remove"
        ? `remove ${action.member}`
        : action.do === "join"
          ? `replace the data of ${action.on}`
          : `continue from ${action.backup?.isProposed === false ? "the copy that you choose below" : (action.backup?.path ?? "the data")} on ${action.on}`;
    const loss = action.do === "remove" ? undefined : action.loss;
    const text = `${goal} with the procedure of ${node!.distribution}, which manages etcd itself. ${loss ? `${loss.text} ` : ""}${procedure}`;
    const items = action.do === "restore" ? tableOf(situation, action.backup) : [];
    return [{ text, items, on: action.on, destructive: true, losesData: action.do !== "remove" }];
  });
  if (steps.length === 0) return undefined;
  const starts = actions.flatMap((action) => (action.do === "start" ? action.on : []));
  return starts.length === 0 ? steps : [{ text: `start ${starts.join(", ")}.` }, ...steps];
}

/** Replicas need no plan: each gets its data from the journal. */
function replicaSteps(observation: Observation, concern: Concern): Step[] {
  switch (concern.kind) {
    case "unusable":
      return rebuildSteps(observation, [concern.member]);
    case "differs":
      return rebuildSteps(observation, wrongMembers(observation));
    case "split":
      return [
        {
          text: "give all replicas of one cluster the same --journal-url and --journal-schema. One that changes its journal needs a new data directory; keep the old one.",
        },
      ];
    case "revision":
      return [
        {
          text: "the database went back in time: keep all data directories, and follow `cairn journal recover --help`.",
        },
        ...kubernetesSteps(observation, true),
      ];
    default:
      return [
        { text: "check the database with `cairn journal status`, and start any replica: one is enough." },
      ];
  }
}

/** A refused certificate, or a local member that runs and fails at its own URL. A rebuild would fix neither. */
function hasBrokenPath(observation: Observation): boolean {
  const { memberName, isRunning, log } = observation.node ?? {};
  const waits = isRunning === true && log?.endings?.[0]?.reason === "waiting";
  return pathsOf(observation, "peer")
    .filter(isBlocked)
    .some((path) => isCertificateFault(path) || (waits && path.to === memberName));
}

/** A backup store may belong to another cluster or history, so it is only offered to the operator, never chosen. */
function storeSteps({ backupStore }: Observation): Step[] {
  if (!backupStore?.newest) return [];
  const { url, flags, newest, pins } = backupStore;
  const pinned = pins.map(({ revision }) => `, and revision ${revision} from before an accident`).join("");
  const text = `compare with the backup in ${url}: it has revision ${newest.revision} of ${newest.time}${pinned}. If that loses less, follow the dry run of \`${sh`cairn restore ${[recordedWords(flags)]}`}\` instead.`;
  return [{ text }];
}

function actionsFor({ kind }: Concern, name: string, situation: Situation): Action[] {
  if (kind === "remove" || kind === "promote") return planChange(situation, kind, name);
  if (kind === "revision") return planBump(situation);
  const actions = plan(situation);
  return kind === "differs" && actions.length === 0 ? [choose(situation.copies)] : actions;
}

/** The replicas whose hash differs from that of the chosen member, or of the majority. */
function wrongMembers(observation: Observation): string[] {
  const { compared, odd, hasMajority } = compareHashes(observation);
  if (new Set(compared.map(({ status }) => status?.clusterId)).size > 1) return [];
  const kept = compared.find(({ name }) => name === observation.decided?.keep);
  if (kept !== undefined) return compared.filter(({ hash }) => hash!.hash !== kept.hash!.hash).map(nameOf);
  return hasMajority ? odd.map(nameOf) : [];
}

function kubernetesSteps({ kubernetes, node }: Observation, hasOtherHistory: boolean): Step[] {
  const { distribution = "systemd" } = node ?? {};
  if (kubernetes === undefined && distribution === "systemd") return [];
  const own: Readonly<Record<string, string>> = {
    kubeadm: "kubectl --kubeconfig=/etc/kubernetes/admin.conf",
    rke2: "/var/lib/rancher/rke2/bin/kubectl --kubeconfig=/etc/rancher/rke2/rke2.yaml",
    microk8s: "microk8s kubectl",
    k0s: "k0s kubectl",
  };
  const kubectl = kubernetes?.kubectl ?? own[distribution] ?? "kubectl";
  return [
    ...(hasOtherHistory ? [{ text: "restart the API servers, so that they drop their caches." }] : []),
    { text: "check that Kubernetes has its data.", command: sh`${[recordedWords(kubectl)]} get nodes` },
  ];
}

/** For a member with damaged values. `others` are the members that do not report such values themselves. */
export function lostValueStep(observation: Observation, name: string, others: readonly string[]): Step {
  const { endpoints } = observation.target;
  const restore = clientCommand(observation, sh`cairn restore-keys`, endpoints, sh`--lost-values`);
  const text =
    others.length > 0
      ? `${others.join(" or ")} may have a sound copy. Keep every data directory, and fix stopped members, broken links and alarms: ${name} then repairs itself.`
      : `run \`${restore}\` with your newest snapshot file or --store. It shows its plan, and then the compaction that ends the repair. If the keys are already restored, only that compaction is left.`;
  return { text };
}
