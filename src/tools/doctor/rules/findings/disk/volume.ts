// Findings about the volume of a member's data: its free space, its kind, its other users and its speed.

import { sh } from "../../../../../base/shell.ts";
import {
  doctorStep,
  examineStep,
  moveDataStep,
  restartStep,
  showMetric,
  startStep,
} from "../../../advice/member-commands.ts";
import { cluster, nameOf } from "../../../facts/cluster-facts.ts";
import { grade, isCairn, judged, logHit, memberHere, verdictOf } from "../../../facts/judge.ts";
import { countedEver, gauge, increase } from "../../../facts/metrics-view.ts";
import { nodeOf, nodesOf } from "../../../facts/node-facts.ts";
import { exceeds, highestOf } from "../../../facts/observed.ts";
import { slowLimits, slowTimes } from "../../../facts/slow-times.ts";
import { compactSteps, defragSteps, isFullDevice } from "../../../facts/space-facts.ts";
import { bytesText, evidence, percentText, secondsText } from "../../../model/evidence.ts";
import type { Finding, Occurrence, Premise, Severity, Step } from "../../../model/finding.ts";
import type { Look, MemberView, NodeView, Observation } from "../../../model/observation.ts";
import { memberThreshold, threshold } from "../../thresholds.ts";

const COMMIT = "etcd_disk_backend_commit_duration_seconds";
const COLD = "cairn_cold_read_wait_seconds";
const INODES_CRITICAL = 0.01;
/** A smaller share of a volume is not worth freeing, and may be only the blocks that are reserved for root. */
const NOTABLE_SHARE = 0.1;
const LOG_BYTES = 64 * 1024 ** 2;
const NO_VOLUME = "the volumes of the members: run the doctor on their machines";

const UNSUITABLE: readonly (readonly [type: RegExp, severity: Severity, why: string])[] = [
  [/^(tmpfs|ramfs)$/, "critical", "it is memory: everything is lost at the next reboot"],
  [/^(nfs|cifs|smb|glusterfs|9p)/, "critical", "locks and fsync of network file systems are not reliable"],
  [/^(overlay|aufs)/, "warning", "it is a container's own layer: the data is deleted with the container"],
  [/^fuse/, "warning", "fsync through FUSE is slow, and not always real"],
];

export const volumeFindings: readonly Finding[] = [
  memberThreshold({
    id: "disk.commit-slow",
    title: "Writing to the database is slow",
    symptom: "Requests are slow in bursts, even when the WAL's fsync is fast.",
    cause: "The database is large or fragmented, or the disk has too little bandwidth.",
    what: "time of a backend commit",
    measure: ({ metrics }) => {
      const slow = slowTimes(metrics, COMMIT);
      if (slow === undefined) return undefined;
      return {
        value: slow.seconds * 1000,
        measuredSeconds: slow.seconds,
        limits: slowLimits(slow, { info: 25, warning: 80, critical: 250 }),
        detail: `${secondsText(slow.seconds)} (${slow.what})`,
        span: slow.span,
      };
    },
    limits: { info: 25 },
    unit: (millis) => secondsText(millis / 1000),
    summary: ({ subject }, shown) => `${subject} takes ${shown} to commit a batch to its database`,
    fix: ({ member }, observation) => commitSteps(observation, member),
    verify: ({ member }, observation) => showMetric(observation, member, COMMIT),
  }),
  memberThreshold({
    id: "disk.cold-reads",
    title: "Requests wait for values that are not in memory",
    symptom:
      "Lists, gets and watch events are slow, often after a reboot, while most writes are not. The log says `waited for values that were not in the page cache`.",
    cause:
      "The page cache is empty after a reboot, which ends by itself, or it is too small for the values that clients read.",
    what: "time that requests and jobs wait for the disk, in each second",
    measure: (member) => {
      if (member.metrics !== undefined && !isCairn(member)) return null;
      const waited = increase(member.metrics, `${COLD}_sum`);
      // A member that has never waited may have no such series.
      return member.metrics && (waited === undefined ? null : { value: waited / member.metrics.seconds });
    },
    // A snapshot or a reclaim alone waits for at most one second per second, so it cannot cause a warning.
    limits: { info: 0.2, warning: 2 },
    unit: secondsText,
    summary: ({ subject }) => `requests to ${subject} wait for values that are not in the page cache`,
    fix: () => [
      { text: "if the machine has just started, wait: this ends when the values have been read once." },
      {
        text: "otherwise add memory or raise the member's memory limit, or protect its cache with `MemoryMin=`, or use a disk with more IOPS: see docs/sizing.md#memory-and-reads.",
      },
    ],
    verify: ({ member }, observation) =>
      sh`${[showMetric(observation, member, `${COLD}_sum`)]}   # no longer grows`,
  }),
  {
    id: "disk.full",
    title: "The disk is full",
    symptom: "A member exits with `no space left on device` and does not start again.",
    cause: "Logs, images, old snapshots or the database's own history fill the member's volume.",
    check: (observation) => {
      const remote = observation.members.filter(
        (one) =>
          nodeOf(observation, nameOf(one)) === undefined &&
          (isFullDevice(one) || refusesSnapshots(observation, one)),
      );
      const measured = nodesOf(observation).filter(({ filesystem }) => filesystem);
      // A member of Cairn reports a full disk itself. For etcd, only an observation of its machine shows it.
      const unseen = observation.members
        .filter(({ metrics }) => gauge(metrics, "cairn_device_full") === undefined)
        .map(nameOf)
        .filter((name) => !measured.some(({ memberName }) => memberName === name));
      return verdictOf([
        observation.node && fullHere(observation, observation.node),
        ...remote.map(fullElsewhere),
        unseen.length === 0 ? undefined : `free space on ${unseen.join(", ")}: run the doctor there`,
      ]);
    },
  },
  threshold({
    id: "disk.inodes",
    title: "The disk has no free inodes",
    symptom: "`no space left on device`, though `df -h` shows free space.",
    cause: "Very many small files use up the volume's inodes.",
    what: "free inodes",
    measure: ({ node }) => {
      if (node?.filesystem === undefined) return [NO_VOLUME];
      const { inodes, inodesFree, mountPoint } = node.filesystem;
      // btrfs and some network file systems have no fixed number of inodes.
      if (inodes === 0) return [];
      const detail = `${inodesFree} of ${inodes} on ${mountPoint}`;
      const title = inodesFree > 0 ? "The disk has few free inodes" : undefined;
      return [{ value: inodesFree / inodes, title, subject: node.memberName, detail, mountPoint, node }];
    },
    limits: { info: 0.1, warning: 0.05, critical: INODES_CRITICAL },
    unit: percentText,
    summary: ({ node, value }, shown) =>
      `the volume of ${node.dataDirectory} has ${value === 0 ? "run out of inodes" : `${shown} of its inodes left`}`,
    fix: ({ node, mountPoint }, observation) => [
      {
        text: "see which directories hold the most files, largest last.",
        command: sh`du -x --inodes --max-depth=3 ${mountPoint} | sort -n | tail -20`,
        look: { at: "directories with the most files", of: mountPoint },
        on: node.memberName,
      },
      {
        text: `delete the files on ${mountPoint} that nobody needs; touch nothing in ${node.dataDirectory}/member.`,
        on: node.memberName,
      },
      ...(memberHere(observation)?.reachable === false ? [startStep(observation, node.memberName)] : []),
    ],
    verify: ({ node }) => sh`df -i ${node.dataDirectory}`,
  }),
  {
    id: "disk.kind",
    title: "etcd's data is on the wrong kind of file system",
    symptom: "The data is gone after a reboot, or locks behave oddly.",
    cause: "The disk that belongs there was not mounted, or never set up.",
    check: judged((observation) => {
      const { node, target } = observation;
      if (node?.filesystem === undefined) return NO_VOLUME;
      const { memberName, dataDirectory } = node;
      const { type, mountPoint } = node.filesystem;
      const [, severity, why] = UNSUITABLE.find(([pattern]) => pattern.test(type)) ?? [];
      if (severity === undefined) return undefined;
      return {
        // A lab's data is disposable.
        severity: target.supervisor.kind === "lab" ? "info" : severity,
        subject: memberName,
        summary: `the data in ${dataDirectory} is on ${type}; ${why}`,
        evidence: [evidence(`file system of ${mountPoint}`, type, "ext4 or xfs")],
        fix: [
          {
            text: "see whether a mount is missing.",
            command: sh`findmnt --verify; findmnt -T ${dataDirectory}`,
            on: memberName,
          },
          moveDataStep(observation, memberName),
        ],
        verify: sh`findmnt -T ${dataDirectory}`,
      };
    }),
  },
  {
    id: "disk.wal-growth",
    title: "Old files of etcd fill the disk",
    symptom: "The volume fills slowly, though the database does not grow.",
    cause: "etcd does not purge old WAL files, or received snapshots were left behind.",
    check: judged((observation) => {
      if (observation.node?.files === undefined)
        return "the members' files: run the doctor on their machines";
      const { memberName: name, dataDirectory, flags } = observation.node;
      const { walFiles, walBytes, snapBytes } = observation.node.files;
      const member = memberHere(observation);
      // Cairn deletes its files as soon as they are no longer needed.
      if (member !== undefined && isCairn(member)) return undefined;
      // etcd keeps five by default, and deletes older ones every 30 s.
      const walFilesMax = 2 * Math.max(5, Number(flags["max-wals"] ?? 5));
      const database = member?.status?.dbSize ?? Infinity;
      // Files of a fixed size are normal beside a small database.
      const hasSnapshots = snapBytes > Math.max(1024 ** 3, 3 * database);
      if (walFiles <= walFilesMax && !hasSnapshots) return undefined;
      const clean: Step = {
        text: "list received snapshots that were left behind. Take a backup, then delete those older than a day; never `db` itself.",
        command: sh`find ${dataDirectory}/member/snap -name '*.snap.db' -mtime +1 -ls`,
        on: name,
      };
      return {
        severity: "warning",
        subject: name,
        summary: hasSnapshots
          ? `${name} keeps ${bytesText(snapBytes)} of snapshots for a database of ${bytesText(database)}`
          : `${name} keeps ${walFiles} WAL files (${bytesText(walBytes)})`,
        evidence: [
          evidence("WAL files", String(walFiles), `≤ ${walFilesMax}`),
          evidence("bytes in snap/", bytesText(snapBytes), "≤ 3 × the database"),
        ],
        fix: [
          restartStep(observation, name, "restart the member: it purges old WAL files then."),
          ...(hasSnapshots ? [clean] : []),
        ],
        verify: sh`ls ${dataDirectory}/member/wal | wc -l`,
      };
    }),
  },
];

function commitSteps(observation: Observation, member: MemberView): Step[] {
  const on = nameOf(member);
  if (isCairn(member))
    return [
      { text: `give ${on} more CPU time: Cairn applies batches in memory.`, on },
      examineStep(observation, on),
    ];
  const { status } = member;
  const isFragmented = status !== undefined && status.dbSizeInUse < 0.7 * status.dbSize;
  return [
    ...(isFragmented ? defragSteps(observation, (one) => one === member) : []),
    {
      text: "store less, or use a faster disk: `cairn doctor --count-keys --all` shows what fills the database (db.who).",
    },
  ];
}

/** The counter stays when the member has caught up. */
function refusesSnapshots(observation: Observation, member: MemberView): boolean {
  const refused = countedEver(member.metrics, "cairn_snapshots_without_space_total");
  return refused > 0 && !cluster(observation).counting.includes(member);
}

function fullElsewhere(member: MemberView): Occurrence {
  const name = nameOf(member);
  return {
    severity: "critical",
    subject: name,
    basis: "error",
    summary: `the disk of ${name} ${isFullDevice(member) ? "is full" : "has no space for the leader's snapshot"}`,
    evidence: [evidence("free space, as reported by the member", "none", "> 20 %")],
    fix: [doctorStep(name), { text: "or enlarge its volume: the member resumes by itself.", on: name }],
    verify: sh`df -h`,
  };
}

function fullHere(observation: Observation, node: NodeView): Occurrence | undefined {
  const { filesystem, memberName: name, dataDirectory, memberBytes } = node;
  const isRefused = exceeds(logHit(observation, "disk-full")?.count, 0);
  const member = memberHere(observation);
  const isDown = member?.reachable === false;
  // The log keeps the error after the space was freed, so it is a fault only while the member does not serve.
  const isStuck = isRefused && member !== undefined && !cluster(observation).counting.includes(member);
  // A snapshot that does not fit is deleted again, which leaves the volume with free space.
  const snapshot =
    isStuck && logHit(observation, "snapshot-no-space")?.count ? snapshotBytes(observation) : 0;
  const free = filesystem?.bytes ? filesystem.bytesFree / filesystem.bytes : undefined;
  const bySpace = free === undefined ? undefined : grade(free, { info: 0.2, warning: 0.1, critical: 0.05 });
  // Linux returns ENOSPC both for a lack of blocks and for a lack of inodes. disk.inodes reports the latter.
  if (
    bySpace !== "critical" &&
    filesystem?.inodes &&
    filesystem.inodesFree / filesystem.inodes < INODES_CRITICAL
  )
    return undefined;
  const severity = (member && isFullDevice(member)) || isStuck ? "critical" : bySpace;
  if (severity === undefined) return undefined;
  const proof = memberBytes ? [evidence(`files of ${name}`, bytesText(memberBytes))] : [];
  if (free !== undefined) {
    const left = `${percentText(free)} (${bytesText(filesystem!.bytesFree)})`;
    proof.unshift(evidence(`free on ${filesystem!.mountPoint}`, left, bySpace && "> 20 %"));
  }
  if (isRefused) proof.push(logHit(observation, "disk-full")!.evidence);
  return {
    severity,
    subject: name,
    title: severity === "critical" ? undefined : "The disk has little free space",
    basis: isStuck ? "error" : undefined,
    summary: snapshot
      ? `the volume of ${dataDirectory} on ${name} has no space for the leader's snapshot of ${bytesText(snapshot)}`
      : bySpace
        ? `the volume of ${dataDirectory} on ${name} has ${percentText(free!)} left`
        : `${name} had no space on its disk for its next file`,
    evidence: proof,
    fix: [
      ...roomSteps(observation, node, snapshot),
      ...(isDown && !node.isRunning ? [startStep(observation, name)] : []),
    ],
    verify: sh`df -h ${dataDirectory}`,
  };
}

function stillOpen(at: Look["at"], of: string): Premise {
  const text =
    "see whether deleted files are still open, but restart no member that holds files of its data directory.";
  return {
    of: "seen",
    look: { at, of },
    text,
    command: sh`find /proc/[0-9]*/fd -lname '* (deleted)' -ls 2>/dev/null | head -20`,
  };
}

function snapshotBytes(observation: Observation): number {
  return highestOf(cluster(observation).leader?.status?.dbSize);
}

/** `snapshot` is the size of one that does not fit, or 0. */
function roomSteps(observation: Observation, node: NodeView, snapshot: number): Step[] {
  const { memberName: on, dataDirectory, filesystem, memberBytes = 0 } = node;
  const { mountPoint: of = dataDirectory, bytes = Infinity, bytesFree = 0 } = filesystem ?? {};
  const member = memberHere(observation);
  const shrink = exceeds(member?.status?.dbSize, NOTABLE_SHARE * bytes)
    ? [...compactSteps(observation), ...defragSteps(observation, (one) => one === member, true)]
    : [];
  // The member keeps its old data until the snapshot is complete, and its log needs room beside both.
  const needed = 2 * snapshot + LOG_BYTES;
  const grow = `enlarge the volume of ${of} until ${bytesText(needed)} are free. ${on} then catches up by itself.`;
  if (snapshot > 0 && bytes - memberBytes < needed) return [{ text: grow, on }];
  const enlarge = `enlarge the volume of ${of}: the data of ${on} fills it.`;
  if (memberBytes > 0 && bytes - bytesFree - memberBytes < Math.min(memberBytes, NOTABLE_SHARE * bytes))
    return [...shrink, { text: shrink.length > 0 ? `if it stays full, ${enlarge}` : enlarge, on }];
  return [
    {
      text: "see what fills the volume, largest last.",
      command: sh`du -xah --max-depth=3 ${of} | sort -h | tail -20`,
      look: { at: "largest paths", of },
      on,
    },
    { text: `delete or move what is not etcd's; touch nothing in ${dataDirectory}/member.`, on },
    {
      text: "do not restart a process that has deleted member data open: that may be the only copy.",
      premises: [stillOpen("deleted member data that is still open", of)],
      on,
    },
    {
      text: 'restart each process that holds one of the "deleted files that are still open": only that frees the space.',
      premises: [stillOpen("deleted files that are still open", of)],
      on,
    },
    ...shrink.map((step) => ({ ...step, text: `if it stays full, ${step.text}` })),
  ];
}
