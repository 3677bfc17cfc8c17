// Committed entries that this member cannot apply, and the skip file with which an operator makes it skip them (`cairn
// entry skip`). The skip file is a text file in the data directory. It identifies an entry by index, term and checksum,
// so that it never matches another entry.

import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { errorText } from "../../base/error-text.ts";
import { formatBigJson, jsonObject, jsonText, jsonUint64, parseBigJson } from "../../base/go/json.ts";
import type { InapplicableError } from "../../base/inapplicable.ts";
import { type Shell, sh } from "../../base/shell.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Fields } from "../../ports/logger.ts";
import type { Entry } from "../../storage/log/contract.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import { replaceFile } from "../../storage/log/files/replace-file.ts";
import { advice, CannotContinueError } from "../membership/advice.ts";
import type { MemberOptions } from "../options.ts";
import type { Replica } from "../replica.ts";
import { problemOf } from "./describe-committed.ts";

export const SKIP_FILE_NAME = "cairn-skip.json";
export const SKIP_FILE_FORMAT = 1;

export type SkippedEntry = { readonly index: number; readonly term: number; readonly checksum: string };

export function skippedEntry({ index, term, data }: Entry): SkippedEntry {
  return { index, term, checksum: crc32c(data).toString(16).padStart(8, "0") };
}

export function isSkipped(skipped: readonly SkippedEntry[], entry: Entry): boolean {
  const { index, term, checksum } = skippedEntry(entry);
  return skipped.some((one) => one.index === index && one.term === term && one.checksum === checksum);
}

/**
 * Returns true when an operator allowed the member to skip this entry. Otherwise exits the process with instructions.
 */
export function mayBeSkipped(
  replica: Pick<Replica, "logger" | "options" | "fatal">,
  skipped: readonly SkippedEntry[],
  entry: Entry,
  error: InapplicableError | CorruptionError,
): boolean {
  const { index, term } = entry;
  if (isSkipped(skipped, entry)) {
    replica.logger.warn("skipped an entry that cannot be applied, as requested by cairn entry skip", {
      index,
      term,
      reason: error.message,
    });
    return true;
  }
  const message = `cannot apply the entry at index ${index}, term ${term}`;
  const fields =
    error instanceof CorruptionError
      ? damagedAdvice(replica.options, entry, error)
      : inapplicableAdvice(replica.options, entry, error.message);
  replica.fatal(new CannotContinueError(message, { index, term, ...fields }, error));
  return false;
}

type Directories = Pick<MemberOptions, "dataDirectory" | "walDirectory">;

function directoryFlags({ dataDirectory, walDirectory }: Directories): Shell {
  return sh`--data-dir ${dataDirectory}${walDirectory === "" ? [] : [sh` --wal-dir ${walDirectory}`]}`;
}

/** `cairn entry skip` needs --force for an entry that some member could apply. */
function skipCommand(options: Directories, entry: Entry): Shell {
  const force = problemOf(entry) === undefined ? [sh` --force`] : [];
  return sh`cairn entry skip ${[directoryFlags(options)]} --index ${entry.index}${force}`;
}

function inapplicableAdvice(options: Directories, entry: Entry, reason: string): Fields {
  const why =
    `${reason}. The entry is committed: members that support it have applied it, and continuing without it ` +
    "would make this member diverge from them. Its data is intact, and no further entry was applied";
  return advice(why, [
    `inspect the entry: ${sh`cairn entry show ${[directoryFlags(options)]} --index ${entry.index}`}`,
    "if members of another version run in this cluster: start this member with that version",
    `if no member can apply it, or its effect is not wanted here: run ${skipCommand(options, entry)} on each member ` +
      "that stops at it; then start them",
  ]);
}

/**
 * Builds the advice for a transaction whose outcome this member cannot determine, because a compared value is
 * unreadable.
 */
function damagedAdvice(options: Directories, entry: Entry, error: CorruptionError): Fields {
  const { path, offset, reason } = error;
  const why =
    `it compares a value that is damaged on this member's disk: ${path} is corrupt at offset ${offset}: ${reason}. ` +
    "No other member has a sound copy. No further entry was applied here";
  return advice(why, [
    "restore the newest snapshot (cairn restore FILE)",
    `for a single member without a snapshot: ${skipCommand(options, entry)}; the transaction is then lost`,
  ]);
}

export async function readSkipped(
  disk: Disk,
  dataDirectory: string,
  memberFolder = "member",
): Promise<readonly SkippedEntry[]> {
  const path = `${dataDirectory}/${memberFolder}/${SKIP_FILE_NAME}`;
  if (!(await disk.exists(path))) return [];
  const file = await disk.open(path, "read");
  try {
    const bytes = new Uint8Array(file.sizeSync());
    await file.read(bytes, 0);
    return decode(utf8FromBytes(bytes));
  } catch (error) {
    throw new Error(`${path} is not a valid file of cairn entry skip (${errorText(error)}); remove it`);
  } finally {
    await file.close();
  }
}

/** The file is durable when the promise resolves. */
export async function writeSkipped(
  disk: Disk,
  dataDirectory: string,
  skipped: readonly SkippedEntry[],
): Promise<void> {
  const entries = skipped.map(({ index, term, checksum }) => ({
    index: BigInt(index),
    term: BigInt(term),
    checksum,
  }));
  const text = `${formatBigJson({ format: String(SKIP_FILE_FORMAT), entries })}\n`;
  await replaceFile(disk, `${dataDirectory}/member`, SKIP_FILE_NAME, utf8ToBytes(text));
}

function decode(text: string): SkippedEntry[] {
  const { entries } = jsonObject(parseBigJson(text), "the skip file");
  if (!Array.isArray(entries)) throw new Error("it has no entries");
  return entries.map((each) => {
    const { index, term, checksum } = jsonObject(each, "an entry");
    return {
      index: Number(jsonUint64(index, "index")),
      term: Number(jsonUint64(term, "term")),
      checksum: jsonText(checksum, "checksum"),
    };
  });
}
