// The record that a restore leaves in the member directory, where it moves with the data. It lets a repeated command
// recognize its own result, so that it finishes that restore instead of discarding the writes made since.
import { dirname, join } from "node:path";
import {
  type Check,
  isBoolean,
  isHex,
  isNumber,
  isText,
  isTime,
  listOf,
  optional,
  parseRecord,
  shape,
} from "../../base/record-shape.ts";
import { fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import { syncDirectory } from "../datafile/database.ts";
import type { Owner } from "../host/data-directory/facts.ts";

const RECEIPT_NAME = "restored.json";

export type Receipt = {
  /** The `id` of the restore's source. */
  readonly source: string;
  readonly time: number;
  /** The restored cluster's id, in hexadecimal, and its first revision. */
  readonly clusterId: string;
  readonly revision: number;
  /** The names of the old cluster's other members: those that have to join, and those of --gone. */
  readonly stopped: readonly string[];
  readonly gone: readonly string[];
  /** True if the operator accepted the loss of the old cluster's newer writes, which its other members probably have too. */
  readonly givesUpNewerWrites: boolean;
  /** True if the data came from a damaged directory. */
  readonly isSalvaged?: boolean;
  /** True if the backup has writes beyond the restored point. */
  readonly isBehindBackup: boolean;
  /** True if the command had --accept-loss, so that the flag in a repeated command is no new decision. */
  readonly hadAcceptLoss: boolean;
  /** The newest revision of the old cluster, as far as it was known. Nobody has accepted the loss of a later one. */
  readonly oldRevision?: number;
  /** False until the member has started and passed all checks. */
  readonly isFinished: boolean;
};

export const isReceipt: Check = shape({
  source: isText,
  time: isTime,
  clusterId: isHex,
  revision: isNumber,
  stopped: listOf(isText),
  gone: listOf(isText),
  givesUpNewerWrites: optional(isBoolean),
  isSalvaged: optional(isBoolean),
  isBehindBackup: optional(isBoolean),
  hadAcceptLoss: optional(isBoolean),
  oldRevision: optional(isNumber),
  isFinished: isBoolean,
});

/** Without a valid receipt, the comparison of the copies still protects the data. */
export function readReceipt(dataDirectory: string): Receipt | undefined {
  return parseRecord(guarded.readRecord(join(dataDirectory, "member", RECEIPT_NAME)), isReceipt);
}

export function writeReceipt(memberDirectory: string, receipt: Receipt, owner: Owner | undefined): void {
  replaceJson(join(memberDirectory, RECEIPT_NAME), receipt, owner);
}

/** Replaces a file atomically and durably. */
export function replaceJson(path: string, content: object, owner: Owner | undefined): void {
  const temporary = `${path}.tmp`;
  fileCall("write", path, () => {
    guarded.rmSync(temporary, { force: true });
    guarded.asOwner(owner, () =>
      guarded.writeNewFile(temporary, `${JSON.stringify(content, undefined, 2)}\n`, 0o644),
    );
    guarded.renameSync(temporary, path);
  });
  syncDirectory(dirname(path));
}
