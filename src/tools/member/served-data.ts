// Reads the data of a running member through its snapshot, for checks that need more than its status.

import { checkedSnapshot } from "../../client/snapshot.ts";
import { BoltFile } from "../../storage/bbolt/reader.ts";
import { etcdFileBytes } from "../../storage/etcdfile/file-size.ts";
import { progressLines } from "../backup/progress.ts";
import { ScratchFile } from "../backup/scratch-file.ts";
import { copyBuckets } from "../datafile/copy-buckets.ts";
import { withClient } from "../host/cluster/ask.ts";
import type { Peer } from "../host/cluster/peer.ts";
import type { Incoming } from "../host/procedure/etcd-quota.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { serverOf } from "./versions.ts";

type Asker = Pick<Procedure, "access" | "print">;

/** The member must have an endpoint. The file is valid while `use` runs. */
export function withSnapshotOf<T>(
  { access, print }: Asker,
  { endpoint, status }: Peer,
  use: (file: BoltFile) => T | Promise<T>,
): Promise<T> {
  const progress = progressLines(print);
  return ScratchFile.with(async (copy) => {
    let size = 0;
    await withClient(access, endpoint!, async ({ maintenance }) => {
      for await (const bytes of checkedSnapshot(maintenance.snapshot())) {
        copy.append(bytes);
        size += bytes.length;
        progress("reading a snapshot", size, status?.dbSize ?? size);
      }
    });
    return await use(new BoltFile(copy.content()));
  });
}

/** What a new member gets from these voters. If they all run etcd, its file will be like theirs, and is not checked. */
export function dataOf(asker: Asker, voters: readonly Peer[]): Incoming {
  return {
    bytes: Math.max(0, ...voters.map(({ status }) => status?.dbSize ?? 0)),
    async measure() {
      for (const peer of voters)
        if (peer.endpoint !== undefined && (await serverOf(asker.access, peer)) === "cairn")
          return await withSnapshotOf(asker, peer, (file) => etcdFileBytes(copyBuckets(file)));
      return undefined;
    },
    // Without the last command, a young cluster would send its whole log, with the deleted values.
    shrinking: 'delete keys, compact the history, and run "etcdctl defrag --cluster"',
  };
}
