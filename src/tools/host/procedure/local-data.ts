// Reads the local member's data for a command. A running etcd rewrites its database in place, so the member is asked
// where its files cannot be trusted. A command must read the directory again once it has stopped the member.

import { clusterId, memberId } from "../../../base/brand.ts";
import { RpcError } from "../../../client/errors.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import { networkOf, orProblem, withClient } from "../cluster/ask.ts";
import { type Listed, listed, numericId } from "../cluster/peer.ts";
import { probe } from "../cluster/survey.ts";
import { memberCopy } from "../copies/cluster.ts";
import { directoryCopy } from "../copies/directory.ts";
import { type History, historyOf, historyOfStore } from "../copies/history.ts";
import { readStore } from "../copies/served-store.ts";
import type { CopySource } from "../copies/sources.ts";
import type { Contents, DirectoryFacts } from "../data-directory/facts.ts";
import { inspectDirectory, KEEPS_CHANGING } from "../data-directory/inspect.ts";
import type { Reading } from "../data-directory/replay.ts";
import { listedOf } from "./caller.ts";
import type { Reach } from "./procedure.ts";

/** If the directory is busy, its ids, members and revision are those that the running member reports. */
export async function inspectLocal(
  { local, access }: Reach,
  onKeys?: Reading["onKeys"],
): Promise<DirectoryFacts> {
  const facts = await inspectDirectory(local, onKeys);
  if (facts.condition !== "busy") return facts;
  const { status, members } = await probe(listedOf(local), access);
  // Another member may listen at this one's address.
  if (status === undefined || numericId(status.memberId) !== (facts.memberId ?? numericId(status.memberId)))
    return facts;
  return {
    ...facts,
    clusterId: clusterId(numericId(status.clusterId)),
    memberId: memberId(numericId(status.memberId)),
    members: members?.map((member) => ({ ...member, id: memberId(numericId(member.id)) })) ?? facts.members,
    revision: status.revision,
    keys: undefined,
    liveBytes: undefined,
  };
}

/** Like `inspectLocal`, with what shows whether another copy has the same history. That takes a pass over the values. */
export async function inspectLocalHistory(
  reach: Reach,
): Promise<{ facts: DirectoryFacts; history: History }> {
  let stored: History = {};
  const facts = await inspectLocal(reach, ({ store, values }) => {
    stored = values === undefined ? {} : historyOfStore(store, values);
  });
  if (isChanging(facts))
    return { facts, history: { ...(await servedHistory(reach, facts)), ...historyOf(facts) } };
  return { facts, history: { ...historyOf(facts), ...(facts.condition === "whole" && stored) } };
}

/** Empty if the directory's member does not respond. */
async function servedHistory({ local, access }: Reach, facts: DirectoryFacts): Promise<History> {
  const { endpoint, status } = await probe(listedOf(local), access);
  if (endpoint === undefined || status === undefined || numericId(status.memberId) !== facts.memberId)
    return {};
  const question = {
    prefix: undefined,
    isCompared: true,
    serializable: true,
    timeoutMillis: access.timeoutMillis,
  };
  const served = await orProblem(withClient(access, endpoint, (client) => readStore(client, question)));
  return served instanceof RpcError ? {} : served;
}

function isChanging({ condition, format, use }: DirectoryFacts): boolean {
  return condition === "busy" || (format === "etcd" && use.state === "in-use");
}

/** A directory's ids and members, in the form that a survey has. */
export type Stored = {
  readonly clusterId: string | undefined;
  readonly memberId: string | undefined;
  readonly members: readonly Listed[];
};

export function storedIn({ clusterId, memberId, members = [] }: Contents): Stored {
  const hex = (id: bigint | undefined): string | undefined => (id === undefined ? undefined : hexId(id));
  return { clusterId: hex(clusterId), memberId: hex(memberId), members: members.map(listed) };
}

/** True unless a problem was found. A busy directory has a member that runs on it. */
export function isUsable({ condition }: DirectoryFacts): boolean {
  return condition === "whole" || condition === "busy";
}

/** Calls `use` with the local data as a copy. `facts` are from an earlier read of the directory. */
export async function withLocalCopy<T>(
  { local, access }: Reach,
  facts: DirectoryFacts,
  use: (copy: CopySource) => Promise<T>,
): Promise<T> {
  let client: ServiceClient | undefined;
  const copy: CopySource = async () => {
    const stored = isChanging(facts) ? undefined : await directoryCopy(local)();
    if (stored !== undefined && stored.copy.problem !== KEEPS_CHANGING) return stored;
    const own = await probe(listedOf(local), access);
    if (own.endpoint !== undefined) {
      client ??= networkOf(access).connect({ ...access.options, endpoints: [own.endpoint] });
      const served = await memberCopy(client, own, access)();
      if (served.copy.problem === undefined) return served;
      // A member without a quorum does not show its users, but its files then stay unchanged while they are read.
      const files = stored ?? (await directoryCopy(local)());
      return served.copy.condition === "whole" && files.copy.condition !== "whole" ? served : files;
    }
    return stored ?? (await directoryCopy(local)());
  };
  try {
    return await use(copy);
  } finally {
    client?.close();
  }
}
