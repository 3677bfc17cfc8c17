// Findings about backups: the snapshot files on this machine, and the store of `cairn backup`.

import { countOf } from "../../../../../base/count-of.ts";
import { recordedWords, sh } from "../../../../../base/shell.ts";
import { etcdctl } from "../../../facts/cluster-facts.ts";
import { judged } from "../../../facts/judge.ts";
import { evidence, hoursText } from "../../../model/evidence.ts";
import type { Finding, Step } from "../../../model/finding.ts";
import type { NodeView, Observation } from "../../../model/observation.ts";
import { threshold } from "../../thresholds.ts";

/** A daily job may start late, or take longer than the day before. */
const HOURS_MAX = 26;
const NO_SNAPSHOTS = "where snapshots are kept: run the doctor on that machine, with --backup-dir";
const ELSEWHERE = {
  text: "if there is a backup elsewhere, run the doctor with the --store of `cairn backup run`, or with --backup-dir. Otherwise take the next steps.",
};

export const backupFindings: readonly Finding[] = [
  {
    id: "backup.broken",
    title: "A backup cannot be restored",
    symptom: "A restore fails: `snapshot missing hash but --skip-hash-check=false`.",
    cause: "The file was truncated while it was saved or copied, or it is a copy of the database file.",
    check: judged((observation) => {
      const snapshots = snapshotsIn(observation);
      if (snapshots === undefined) return NO_SNAPSHOTS;
      const broken = snapshots.filter(({ intact }) => intact === false);
      const [first] = broken;
      if (first === undefined) return undefined;
      const good = snapshots.find(({ intact }) => intact !== false);
      const isNewest = first === snapshots[0];
      return {
        severity: !isNewest ? "info" : good === undefined ? "critical" : "warning",
        summary: `${first.path} is damaged or incomplete${isNewest ? ", and it is the newest backup" : ""}`,
        evidence: broken
          .slice(0, 5)
          .map(({ path, bytes }) =>
            evidence(path, `${countOf(bytes, "byte")}, without a valid hash`, "a valid hash"),
          ),
        fix: [
          saveStep(observation),
          ...(good && !good.distrust ? [{ text: `until then the newest good one is ${good.path}.` }] : []),
        ],
        verify: sh`etcdutl snapshot status ${first.path} -w table`,
      };
    }),
  },
  {
    id: "backup.none",
    title: "No backup was found",
    symptom: "Nothing, until the cluster has lost its data.",
    cause: "No snapshots are saved, or they are kept elsewhere.",
    check: judged((observation) => {
      if (observation.backupStore !== undefined || observation.node?.snapshots?.length) return undefined;
      if (observation.node?.snapshots === undefined) return NO_SNAPSHOTS;
      const [unread] = observation.node.unsearched?.filter(({ reason }) => !reason.includes("ENOENT")) ?? [];
      if (unread !== undefined) return `the backups in ${unread.path} (${unread.reason})`;
      if (observation.gaps.some(({ what }) => what === "the backup store")) return "the backup store";
      const isNamed = isBackupPlace(observation);
      return {
        severity: isNamed ? "critical" : "info",
        summary: `no snapshot was found in ${observation.node.snapshotPlaces?.paths.join(", ") || "the usual places on this machine"}`,
        evidence: [evidence("snapshots", "0", "one a day")],
        fix: [
          ...(isNamed ? [] : [ELSEWHERE]),
          saveStep(observation),
          { text: "let a timer do this every day, and copy the files to another machine." },
        ],
        verify: sh`cairn doctor --all   # without backup.none`,
      };
    }),
  },
  threshold({
    id: "backup.old",
    title: "The newest backup is old",
    symptom: "Nothing.",
    cause: "The job that saves snapshots has failed, or was never repeated.",
    what: "age of the newest snapshot",
    measure: (observation) => {
      if (observation.backupStore !== undefined) return [];
      const limits = isBackupPlace(observation) ? {} : { limits: { info: HOURS_MAX } };
      const newest = snapshotsIn(observation)?.slice(0, 1);
      return (
        newest?.map(({ path, modified }) => ({
          value: ageHours(observation, modified),
          path,
          ...limits,
        })) ?? [NO_SNAPSHOTS]
      );
    },
    limits: { warning: HOURS_MAX, critical: 2 * HOURS_MAX },
    unit: hoursText,
    summary: ({ path }, shown) => `the newest snapshot is ${shown} old: ${path}`,
    fix: (_, observation) => [
      saveStep(observation),
      { text: "read in the log of the job that saves them why it failed." },
    ],
    verify: (_, observation) => sh`ls -lt ${folderOf(observation)} | head`,
  }),
  {
    id: "backup.same-disk",
    title: "Backups are on the same disk as the data",
    symptom: "Nothing.",
    cause: "Snapshots are saved beside the data, and not copied away.",
    isAdvisory: true,
    check: judged((observation) => {
      const snapshots = snapshotsIn(observation);
      if (snapshots === undefined) return NO_SNAPSHOTS;
      const [newest] = snapshots;
      if (newest === undefined || snapshots.some(({ sameDevice }) => !sameDevice)) return undefined;
      return {
        severity: isBackupPlace(observation) ? "warning" : "info",
        summary: `${snapshots.length === 1 ? "the only snapshot is" : `all ${snapshots.length} snapshots are`} on the disk of ${observation.node!.dataDirectory}`,
        evidence: [evidence("newest snapshot", newest.path, "on another machine")],
        fix: [{ text: `copy them to another machine or an object store: ${newest.path}` }],
        verify: sh`df ${newest.path} ${observation.node!.dataDirectory}   # two file systems`,
      };
    }),
  },
  {
    id: "backup.store",
    title: "The state of the continuous backup",
    symptom: "Nothing, or `cairn backup status` fails.",
    cause: "The backup has stopped, objects in its store are damaged, or it has seen the cluster lose data.",
    check: judged((observation) => {
      if (observation.backupStore === undefined) return "no store of cairn backup: name it with --store";
      const { url, flags, newest, alarms } = observation.backupStore;
      const age = newest === null ? 0 : ageHours(observation, newest.time);
      // The newest restore point of an idle cluster can be old and still have every write.
      const revisions = observation.members.flatMap(({ status }) => status?.revision ?? []);
      const isOld = age > HOURS_MAX && revisions.length > 0 && !revisions.includes(newest!.revision);
      const problems = [...alarms, ...(isOld ? [`that is ${hoursText(age)} ago`] : [])];
      const point = newest === null ? "nothing" : `revision ${newest.revision} of ${newest.time}`;
      return {
        severity: newest === null ? "critical" : problems.length > 0 ? "warning" : "info",
        summary: [`the backup in ${url} restores ${point}`, ...problems.slice(0, 1)].join("; "),
        evidence: [
          evidence("newest point", point),
          ...alarms.slice(0, 5).map((alarm) => evidence("alarm", alarm)),
        ],
        fix: [
          ...(problems.length > 0
            ? [{ text: "check that cairn backup run still runs, and read its output." }]
            : []),
          {
            text: "check every object in the store.",
            command: sh`cairn backup verify ${[recordedWords(flags)]}`,
          },
        ],
        verify: sh`cairn backup status ${[recordedWords(flags)]}`,
      };
    }),
  },
];

/** Newest first. Undefined if no directory was searched. */
function snapshotsIn({ node }: Observation): NodeView["snapshots"] {
  return node?.snapshots?.toSorted((a, b) => Date.parse(b.modified) - Date.parse(a.modified));
}

/**
 * A single file may be left over from a test or an upgrade. Several files, or a directory that the operator has named,
 * count as backups.
 */
function isBackupPlace({ node }: Observation): boolean {
  return node?.snapshotPlaces?.isNamed === true || (node?.snapshots ?? []).length > 1;
}

/** The folder of a snapshot that was only found may be another user's, and etcdctl would follow links there. */
function folderOf({ node }: Observation): string {
  return (node?.snapshotPlaces?.paths[0] ?? "/var/backups").replace(/\/$/, "");
}

function saveStep(observation: Observation): Step {
  // etcdctl saves from exactly one endpoint.
  const from = observation.members.find(({ reachable }) => reachable) ?? observation.members[0];
  return {
    text: "save a snapshot now.",
    command: etcdctl(
      observation,
      sh`snapshot save ${folderOf(observation)}/etcd-${observation.takenAt.slice(0, 10)}.db`,
      from,
    ),
  };
}

function ageHours({ takenAt }: Observation, time: string): number {
  return (Date.parse(takenAt) - Date.parse(time)) / 3_600_000;
}
