// Finds the members whose data differ from the others', and gives the steps that repair them, for etcd and
// for Cairn.

import { startStep, stopStep } from "./advice/member-commands.ts";
import { directoryOf, replaceSteps } from "./advice/replace-member.ts";
import { clientCommand, etcdctl, nameOf } from "./facts/cluster-facts.ts";
import { nodeOf } from "./facts/node-facts.ts";
import { isAllCairn } from "./facts/space-facts.ts";
import type { Step } from "./finding.ts";
import { isCairn } from "./judge.ts";
import type { MemberView, Observation } from "./observation.ts";

/**
 * etcd keeps five log files. If the first one has been deleted, a member cannot rebuild its data from its
 * log.
 */
const WAL_FILES_KEPT = 5;

export type Comparison = {
  /** Members with comparable hashes: same revision and same compaction. */
  readonly compared: readonly MemberView[];
  /** The members that differ from the majority; all of them if there is no majority. */
  readonly odd: readonly MemberView[];
  readonly hasMajority: boolean;
};

export function compareHashes({ members }: Observation): Comparison {
  const compared = largestGroup(members, ({ hash }) =>
    hash === undefined ? undefined : `${hash.revision} ${hash.compactRevision}`,
  );
  const agreeing = largestGroup(compared, ({ hash }) => String(hash!.hash));
  const hasMajority = agreeing.length * 2 > compared.length;
  const isEqual = agreeing.length === compared.length;
  const odd = isEqual ? [] : hasMajority ? compared.filter((one) => !agreeing.includes(one)) : compared;
  return { compared, odd, hasMajority };
}

function largestGroup(
  members: readonly MemberView[],
  keyOf: (member: MemberView) => string | undefined,
): readonly MemberView[] {
  const groups = new Map<string, MemberView[]>();
  for (const member of members) {
    const key = keyOf(member);
    if (key !== undefined) groups.set(key, [...(groups.get(key) ?? []), member]);
  }
  return [...groups.values()].reduce((best, one) => (one.length > best.length ? one : best), []);
}

/** Steps that replace a member's data with those of the others. */
export function healSteps(seen: Observation, member: MemberView): Step[] {
  const healthy = seen.members.filter((one) => one !== member && one.reachable);
  if (healthy.length === 0)
    return [{ text: "restore the newest snapshot: no other member has the data.", destructive: true }];
  const runsCairn = member.reachable ? isCairn(member) : isAllCairn(seen);
  const save = {
    text: `save a snapshot of ${nameOf(healthy[0]!)} first.`,
    command: etcdctl(seen, "snapshot save before-repair.db", healthy[0]),
  };
  return [save, ...(runsCairn ? healCairn(seen, member, healthy) : healEtcd(seen, member))];
}

function healCairn(seen: Observation, member: MemberView, healthy: readonly MemberView[]): Step[] {
  const name = nameOf(member);
  const directory = directoryOf(seen, name) ?? "/var/lib/etcd";
  const endpoints = healthy.map(({ endpoint }) => endpoint);
  return [
    stopStep(seen, name),
    {
      text: "give it the data of the others; its own are kept beside. This also ends the alarm.",
      command: clientCommand(seen, "cairn heal", endpoints, `--data-dir=${directory}`),
      on: name,
      destructive: true,
    },
    startStep(seen, name),
  ];
}

function healEtcd(seen: Observation, member: MemberView): Step[] {
  const name = nameOf(member);
  const disarm = { text: "end the alarm.", command: etcdctl(seen, "alarm disarm") };
  const walFiles = nodeOf(seen, name)?.files?.walFiles;
  if (walFiles !== undefined && walFiles >= WAL_FILES_KEPT) {
    const listed = seen.members
      .flatMap(({ memberList = [] }) => memberList)
      .find(({ id }) => id === member.id);
    return [...replaceSteps(seen, name, listed), disarm];
  }
  const snap = `${directoryOf(seen, name) ?? "/var/lib/etcd"}/member/snap`;
  return [
    stopStep(seen, name),
    {
      text: "move its database away; it is built again from the log.",
      command: `mv ${snap} ${snap}.corrupt`,
      on: name,
      destructive: true,
    },
    startStep(
      seen,
      name,
      `start ${name}. If it ends with \`failed to open WAL\`, its log no longer reaches back to the beginning: remove it with \`member remove\`, and add it again with an empty data directory.`,
    ),
    disarm,
  ];
}
