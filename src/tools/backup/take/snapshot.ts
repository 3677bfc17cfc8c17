// Downloads a member's snapshot at a limited rate, and reads the values for its record.
import { FormatError } from "../../../base/format-error.ts";
import type { Pace, Steps } from "../../../base/pace.ts";
import { pause } from "../../../client/background.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { checkedSnapshot } from "../../../client/snapshot.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import type { Row } from "../../../storage/bbolt/rows.ts";
import { readTables } from "../../../storage/etcdfile/backend.ts";
import { decodeRevision, describeUnreadable } from "../../../storage/etcdfile/key-row.ts";
import { BackupError } from "../errors.ts";
import { type AuthCopy, encodeAuth } from "../format/auth-copy.ts";
import { encodeRows } from "../format/delta.ts";
import { sha256 } from "../format/packing.ts";
import type { FullSnapshot } from "../format/records.ts";
import { paced, type Work } from "../progress.ts";
import { keyRows } from "../rebuild.ts";
import { ScratchFile } from "../scratch-file.ts";

type LastRevision = Pick<FullSnapshot, "revision" | "lastRowsSha256">;

/** A `bytesPerSecond` of 0 means no limit. */
export async function downloadSnapshot(
  member: ServiceClient,
  file: ScratchFile,
  bytesPerSecond: number,
  work: Work,
): Promise<LastRevision> {
  const { signal } = work;
  const { dbSize } = await member.maintenance.status({ signal });
  const began = member.clock.now();
  let size = 0;
  // The snapshot of a Cairn member without a leader includes entries that the cluster may still replace.
  for await (const bytes of checkedSnapshot(member.maintenance.snapshot({ requireLeader: true, signal }))) {
    file.append(bytes);
    size += bytes.length;
    work.progress("taking a snapshot", size, dbSize);
    const early = bytesPerSecond > 0 ? began + (size * 1000) / bytesPerSecond - member.clock.now() : 0;
    if (early > 1) await pause(member.clock, early, signal);
  }
  try {
    return await paced(work, (pace) => lastRevision(new BoltFile(file.content()), pace));
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    throw new BackupError(
      `${describeUnreadable(`the database of ${member.endpoints[0]}`, error)}; run cairn doctor`,
    );
  }
}

/** Returns the users and roles of a new snapshot, and its revision. */
export function readAuth(
  member: ServiceClient,
  bytesPerSecond: number,
  work: Work,
): Promise<{ auth: AuthCopy; revision: number }> {
  return ScratchFile.with(async (file) => {
    const { revision } = await downloadSnapshot(member, file, bytesPerSecond, work);
    return { auth: encodeAuth(readTables(new BoltFile(file.content()))), revision };
  });
}

function* lastRevision(file: BoltFile, pace: Pace): Steps<LastRevision> {
  let revision = 1;
  let rows: Row[] = [];
  for (const row of keyRows(file)) {
    const { main } = decodeRevision(row.key);
    if (main !== revision) rows = [];
    revision = main;
    rows.push(row);
    if (--pace.left <= 0) yield;
  }
  // A compaction may have removed the last revision, if it contained only deletions.
  const { scheduledCompactRevision = 0, finishedCompactRevision = 0 } = readTables(file);
  return {
    revision: Math.max(revision, scheduledCompactRevision, finishedCompactRevision),
    lastRowsSha256: sha256(encodeRows(rows)),
  };
}
