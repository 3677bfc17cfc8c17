// The steps of `cairn heal`: write a note, remove the member, add it again as a learner (which does not count
// towards the quorum), and move its old directory away. Each step can be repeated after a crash.

import type { ClusterId } from "../../base/brand.ts";
import { type MemberId, memberId } from "../../base/brand.ts";
import { utf8FromBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { type HealTicket, readTicket, ticketPath, writeTicket } from "../../member/upkeep/heal-ticket.ts";
import type { Disk } from "../../ports/disk.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { MANIFEST_NAME } from "../../storage/log/files/manifest.ts";
import { LOCK_NAME, logDirectory } from "../../storage/log/files/paths.ts";

export type HealMember = {
  readonly id: MemberId;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
};

/** The cluster, reached through its healthy members. Methods reject with etcd's errors. */
export interface HealCluster {
  members(): Promise<{ readonly clusterId: ClusterId; readonly members: readonly HealMember[] }>;
  /** The members with a CORRUPT alarm. 0 stands for an alarm without a member. */
  corrupt(): Promise<readonly bigint[]>;
  /** True if the member answers at its client URLs and has a leader. */
  isHealthy(member: HealMember): Promise<boolean>;
  remove(id: MemberId): Promise<void>;
  addLearner(peerUrls: readonly string[]): Promise<MemberId>;
}

export type HealOptions = {
  readonly dataDirectory: string;
  readonly walDirectory: string;
  /** From --member-id; undefined takes the id from the data directory. */
  readonly memberId: MemberId | undefined;
};

/** The repair was refused or could not continue. */
export class HealError extends Error {
  override readonly name = "HealError";
}

export async function heal(
  options: HealOptions,
  cluster: HealCluster,
  disk: Disk,
  print: (line: string) => void,
): Promise<void> {
  const { dataDirectory } = options;
  const found = await readTicket(disk, dataDirectory);
  if (found?.step === "ready") {
    print(
      `Already done: member ${hexId(found.oldId)} is ${hexId(found.newId)} now. Start it with its usual flags to finish the repair.`,
    );
    print(`(To heal it again, first delete ${ticketPath(dataDirectory)}.)`);
    return;
  }
  const lock = await lockStopped(options, disk);
  try {
    const ticket = found ?? (await begin(options, cluster, disk, print));
    const newId = await replace(ticket, cluster, print);
    await moveAway(options, ticket.oldId, disk, print);
    const { members } = await cluster.members();
    const others = members.filter(({ id }) => id !== newId).flatMap(({ peerUrls }) => peerUrls);
    await writeTicket(disk, dataDirectory, { ...ticket, step: "ready", newId, others });
    print(
      `Member ${hexId(newId)} replaces ${hexId(ticket.oldId)}. Start it now with its usual flags: it catches up with the`,
    );
    print("cluster, becomes a voter again if it was one, and clears its CORRUPT alarm.");
  } finally {
    await lock?.unlock();
  }
}

/** Makes all checks, then writes the note. Changes nothing before that. */
async function begin(
  options: HealOptions,
  cluster: HealCluster,
  disk: Disk,
  print: (line: string) => void,
): Promise<HealTicket> {
  const oldId = options.memberId ?? (await identityOf(options, disk));
  const { clusterId, members } = await cluster.members();
  const own = members.find(({ id }) => id === oldId);
  if (own === undefined)
    throw new HealError(
      `the cluster has no member ${hexId(oldId)}; if it was removed, add it again with an empty directory`,
    );
  await refuseWithoutQuorum(own, members, cluster);
  const { peerUrls, isLearner } = own;
  const ticket: HealTicket = {
    step: "begun",
    clusterId,
    oldId,
    newId: oldId,
    peerUrls,
    wasLearner: isLearner,
    others: [],
  };
  await writeTicket(disk, options.dataDirectory, ticket);
  print(
    `Healing member ${hexId(oldId)} (${own.name}) of cluster ${hexId(clusterId)} from ${members.length - 1} other members.`,
  );
  return ticket;
}

/**
 * The other voters must form a quorum without this member, before and after its removal. Members with a
 * CORRUPT alarm do not count.
 */
async function refuseWithoutQuorum(
  own: HealMember,
  members: readonly HealMember[],
  cluster: HealCluster,
): Promise<void> {
  const corrupt = await cluster.corrupt();
  const voters = members.filter(({ isLearner }) => !isLearner);
  const good: HealMember[] = [];
  for (const other of voters) {
    if (other.id === own.id || corrupt.includes(other.id)) continue;
    if (await cluster.isHealthy(other)) good.push(other);
  }
  const needed = quorumOf(voters.length);
  if (good.length >= needed) return;
  const who = good.map(({ id, name }) => `${hexId(id)} (${name})`).join(", ") || "none";
  throw new HealError(
    `refused: without member ${hexId(own.id)} there would be no quorum. ${needed} other voters must be healthy and have no CORRUPT ` +
      `alarm; these are: ${who}. Restart the others first; if their data is lost, restore a snapshot, or start one good member with ` +
      "--force-new-cluster. Nothing was changed",
  );
}

/** Removes the old id and adds a new one. The member list shows which of this an earlier run has done. */
async function replace(
  ticket: HealTicket,
  cluster: HealCluster,
  print: (line: string) => void,
): Promise<MemberId> {
  const { oldId, peerUrls } = ticket;
  let { members } = await cluster.members();
  if (members.some(({ id }) => id === oldId)) {
    await cluster.remove(oldId);
    print(`Removed member ${hexId(oldId)}.`);
    ({ members } = await cluster.members());
  }
  const wanted = [...peerUrls].sort().join();
  const added = members.find((each) => [...each.peerUrls].sort().join() === wanted);
  if (added?.name) throw new HealError(`member ${hexId(added.id)} (${added.name}) already runs at ${wanted}`);
  if (added !== undefined) return added.id;
  const id = await cluster.addLearner(peerUrls);
  print(`Added member ${hexId(id)} at ${peerUrls.join(",")} as a learner.`);
  return id;
}

/** Renames the old data instead of deleting it, so that the fault can be investigated. */
async function moveAway(
  { dataDirectory, walDirectory }: HealOptions,
  oldId: MemberId,
  disk: Disk,
  print: (line: string) => void,
): Promise<void> {
  const places = [
    [dataDirectory, "member"],
    ...(walDirectory === "" ? [] : [[walDirectory, "cairn"]]),
  ] as const;
  for (const [parent, name] of places) {
    const from = `${parent}/${name}`;
    if (!(await disk.exists(from))) continue;
    const to = await freeName(disk, `${from}.healed-${hexId(oldId!)}`);
    await disk.rename(from, to);
    await disk.syncDirectory(parent!);
    print(`Moved the old data to ${to}.`);
  }
}

async function freeName(disk: Disk, name: string): Promise<string> {
  for (let n = 1; ; n++) {
    const tried = n === 1 ? name : `${name}.${n}`;
    if (!(await disk.exists(tried))) return tried;
  }
}

/** Locks the stopped member's log. Returns undefined if there is none. */
async function lockStopped(
  { dataDirectory, walDirectory }: HealOptions,
  disk: Disk,
): Promise<{ unlock(): Promise<void> } | undefined> {
  if (!(await disk.exists(dataDirectory))) throw new HealError(`${dataDirectory} does not exist`);
  const directory = logDirectory(dataDirectory, walDirectory);
  if (!(await disk.exists(directory))) return undefined;
  try {
    return await disk.lock(`${directory}/${LOCK_NAME}`);
  } catch (error) {
    if (!isDiskErrorCode(error, "EAGAIN")) throw error;
    throw new HealError(`${directory} is in use: stop this member first`);
  }
}

/**
 * Reads the member id from the manifest without checking its checksum. A wrong id is safe: it matches no
 * member, or one whose name is shown to the operator.
 */
async function identityOf({ dataDirectory, walDirectory }: HealOptions, disk: Disk): Promise<MemberId> {
  const path = `${logDirectory(dataDirectory, walDirectory)}/${MANIFEST_NAME}`;
  try {
    const file = await disk.open(path, "read");
    const bytes = new Uint8Array(file.sizeSync());
    await file.read(bytes, 0);
    await file.close();
    const match = /"memberId":"(?:0x)?([0-9a-f]{1,16})"/.exec(utf8FromBytes(bytes));
    if (match !== null) return memberId(BigInt(`0x${match[1]}`));
  } catch (error) {
    if (!(error instanceof Error)) throw error;
  }
  throw new HealError(`${path} contains no member id; give it with --member-id (see etcdctl member list)`);
}
