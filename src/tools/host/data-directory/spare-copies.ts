// Finds the copies that operators leave beside a data directory, such as /var/lib/etcd.bak. It must never return the
// directory of another member, or one that another user could have written.
import { readdirSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { operators, otherWriters } from "../../../node/host/file-trust.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { sharesUrl } from "../cluster/peer.ts";
import { inspectDirectory, ownerOf } from "./inspect.ts";

/** Each takes as long to read as the member's own directory. */
const COPIES_MAX = 3;

export type SpareCopy = {
  readonly path: string;
  /** When its log was last written; ISO 8601, UTC. */
  readonly modified: string;
  readonly revision: number;
  readonly isDirectory: true;
};

/** Returns the intact and unused copies of the member with these peer URLs, whose names begin like its directory's. */
export async function findSpareCopies(dataDirectory: string, peerUrls = ""): Promise<SpareCopy[]> {
  const [parent, own] = [dirname(dataDirectory), basename(dataDirectory)];
  const trusted = [...operators(), ownerOf({ dataDirectory, walDirectory: "" })?.uid ?? 0];
  const candidates = namesIn(parent)
    .filter((name) => name !== own && name.startsWith(own))
    .map((name) => join(parent, name))
    .filter((path) =>
      ["snap", "wal", "cairn"].every((part) => otherWriters(`${path}/member/${part}`, trusted).length === 0),
    )
    .sort((a, b) => lastWrite(`${b}/member`) - lastWrite(`${a}/member`));
  const copies: SpareCopy[] = [];
  for (const path of candidates.slice(0, COPIES_MAX)) {
    const facts = await inspectDirectory({ dataDirectory: path, walDirectory: "" });
    const { condition, use, members, memberId, revision, logDirectory = path } = facts;
    const isOwn = sharesUrl(members?.find(({ id }) => id === memberId)?.peerUrls ?? [], peerUrls.split(","));
    if (isOwn && condition === "whole" && use.state === "free" && revision !== undefined)
      copies.push({
        path,
        revision,
        modified: new Date(lastWrite(logDirectory)).toISOString(),
        isDirectory: true,
      });
  }
  return copies;
}

function namesIn(directory: string): string[] {
  return unlessRefused(() => readdirSync(directory)) ?? [];
}

function lastWrite(directory: string): number {
  const times = namesIn(directory).map(
    (name) => unlessRefused(() => statSync(join(directory, name)))?.mtimeMs,
  );
  return times.reduce<number>((latest, time = 0) => Math.max(latest, time), 0);
}
