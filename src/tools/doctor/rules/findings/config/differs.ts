// Compares the members with each other, and what runs on this machine with what is configured. Most incidents follow a
// change that was made in one place only.

import { recordedWords, sh } from "../../../../../base/shell.ts";
import { parseVersion } from "../../../../../core/cluster/versions.ts";
import { flagNames } from "../../../../host/settings/flags.ts";
import { KUBEADM_MANIFEST } from "../../../../host/settings/static-pods.ts";
import { restartComponentStep } from "../../../advice/control-plane-steps.ts";
import { etcdctl, nameOf } from "../../../facts/cluster-facts.ts";
import { releaseOf, uptimeSeconds, verdictOf } from "../../../facts/judge.ts";
import { exceeds, highestOf } from "../../../facts/observed.ts";
import { answers } from "../../../facts/path-facts.ts";
import { quotaOf, spaceOf } from "../../../facts/space-facts.ts";
import { bytesText, evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import {
  type MemberView,
  type NodeView,
  type Observation,
  SHARED_FLAGS,
} from "../../../model/observation.ts";

/** An upgrade takes less time than this. */
const UPGRADE_SECONDS = 86_400;
/** A member that is further behind may not have applied a change of the member list yet. */
const LAG_ENTRIES_MAX = 1000;
const FILE_BYTES_MIN = 100 * 1024 ** 2;
const RESTART = "Restart each member that you change, one at a time.";

type Property = {
  readonly name: string;
  /** The title, if the property is not a setting. */
  readonly title?: string;
  /** Members with the same text agree. Undefined if the member's value is unknown. */
  readonly of: (member: MemberView, all: readonly MemberView[]) => string | undefined;
  /** Rates a difference. Without this function, a difference has the severity info. */
  readonly judge?: (members: readonly MemberView[], observation: Observation) => Judged;
  readonly fix: string;
};
type Judged = Pick<Occurrence, "severity"> & Partial<Occurrence>;

const PROPERTIES: readonly Property[] = [
  {
    name: "quota",
    of: (member) => (quotaOf(member) ? bytesText(quotaOf(member)!) : undefined),
    judge: quotas,
    fix: "",
  },
  {
    name: "member list",
    title: "The members disagree about who belongs to the cluster",
    of: memberList,
    judge: () => ({ severity: "critical" }),
    fix: "save a snapshot. A change that was made this second looks the same; if it stays, go to 3.5.26 or newer on every member first, then to 3.6.11 or newer, then to 3.7.",
  },
  {
    name: "version",
    title: "An upgrade is not finished",
    of: (member, all) =>
      member.status &&
      (all.every((one) => !one.status || releaseOf(one)) ? releaseOf(member) : member.status.version),
    judge: (members, observation) => {
      const minors = new Set(members.map(({ status }) => parseVersion(status!.version)?.minor));
      const isOver = members.every((one) => exceeds(uptimeSeconds(observation, one), UPGRADE_SECONDS));
      return { severity: isOver && minors.size > 1 ? "warning" : "info" };
    },
    fix: "finish the upgrade, one member at a time and the leader last.",
  },
  {
    name: "certificate's issuer",
    title: "Several CAs are in use",
    of: ({ certificate }) => certificate?.issuer,
    fix: "unless you are changing the CA, issue all certificates from the same one.",
  },
  {
    name: "database size",
    title: "A member needs much more space than the others",
    of: ({ status }, all) => {
      const smallest = Math.min(...all.flatMap((one) => one.status?.dbSize ?? []));
      const isLarge = exceeds(status?.dbSize, Math.max(FILE_BYTES_MIN, 2 * smallest));
      return status && (isLarge ? bytesText(status.dbSize) : `about ${bytesText(smallest)}`);
    },
    fix: "defragment the members with the larger file, one at a time.",
  },
  {
    name: "applied index",
    title: "A member is behind the others",
    of: (member, all) =>
      member.status &&
      (lagOf(member, all) < LAG_ENTRIES_MAX ? "up to date" : `${lagOf(member, all)} entries behind`),
    fix: "run the doctor again. If that member does not catch up, run it on its machine.",
  },
  ...SHARED_FLAGS.map(
    (flag): Property => ({
      name: `flag --${flag}`,
      of: ({ flags }) => flags && (flags[flag] ?? "the default"),
      ...(/heartbeat|election|^max-/.test(flag) && { judge: () => ({ severity: "warning" }) }),
      fix: `give all members the same --${flag}. ${RESTART}`,
    }),
  ),
];

export const configDiffers: Finding = {
  id: "config.differs",
  title: "A setting differs",
  symptom:
    "One member behaves unlike the others, or the cluster is empty or full after a change or a restore.",
  cause:
    "A quota, a flag, a version or a CA was changed on some members only, or a member does not run as its settings say.",
  check: (observation) => {
    const { node } = observation;
    const members = observation.members.filter(({ reachable }) => reachable);
    return verdictOf([
      node && outsideVolume(observation, node),
      ...PROPERTIES.map((property) => compare(observation, members, property)),
      node && pendingFlags(node),
      members.some(({ status }) => status) ? undefined : "no member reported its status",
    ]);
  },
};

function compare(
  observation: Observation,
  all: readonly MemberView[],
  property: Property,
): Occurrence | undefined {
  const { name, title, of, judge, fix } = property;
  const members = all.filter((member) => of(member, all) !== undefined);
  const groups = [...new Set(members.map((member) => of(member, all)!))].map((value) => {
    const agreeing = members.filter((member) => of(member, all) === value);
    return { value, names: agreeing.map(nameOf).join(" and ") };
  });
  if (groups.length < 2) return undefined;
  return {
    severity: "info",
    title,
    summary: `the ${name} is ${groups.map(({ value, names }) => `${value} on ${names}`).join("; ")}`,
    evidence: groups.map(({ value, names }) => evidence(`${name} of ${names}`, value, "equal on all")),
    fix: [{ text: fix }],
    verify: sh`cairn doctor --all`,
    ...judge?.(members, observation),
  };
}

function lagOf({ status }: MemberView, all: readonly MemberView[]): number {
  const same = all.filter((one) => one.status?.clusterId === status?.clusterId);
  return status ? highestOf(...same.map((one) => one.status?.raftAppliedIndex)) - status.raftAppliedIndex : 0;
}

/** Names and client URLs may be published later. The set of members and their voting rights must be equal. */
function memberList(member: MemberView, all: readonly MemberView[]): string | undefined {
  // Other findings report a member of another cluster, and one that was removed.
  const isOneCluster = all.every(({ status }) => status?.clusterId === member.status?.clusterId);
  const isListed = all.every((one) => one.memberList?.some(({ id }) => id === member.id) ?? true);
  if (!isOneCluster || !isListed || lagOf(member, all) >= LAG_ENTRIES_MAX) return undefined;
  return member.memberList
    ?.map(({ id, isLearner }) => `${id}${isLearner ? " (learner)" : ""}`)
    .sort()
    .join(", ");
}

function quotas(members: readonly MemberView[], observation: Observation): Judged {
  const sorted = members.toSorted((a, b) => quotaOf(a)! - quotaOf(b)!);
  const [small, large] = [quotaOf(sorted[0]!)!, quotaOf(sorted.at(-1)!)!];
  const lower = sorted.filter((member) => quotaOf(member)! < large);
  const isAlarmed = members.some(({ alarms }) => alarms?.some(({ alarm }) => alarm === "NOSPACE"));
  const used = spaceOf(sorted[0]!)?.used;
  const isCause = isAlarmed && used !== undefined && used > 0.9 * small && used < 0.9 * large;
  const effect = isCause ? "has raised the NOSPACE alarm" : "will be full first";
  return {
    severity: isCause ? "critical" : "warning",
    role: { causes: isCause ? ["full"] : [] },
    summary: `${nameOf(sorted[0]!)} has a smaller quota than other members, ${bytesText(small)} against ${bytesText(large)}, and ${effect}`,
    fix: [
      ...lower.map((member) => quotaStep(observation, nameOf(member), large)),
      ...(isCause ? [{ text: "disarm the alarm.", command: etcdctl(observation, sh`alarm disarm`) }] : []),
    ],
  };
}

/** The nodes of kubeadm all have their manifest in the same place, and the kubelet restarts a pod that has changed. */
function quotaStep({ node }: Observation, on: string, bytes: number): Step {
  const flag = sh`--quota-backend-bytes=${bytes}`;
  const step = { text: `set ${flag} on ${on}, restart it, and wait until it responds.`, on };
  if (node?.distribution !== "kubeadm") return step;
  const edit = sh`/- --quota-backend-bytes=/d; s/^( *- )--data-dir=.*/&\\n\\1${[flag]}/`;
  return { ...step, command: sh`sed -i -E '${[edit]}' ${KUBEADM_MANIFEST}`, destructive: true };
}

/** A path outside the pod's volumes lies in the container's own file system, which is empty at each start. */
function outsideVolume(observation: Observation, node: NodeView): Occurrence | undefined {
  const { memberName: on, obstacles = [] } = node;
  const fault = obstacles.find(({ reason }) => reason === "volume");
  // member.cannot-start reports a member that does not run.
  if (fault === undefined || !answers(observation, on)) return undefined;
  const isData = fault.flag === "data-dir" || fault.flag === "wal-dir";
  const text = isData
    ? "let mountPath and hostPath of the data volume name that directory. The host's data is untouched, so restore and grant nothing; what was written to the container is given up."
    : "make the flag, volumeMounts and hostPath agree.";
  const restart = "restart the API server, whose cache still holds the empty store.";
  return {
    severity: "critical",
    subject: on,
    title: "A path is not mounted into the pod",
    role: { causes: ["missing objects"] },
    summary: `${on} runs ${isData ? "on an empty directory inside its container" : "without a file of the host"}, because ${fault.text}`,
    evidence: [evidence("on the machine", fault.text)],
    fix: [
      {
        text,
        on,
        ...(fault.command && { command: recordedWords(fault.command) }),
        ...(isData && { destructive: true }),
      },
      ...(isData && node.apiServerFlags
        ? [restartComponentStep(observation, restart, "kube-apiserver")]
        : []),
    ],
    verify: sh`cairn doctor`,
  };
}

function pendingFlags({ memberName, flags, nextFlags = flags, settings }: NodeView): Occurrence | undefined {
  // A member that has data ignores the flags that bootstrap a cluster.
  const effective = flagNames(nextFlags).filter((flag) => !flag.startsWith("initial-cluster"));
  const changed = effective.filter((flag) => nextFlags[flag] !== flags[flag]);
  if (changed.length === 0) return undefined;
  return {
    severity: "info",
    subject: memberName,
    title: "A change of the settings is not in effect yet",
    summary: `${memberName} runs with other flags than ${settings?.path ?? "its settings"} has now: --${changed.join(", --")}`,
    evidence: changed.map((flag) =>
      evidence(`running with --${flag}`, flags[flag] ?? "not set", nextFlags[flag]),
    ),
    fix: [{ text: "restart the member if the change is meant, and otherwise take it back.", on: memberName }],
    verify: sh`cairn doctor --all`,
  };
}
