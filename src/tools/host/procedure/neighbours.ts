// Finds the other members of a cluster that were started by hand on the same machine, so that a printed command can
// select the one that it means. It only reads, and never chooses between copies of a directory.

import { readdir, realpath } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { withoutPort } from "../../../base/host-port.ts";
import { VoteFile } from "../../../member/damage/rebuild/vote-file.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { logDirectory } from "../../../storage/log/files/paths.ts";
import { argv, type Words } from "../command.ts";
import type { MemberDirectories } from "../data-directory/facts.ts";
import { readOnlyDisk } from "../data-directory/read-only-disk.ts";
import { bare, isAt } from "../settings/client-access.ts";
import { runningMembers } from "../settings/discovery.ts";

export type Neighbour = { readonly name: string; readonly dataDirectory: string };

/** Each entry costs a lookup, and a data directory may be in a crowded place such as /tmp. */
const SIBLINGS_MAX = 1000;

/** The ids and members in Cairn's vote file, which survive damage to the log. Undefined if it cannot be read. */
export function readVote({ dataDirectory, walDirectory }: MemberDirectories): ReturnType<VoteFile["read"]> {
  const directory = logDirectory(dataDirectory, walDirectory);
  return new VoteFile({ directory, disk: readOnlyDisk(), digest: nodeDigest() })
    .read()
    .catch(() => undefined);
}

/** A member that runs is found by its peer URL. A stopped one is found only in a directory beside `directories`. */
export async function neighboursOf(directories: MemberDirectories): Promise<Neighbour[]> {
  const { clusterId, memberId, members = [] } = (await readVote(directories)) ?? {};
  const host = hostOf(members.find(({ id }) => id === memberId)?.peerUrls);
  const near = members.filter(({ id, peerUrls }) => id !== memberId && hostOf(peerUrls) === host);
  if (near.length === 0) return [];
  const parent = dirname(await lasting(directories.dataDirectory));
  const siblings: { id: bigint; path: string }[] = [];
  for (const name of (await readdir(parent).catch(() => [])).slice(0, SIBLINGS_MAX)) {
    const path = join(parent, name);
    const vote = await readVote({ dataDirectory: path, walDirectory: "" });
    if (vote !== undefined && vote.clusterId === clusterId) siblings.push({ id: vote.memberId, path });
  }
  const running = await runningMembers(directories);
  const found: Neighbour[] = [];
  for (const { id, name, peerUrls } of near) {
    const used = running.filter(({ flags }) => isAt(flags, peerUrls)).map((one) => one.dataDirectory);
    const paths = used.length > 0 ? used : siblings.filter((one) => one.id === id).map(({ path }) => path);
    if (paths.length === 1) found.push({ name, dataDirectory: await lasting(paths[0]!) });
  }
  return found;
}

/** The flags that keep a command for `node` from acting on another member. */
export function selectingFlags(node: string, neighbours: readonly Neighbour[] = []): Words {
  // A node without a name is called by its id, by its URL or by a phrase.
  if (/[\s:]|^[0-9a-f]{12,16}$|^$/.test(node)) return [];
  const named = neighbours.filter(({ name }) => name === node);
  const directory = named.length === 1 ? argv`--data-dir=${named[0]!.dataDirectory}` : [];
  return argv`--name=${node} ${directory}`;
}

function hostOf([url = ""]: readonly string[] = []): string {
  return withoutPort(bare(url)).replace(/^127\..*/, "localhost");
}

/** A path through /proc disappears with its process. */
async function lasting(path: string): Promise<string> {
  const real = await realpath(path).catch(() => path);
  return resolve(isSamePath(real, path) ? real : path);
}
