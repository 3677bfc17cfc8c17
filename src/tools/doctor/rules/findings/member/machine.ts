// Findings about what a member's machine does to it: the liveness probe, the memory limit and a failing disk.

import { timesText } from "../../../../../base/count-of.ts";
import { RESCUE_DIRECTORY, rescueFile } from "../../../../../base/rescue-file.ts";
import { sh } from "../../../../../base/shell.ts";
import { describeCondition } from "../../../../host/cluster/health.ts";
import { argv } from "../../../../host/command.ts";
import { describeProbe, type MisdirectedProbe } from "../../../../host/settings/probes.ts";
import {
  cairnCommand,
  examineStep,
  isBareNode,
  logStep,
  moveDataStep,
  repairDirectoryStep,
  rescueSteps,
  saveStep,
  showMetric,
  startStep,
  stopStep,
} from "../../../advice/member-commands.ts";
import { recoverySteps } from "../../../advice/planner/recovery-steps.ts";
import { cluster, etcdctl, impairmentsOf, nameOf } from "../../../facts/cluster-facts.ts";
import { durabilityOf } from "../../../facts/journal-facts.ts";
import {
  eachMember,
  grade,
  type Judgement,
  judged,
  loggedBy,
  logHit,
  memberHere,
  NO_LOG,
  NO_MEMBER,
  uptimeSeconds,
} from "../../../facts/judge.ts";
import { countedEver, gauge, increase } from "../../../facts/metrics-view.ts";
import { hasLostData, isKilledByProbe } from "../../../facts/node-facts.ts";
import { exceeds } from "../../../facts/observed.ts";
import { isOutOfMemory } from "../../../facts/space-facts.ts";
import { bytesText, evidence, overReadings, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Step } from "../../../model/finding.ts";
import type { MemberView, NodeView, Observation } from "../../../model/observation.ts";
import { SIGNATURES } from "../../../model/signatures.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
const DEGRADED = "cairn_member_degraded";
const DMESG: Step = {
  text: "read the kernel's messages about the device.",
  command: sh`dmesg -T | tail -50`,
  look: { at: "kernel errors in the last hour" },
};
/** With this many restarts or stalls, a finding is critical. */
const MANY = 3;
const SETTLED_SECONDS = 45;
const PROBED_SECONDS = 900;
const REBOOT = "If that fails, reboot with the kernel parameter fsck.mode=force.";
const HIGHER_LIMIT =
  "raise or remove the memory limit of the member: `resources.limits.memory` in its manifest, or `MemoryMax=` in its unit.";
const MORE_MEMORY =
  "stop other processes that use much memory, or add memory: the member has no limit of its own.";
const TORN_PAGES = {
  text: "if they only say `csum failed` after a power cut, Btrfs rejects pages that were not written, and the disk can stay. Otherwise move the data to a new disk before you go on.",
};

export const machineFindings: readonly Finding[] = [
  {
    id: "probe.kills",
    title: "A probe restarts a healthy member",
    symptom: "The restart count of the etcd pod grows, especially when the cluster has other trouble.",
    cause:
      "A probe asks an address at which the member does not listen, or uses /health, which fails during an alarm or while there is no leader.",
    check: onNode((observation, node) => {
      const { container, memberName: name } = node;
      if (container === undefined) return "no member's container: run the doctor on a control-plane node";
      const { restarts, livenessPath } = container;
      // If the kubelet has let the member run for this long, its probes reach it in some other way.
      const here = memberHere(observation);
      const isSpared = here !== undefined && exceeds(uptimeSeconds(observation, here), PROBED_SECONDS);
      const misdirected =
        container.misdirected?.filter(({ kind }) => !isSpared || kind === "readiness") ?? [];
      if (misdirected.length > 0) return misdirectedProbes(observation, node, misdirected);
      if (!livenessPath.startsWith("/health")) return undefined;
      return {
        severity: restarts >= MANY && !hasSettled(observation) ? "critical" : "info",
        subject: name,
        title: restarts >= MANY ? undefined : "A probe can restart a healthy member",
        summary: `the liveness probe of ${name} uses ${livenessPath}${restarts >= MANY ? `, and it was restarted ${restarts} times` : ""}`,
        evidence: [
          evidence("path of the liveness probe", livenessPath, "/livez"),
          evidence("restarts", `${restarts}`, "0", "since the pod was created"),
        ],
        fix: [
          {
            text: "use /livez for the liveness probe and /readyz for the readiness probe (etcd 3.5.11 and newer), in /etc/kubernetes/manifests/etcd.yaml.",
            on: name,
          },
          logStep(observation, name, "see why it was restarted."),
        ],
        verify: etcdctl(observation, sh`endpoint health --cluster`),
      };
    }),
  },
  {
    id: "mem.oom",
    title: "The member runs out of memory",
    symptom: "It restarts now and then: `OOMKilled`.",
    cause: "Large lists without pagination, very many watchers, or a database too large for the machine.",
    check: onNode((observation, { cgroup, memberName: name }) => {
      if (cgroup === undefined) return "no memory figures: run the doctor on a member's machine";
      const { memoryBytes, memoryMax, oomKills } = cgroup;
      const member = memberHere(observation);
      // mem.out names the limit that such a member needs.
      if (oomKills === 0 && member !== undefined && isOutOfMemory(member)) return undefined;
      const share = memoryMax === 0 ? 0 : memoryBytes / memoryMax;
      const isPast = oomKills > 0 && hasSettled(observation);
      const severity =
        oomKills > 0 && !isPast
          ? "critical"
          : (grade(share, { info: 0.75, warning: 0.9 }) ?? (isPast ? "info" : undefined));
      if (severity === undefined) return undefined;
      return {
        severity,
        isPast,
        subject: name,
        title: oomKills > 0 ? undefined : "The member is near its memory limit",
        summary:
          oomKills > 0
            ? `${name} was killed ${timesText(oomKills)} because it ran out of memory`
            : `${name} uses ${percentText(share)} of its memory limit`,
        evidence: [
          evidence("OOM kills", `${oomKills}`, "0", "since its cgroup was created"),
          evidence(
            "memory in use",
            bytesText(memoryBytes),
            memoryMax === 0 ? undefined : `below 75 % of ${bytesText(memoryMax)}`,
          ),
        ],
        fix: [
          { text: memoryMax === 0 ? MORE_MEMORY : HIGHER_LIMIT, on: name },
          ...(member?.reachable ? [] : [startStep(observation, name)]),
          logStep(
            observation,
            name,
            "then find the client that reads so much: look for slow requests with a large size.",
          ),
        ],
        verify: sh`grep oom_kill /proc/vmstat   # no longer grows`,
      };
    }),
  },
  {
    id: "disk.lock",
    title: "The member cannot open its data",
    symptom: "The member does not start. Its log says that a file is locked, or `permission denied`.",
    cause: "A second etcd process uses the same directory, or the directory belongs to another user.",
    check: onNode((observation, { log, memberName: on, dataDirectory: directory, settings }) => {
      if (log === undefined) return NO_LOG;
      const isLocked = logHit(observation, "database-locked")!.count > 0;
      const hit = logHit(observation, isLocked ? "database-locked" : "directory-denied")!;
      // A member that answers has opened its data directory after these log lines.
      if (hit.count === 0 || memberHere(observation)?.reachable) return undefined;
      const fix = isLocked
        ? [
            {
              text: "find the process that holds the lock with fuser (package psmisc).",
              command: sh`fuser -v ${directory}/member/snap/db ${directory}/member/wal/*`,
              look: { at: "processes that have these files open" as const, of: directory },
              on,
            },
            { text: "stop the process that holds the lock, with the tool that started it." },
          ]
        : [
            { text: "see who owns the files.", command: sh`ls -lan ${directory} ${directory}/member`, on },
            settings?.user
              ? repairDirectoryStep(observation, on, `give them to the user ${settings.user}.`)
              : { text: "start etcd as the user who owns them." },
          ];
      return {
        severity: "critical",
        subject: on,
        summary: isLocked ? `another process uses ${directory}` : `${on} may not read or write ${directory}`,
        evidence: [hit.evidence],
        fix: [...fix, startStep(observation, on, "start the member.")],
        verify: etcdctl(observation, sh`endpoint health`),
      };
    }),
  },
  {
    id: "disk.read-only",
    title: "The disk is broken or read-only",
    symptom: "The log says `read-only file system` or `input/output error`, and the member exits.",
    cause: "The kernel found an error on the device or its file system, and stopped writing to it.",
    check: onNode((observation, { filesystem, log, memberName: name, dataDirectory, directory }) => {
      const hits = ["disk-read-only", "disk-error"]
        .map((id) => logHit(observation, id))
        .flatMap((hit) => (hit?.count ? hit.evidence : []));
      if (SIGNATURES["disk-error"]!.texts!.test(directory?.problem ?? ""))
        hits.push(evidence("reading the data directory", directory!.problem!));
      if (!filesystem?.readOnly && hits.length === 0) return (filesystem ?? log) ? undefined : NO_LOG;
      const mayBeTorn = filesystem?.type === "btrfs" && !filesystem.readOnly && directory !== undefined;
      return {
        severity: "critical",
        subject: name,
        summary: filesystem?.readOnly
          ? `the volume of ${dataDirectory} is mounted read-only`
          : `the disk of ${name} has refused reads or writes`,
        evidence: [
          ...(filesystem?.readOnly
            ? [evidence(`mount of ${filesystem.mountPoint}`, "read-only", "writable")]
            : []),
          ...hits,
        ],
        against: filesystem?.readOnly === false ? ["the volume is still mounted writable"] : [],
        fix: [
          { ...DMESG, on: name },
          ...(mayBeTorn
            ? [TORN_PAGES, ...recoverySteps(observation, { kind: "unusable", member: name })]
            : volumeSteps(observation, observation.node!)),
        ],
        verify: sh`findmnt -T ${dataDirectory} -o TARGET,OPTIONS`,
      };
    }),
  },
  {
    id: "disk.fsync-stall",
    title: "The disk stalls for seconds",
    symptom: "Requests hang for seconds, and then complete. The log says `slow fdatasync`.",
    cause:
      "The disk or its host hangs now and then: a full write cache, a snapshot of the virtual machine, a failing device.",
    check: eachMember(fsyncStall),
  },
  {
    id: "member.degraded",
    title: "A member is degraded",
    symptom:
      "Clients of the other members notice nothing. One member logs `this member is degraded`, or refuses requests with `cannot keep up`.",
    cause:
      "The disk of one Cairn member is much slower than those of the others, or it gets much less CPU time. Or it reports another condition in which the others cannot rely on it.",
    check: judged((observation) => {
      // A member that is rebuilding its data does not respond to clients.
      const running = observation.members.filter(
        (member) => member.reachable || impairmentsOf(member).length > 0,
      );
      if (running.length === 0) return NO_MEMBER;
      return running.map((member) => impairment(observation, member) ?? degradation(observation, member));
    }),
  },
];

/** fsck may discard files, so the data is saved first unless a serving member has it too. */
function volumeSteps(observation: Observation, node: NodeView): Step[] {
  const { memberName: on, dataDirectory, filesystem, directory } = node;
  const { mountPoint = dataDirectory, device, readOnly } = filesystem ?? {};
  // The disk has been replaced since the log's errors.
  if (!readOnly && hasLostData(observation, on)) return recoverySteps(observation, { kind: "quorum" });
  const isSystem = mountPoint === "/" || RESCUE_DIRECTORY.startsWith(`${mountPoint}/`);
  const isElsewhere = observation.members.some((one) => nameOf(one) !== on && one.readMillis !== undefined);
  const wal = directory?.walDirectory ? [sh`--wal-dir=${directory.walDirectory}`] : [];
  const exported = sh`cairn export ${[sh`--data-dir=${dataDirectory}`, ...wal]}`;
  const canExport = !isSystem && (directory?.condition ?? "whole") === "whole";
  const save = canExport
    ? saveStep(observation, on, "save its data where the doctor finds it again.", exported)
    : { text: `copy ${dataDirectory} to another disk with \`cp -a\`, as far as it can be read.`, on };
  const check = sh`umount ${mountPoint} && { fsck -y ${device} || [ $? = 1 ]; }`;
  const repair: Step =
    device === undefined || isSystem
      ? { text: `mount the volume writable. ${REBOOT}`, command: sh`mount -o remount,rw ${mountPoint}`, on }
      : {
          text: `repair the file system with umount and fsck, and mount it again. ${REBOOT}`,
          command: sh`${[check]} && { mount -w ${mountPoint} 2>/dev/null || mount ${device} ${mountPoint}; }`,
          on,
        };
  const restore = cairnCommand(observation, on, argv`restore ${rescueFile(observation.takenAt)}`).command;
  const putBack = canExport ? `run \`${restore}\`` : `put the copy back at ${dataDirectory}`;
  const replace = `only if the disk still fails: keep ${on} stopped, mount a new disk at ${mountPoint}, ${isElsewhere ? "" : `${putBack}, `}and run the doctor again.`;
  const rescue = isElsewhere ? [] : rescueSteps(observation, memberHere(observation));
  // A supervisor must not start the member on the empty mount point. The system's volume stays mounted.
  const mustStop = !isSystem && (node.isRunning || !isBareNode(node));
  return [
    ...rescue,
    ...(mustStop ? [stopStep(observation, on)] : []),
    ...(isElsewhere || rescue.length > 0 ? [] : [save]),
    ...(readOnly || (device && !isSystem) ? [repair] : []),
    startStep(observation, on),
    { text: replace, on },
  ];
}

/** A counter of kills or restarts never decreases, so it is not a fault if the member has been serving since then. */
function hasSettled(observation: Observation): boolean {
  const member = memberHere(observation);
  // If its uptime is unknown, nothing shows that the last restart of a serving member is recent.
  return (
    member?.readMillis !== undefined && (uptimeSeconds(observation, member) ?? Infinity) > SETTLED_SECONDS
  );
}

function misdirectedProbes(
  observation: Observation,
  node: NodeView,
  probes: readonly MisdirectedProbe[],
): Occurrence {
  const { memberName: name, container, settings } = node;
  const isKilled = isKilledByProbe(node) && probes[0]!.kind !== "readiness";
  const restarts = `the kubelet has restarted ${name} ${timesText(container!.restarts)}: `;
  const text = `in ${settings?.path ?? "its manifest"}, correct the host, port and scheme of the probes, or add a plain HTTP address for them to --listen-metrics-urls. The kubelet then starts the pod again.`;
  return {
    severity: isKilled ? "critical" : "warning",
    isForecast: !isKilled,
    subject: name,
    title: isKilled ? undefined : "A probe cannot reach the member",
    summary: (isKilled ? restarts : "") + describeProbe(probes[0]!, name),
    evidence: probes.map(({ kind, url }) => evidence(`${kind} probe`, url)),
    fix: [{ text, on: name }],
    verify: etcdctl(observation, sh`endpoint health --cluster`),
  };
}

function onNode(judge: (observation: Observation, node: NodeView) => Judgement): Finding["check"] {
  return judged((seen) =>
    seen.node ? judge(seen, seen.node) : "no member's machine: run the doctor on one",
  );
}

function impairment(observation: Observation, member: MemberView): Judgement {
  const [name, conditions] = [nameOf(member), impairmentsOf(member)];
  // Without a leader, no member can catch up. Replicas on PostgreSQL need no quorum.
  if (
    conditions.length === 0 ||
    cluster(observation).leader === undefined ||
    durabilityOf(member) !== undefined
  )
    return undefined;
  return {
    severity: "warning",
    subject: name,
    summary: `${name} does not count for the quorum: ${conditions.map((one) => describeCondition(one, name)).join("; ")}`,
    evidence: conditions.map((one) => evidence("condition", one, "none")),
    fix: [
      { text: `restart no other member until ${name} has recovered: that could cost the quorum.` },
      examineStep(observation, name),
    ],
    verify: etcdctl(observation, sh`endpoint health`, member),
  };
}

function degradation(observation: Observation, member: MemberView): Judgement {
  if (member.metrics === undefined) return `no metrics of ${nameOf(member)}`;
  const resources = ["disk", "cpu"].filter((resource) => gauge(member.metrics, DEGRADED, { resource }) === 1);
  if (resources.length === 0) return undefined;
  const name = nameOf(member);
  const what = resources.map((resource) =>
    resource === "disk" ? "a much slower disk" : "much less CPU time",
  );
  const { counting, quorum } = cluster(observation);
  const isNeeded = counting.filter((one) => one !== member).length < quorum;
  return {
    severity: "warning",
    subject: name,
    summary: `${name} has ${what.join(" and ")} than the others, ${isNeeded ? "and the quorum needs it" : "so the cluster does not wait for it"}`,
    evidence: resources.map((resource) => evidence(`${DEGRADED}{resource="${resource}"}`, "1", "0")),
    fix: [
      { text: `restart no other member until ${name} has recovered: writes would then wait for it.` },
      examineStep(observation, name),
    ],
    verify: showMetric(observation, member, DEGRADED),
  };
}

function fsyncStall(observation: Observation, member: MemberView): Judgement {
  const name = nameOf(member);
  const stalled = countedEver(member.metrics, "cairn_disk_stalled_seconds");
  // The log of the local member covers more time than the two readings.
  // Cairn also logs a write that has waited for free space as slow.
  const logged = loggedBy(observation, member, "disk-full")
    ? undefined
    : loggedBy(observation, member, "fsync-slow");
  const all = increase(member.metrics, `${FSYNC}_count`);
  const short = increase(member.metrics, `${FSYNC}_bucket`, { le: "1.024" });
  const count = logged?.count ?? (all === undefined || short === undefined ? undefined : all - short);
  if (stalled === 0 && count === undefined) return `no two readings of ${FSYNC} of ${name}`;
  if (stalled === 0 && count! <= 0) return undefined;
  return {
    severity: stalled > 0 || count! >= MANY ? "critical" : "warning",
    subject: name,
    summary: `the disk of ${name} ${stalled > 0 ? `has not finished a write for ${secondsText(stalled)}` : `stalled for more than a second, ${timesText(count!)}`}`,
    evidence: [
      stalled > 0
        ? evidence("unfinished write", secondsText(stalled), "none")
        : (logged?.evidence ?? evidence("fsyncs of more than 1 s", `${count}`, "0", overReadings(member))),
    ],
    fix: [
      ...(member.status?.leader === "0" ? rescueSteps(observation, member) : []),
      { ...DMESG, on: name },
      {
        text: `restart no other member. Stop what blocks the disk of ${name}, such as a frozen file system or a snapshot of its virtual machine, or else replace that disk.`,
        on: name,
      },
      moveDataStep(observation, name),
    ],
    verify: showMetric(observation, member, FSYNC),
  };
}
