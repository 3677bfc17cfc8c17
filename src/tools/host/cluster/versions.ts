// The versions of etcd with a known bug that can damage data or membership, or serve stale data. The doctor reports
// them, and the commands warn of them. Cairn reports the newest version of etcd, so no row applies to it.

import { parseVersion, type Version } from "../../../core/cluster/versions.ts";

export type KnownBug = {
  readonly minor: number;
  /** The first patch release without the bug. */
  readonly fixed: number;
  /** "critical" if a crash at any time is enough. */
  readonly severity: "critical" | "warning";
  /** Completes a sentence that begins with "etcd 3.5.0". */
  readonly effect: string;
};

const PROMOTES_LEARNER = "lists a learner as a voter once its peer URLs are updated";

/** The worst come first. The numbers in the comments are issues and pull requests of github.com/etcd-io/etcd. */
const BUGS: readonly KnownBug[] = [
  // 13766: the consistent index was stored before the entry was applied.
  { minor: 5, fixed: 3, severity: "critical", effect: "can damage its data when it is killed" },
  // 14685 and 14730: entries were applied twice.
  {
    minor: 5,
    fixed: 6,
    severity: "warning",
    effect: "can damage its data if it crashes during a defragmentation",
  },
  // 19557 and 20995: promoted learners and removed members remain in the list that the next minor version reads.
  { minor: 5, fixed: 26, severity: "warning", effect: "must not be upgraded to 3.6 directly" },
  { minor: 6, fixed: 11, severity: "warning", effect: "must not be upgraded to 3.7 directly" },
  // 21387 and 21421. 3.6.9 has the same fixes.
  {
    minor: 5,
    fixed: 28,
    severity: "warning",
    effect: "can serve stale reads after a pause or a leader change",
  },
  // 21737 and 21736.
  { minor: 5, fixed: 31, severity: "warning", effect: PROMOTES_LEARNER },
  { minor: 6, fixed: 12, severity: "warning", effect: PROMOTES_LEARNER },
  // The new database was renamed without an fsync of its directory. 3.5 and 3.6 have no release with the fix yet.
  {
    minor: 7,
    fixed: 5,
    severity: "warning",
    effect: "can damage its data if the power fails soon after a defragmentation",
  },
];

/** The release that a member of Cairn reports in these lines of its metrics. */
export function releaseIn(metrics: string): string {
  return /^cairn_build_info\{release="([\w.+-]{1,64})"/m.exec(metrics)?.[1] ?? "unknown";
}

/** The x of a version such as "3.x.16" or "v3.x.21-0". */
export function minorOf(version: string): number | undefined {
  return etcdVersion(version)?.minor;
}

/** Image tags begin with a "v". */
function etcdVersion(text: string): Version | undefined {
  const parsed = parseVersion(text.replace(/^v/, ""));
  return parsed?.major === 3 ? parsed : undefined;
}

/** The worst bug of a version such as "3.5.16" or "3.5.21-k3s1", and the first version that has none of them. */
export function knownBug(version: string): (KnownBug & { readonly wanted: string }) | undefined {
  const { major, minor, patch } = parseVersion(version) ?? {};
  const bugs = BUGS.filter((bug) => major === 3 && bug.minor === minor && patch! < bug.fixed);
  return (
    bugs[0] && { ...bugs[0], wanted: `3.${minor}.${Math.max(...bugs.map(({ fixed }) => fixed))} or later` }
  );
}

/** The same as a warning, without a final period. */
export function knownFault(version: string): string | undefined {
  const bug = knownBug(version);
  return bug && `etcd ${version} ${bug.effect}: upgrade it to ${bug.wanted}`;
}

/**
 * By minor version, the first patch release that checks the permissions and the quota of a nested txn as Cairn does.
 */
const FIRST_TO_AGREE: Readonly<Record<number, number>> = { 5: 33, 6: 14, 7: 1 };

/** If this version of etcd applies requests that Cairn rejects, returns the first patch release that does not. */
export function firstToAgree(version: string): string | undefined {
  const { minor = 0, patch = 0 } = etcdVersion(version) ?? {};
  return patch < (FIRST_TO_AGREE[minor] ?? 0) ? `3.${minor}.${FIRST_TO_AGREE[minor]}` : undefined;
}
