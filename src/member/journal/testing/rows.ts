// Rows of a journal for tests.
import type { MemberId } from "../../../base/brand.ts";
import { NONE } from "../../../core/raft/message.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { EntryType } from "../../../storage/log/contract.ts";
import { firstRow, type Hasher, nextRow, type Proposal, type Row, type RowContent } from "../row.ts";

export const hasher: Hasher = nodeDigest();
export const FIRST_ROW: Row = firstRow(1, 0, 0, hasher);

export function proposal(...bytes: number[]): Proposal {
  return { type: EntryType.Normal, data: Uint8Array.from(bytes) };
}

/** By default an empty row of replica 1, which confirms `previous`. */
export function rowAfter(previous: Row, content: Partial<RowContent> = {}): Row {
  const usual = { epoch: 1, writer: 1n as MemberId, mark: 100n, successor: NONE, entries: [] };
  return nextRow(previous, { ...usual, acknowledged: previous.seq, ...content }, hasher);
}
