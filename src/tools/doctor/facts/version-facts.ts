// Compares versions of etcd. Bugs of etcd do not apply to Cairn, which reports the version of etcd that it is
// compatible with.
import { isCairn } from "../judge.ts";
import type { MemberView, Observation } from "../observation.ts";

export type Version = readonly [major: number, minor: number, patch: number];

export const NO_VERSIONS = "no member reported its version";

export function versionOf({ status }: MemberView): Version | undefined {
  const match = /^(\d+)\.(\d+)\.(\d+)/.exec(status?.version ?? "");
  return match === null ? undefined : [Number(match[1]), Number(match[2]), Number(match[3])];
}

export type Versioned = { readonly member: MemberView; readonly version: Version; readonly text: string };

/** Members with a known version. Includes members of Cairn, unless `etcdOnly` is true. */
export function versioned({ members }: Observation, etcdOnly = false): readonly Versioned[] {
  return members.flatMap((member) => {
    const version = versionOf(member);
    if (version === undefined || (etcdOnly && isCairn(member))) return [];
    return [{ member, version, text: member.status!.version }];
  });
}

/**
 * True if the version is older than the patch release listed for its minor version. Minor versions that are
 * not listed are never affected.
 */
export function isBelow([major, minor, patch]: Version, fixed: Readonly<Record<string, number>>): boolean {
  return patch < (fixed[`${major}.${minor}`] ?? 0);
}
