// Server and cluster versions: which cluster version the leader should set, and which changes are allowed. The rules
// are those of etcd's serverversion package, except that Cairn members can go down to 3.5, so that a cluster that came
// from etcd 3.5 can return to it.

export type Version = { readonly major: number; readonly minor: number; readonly patch: number };

/** The cluster version that is used until the versions of all members are known. */
export const MIN_CLUSTER_VERSION = "3.0.0";

/** The oldest etcd that can be in one cluster with Cairn. */
export const OLDEST_PEER: Version = { major: 3, minor: 5, patch: 0 };

/** Parses `X.Y.Z`. A pre-release or build suffix is allowed and ignored. Undefined for any other text. */
export function parseVersion(text: string): Version | undefined {
  const match = /^(\d+)\.(\d+)\.(\d+)(?:[-+][0-9A-Za-z.+-]*)?$/.exec(text);
  if (match === null) return undefined;
  return { major: Number(match[1]), minor: Number(match[2]), patch: Number(match[3]) };
}

/** Parses the target of a downgrade, `X.Y` or `X.Y.Z`. The patch number is ignored. */
export function parseTargetVersion(text: string): Version | undefined {
  const version = parseVersion(text) ?? parseVersion(`${text}.0`);
  return version === undefined ? undefined : minorOf(version);
}

export function formatVersion({ major, minor, patch }: Version): string {
  return `${major}.${minor}.${patch}`;
}

/** Shortens `3.7.0` to `3.7`, as etcd logs the cluster version. */
export function shortVersion(version: string): string {
  return version.split(".").slice(0, 2).join(".");
}

export function minorOf({ major, minor }: Version): Version {
  return { major, minor, patch: 0 };
}

export function isLess(a: Version, b: Version): boolean {
  if (a.major !== b.major) return a.major < b.major;
  return a.minor !== b.minor ? a.minor < b.minor : a.patch < b.patch;
}

export function isSame(a: Version, b: Version): boolean {
  return a.major === b.major && a.minor === b.minor && a.patch === b.patch;
}

/** A downgrade goes down exactly one minor version. */
export function isValidDowngrade(from: Version, to: Version): boolean {
  return isSame(to, { major: from.major, minor: from.minor - 1, patch: 0 });
}

/** Allows an upgrade to any minor version of the same major version, or a downgrade by one minor version. */
export function isValidChange(from: Version, to: Version): boolean {
  const [a, b] = [minorOf(from), minorOf(to)];
  return isValidDowngrade(a, b) || (a.major === b.major && isLess(a, b));
}

/**
 * Whether a server is older than the cluster version. Such a server could receive entries that it does not understand.
 */
export function isTooOld(server: string, cluster: string | undefined): boolean {
  const [own, decided] = [parseVersion(server), parseVersion(cluster ?? "")];
  return own !== undefined && decided !== undefined && isLess(minorOf(own), decided);
}

/** A member's server version, or undefined if the member did not respond. */
export type MemberVersion = {
  readonly id: bigint;
  readonly server: string | undefined;
  readonly isCairn?: boolean;
};

/** The lowest server version, or undefined while any member's version is unknown. */
export function lowestVersion(members: readonly MemberVersion[]): Version | undefined {
  let lowest: Version | undefined;
  for (const { server } of members) {
    const version = parseVersion(server ?? "");
    if (version === undefined) return undefined;
    if (lowest === undefined || isLess(version, lowest)) lowest = version;
  }
  return lowest;
}

export type VersionFacts = {
  /** The current cluster version, if it is set. */
  readonly cluster: string | undefined;
  readonly downgradeTarget: string | undefined;
  readonly members: readonly MemberVersion[];
};

export type VersionDecision =
  | { readonly kind: "keep" }
  | { readonly kind: "set"; readonly version: string }
  /** The requested downgrade is not possible from `version`. */
  | {
      readonly kind: "invalid";
      readonly from: "cluster-version" | "minimal-server-version";
      readonly version: string;
    };

const KEEP: VersionDecision = { kind: "keep" };

/** Decides which cluster version the leader should set. */
export function decideClusterVersion({ cluster, downgradeTarget, members }: VersionFacts): VersionDecision {
  const lowest = lowestVersion(members);
  const current = parseVersion(cluster ?? "");
  if (current === undefined) return set(lowest ?? parseVersion(MIN_CLUSTER_VERSION)!);
  if (lowest === undefined) return KEEP;
  const target = parseVersion(downgradeTarget ?? "");
  if (target === undefined)
    return isLess(current, lowest) && isValidChange(current, lowest) ? set(lowest) : KEEP;
  if (isSame(target, current)) return KEEP;
  if (!isValidDowngrade(current, target)) return invalid("cluster-version", current);
  // etcd converts its files by one minor version only. Cairn's are the same in all versions.
  const isAllCairn = members.every(({ isCairn }) => isCairn === true);
  return isValidDowngrade(lowest, target) || (isAllCairn && !isLess(target, OLDEST_PEER))
    ? set(target)
    : invalid("minimal-server-version", lowest);
}

/**
 * Members whose minor version differs from the downgrade's target, or undefined while any member's version is
 * unknown.
 */
export function membersNotAt(
  target: Version,
  members: readonly MemberVersion[],
): MemberVersion[] | undefined {
  const beside: MemberVersion[] = [];
  for (const member of members) {
    const version = parseVersion(member.server ?? "");
    if (version === undefined) return undefined;
    if (!isSame(minorOf(version), minorOf(target))) beside.push(member);
  }
  return beside;
}

function set(version: Version): VersionDecision {
  return { kind: "set", version: formatVersion(minorOf(version)) };
}

function invalid(from: "cluster-version" | "minimal-server-version", version: Version): VersionDecision {
  return { kind: "invalid", from, version: formatVersion(version) };
}
