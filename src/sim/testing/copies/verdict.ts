// Judges one start of a single member on a copy or on its own files, from both sides: it must not refuse sound files, and
// must not hide a loss. It knows only what one client has written, one write after the other, and shares no rule with the start.
import { nodeDigest } from "../../../node/digest.ts";
import { recordsOf } from "../../../storage/log/files/records.ts";
import { type Fault, type Files, usedBytes } from "./faults.ts";

export const KEYS = 6;
const TAG = /write-(\d+)-/;

export const keyOf = (write: number): string => `key-${write % KEYS}`;
export const valueFor = (write: number, bytes: number): string => `write-${write}-`.padEnd(bytes, "v");
const writeIn = (text: string): number => Number(TAG.exec(text)?.[1] ?? -1);

export type Draw = {
  readonly fault: Fault;
  /** The files before the start. */
  readonly files: Files;
  /** The last write that was acknowledged before the copy began, and before it read the flush mark. */
  readonly before: number;
  readonly marked: number;
  /** The highest revision that a client has seen. */
  readonly revision: number;
  /** Whether the program has reported a file that was deleted before it could read it, and so has failed. */
  readonly hasFailed: boolean;
  /** Whether the folder had such a file already, from an older copy. */
  readonly hasStaleFile: boolean;
};

export type Start = {
  /** The files afterwards. */
  readonly files: Files;
  /** Undefined if it was refused. A value is null if its read has failed. */
  readonly served?: {
    readonly values: readonly (string | null | undefined)[];
    readonly revision: number;
    /** Whether the earlier revisions are compacted, and the status names the loss. */
    readonly isAnnounced: boolean;
  };
};

export type Verdict =
  | "whole"
  | "restored"
  | "refused"
  | "reported on reading"
  | "unprovable"
  | `sound copy refused: ${string}`
  | `loss hidden: ${string}`;

export function judge(draw: Draw, { files, served }: Start): Verdict {
  const isSound = draw.fault.kind === "none" && !draw.hasFailed;
  const found = (served?.values ?? []).map((value) => writeIn(value ?? ""));
  const last = Math.max(-1, ...found);
  const [had, has] = [soundWrites(draw.files), soundWrites(files)];
  // A start may delete the files that its checkpoint has superseded.
  const isRead = served?.values.includes(null) !== true;
  const erased = [...had].find((write) => write > (isRead ? last : draw.before) && !has.has(write));
  if (erased !== undefined) return `loss hidden: the record of write ${erased} is erased`;
  if (served === undefined) return isSound ? "sound copy refused: at the start" : "refused";
  if (!isRead) return isSound ? "sound copy refused: a value is unreadable" : "reported on reading";
  if (found.some((write, key) => write !== last - ((last - key + KEYS) % KEYS)))
    return `loss hidden: the writes ${found} were never one state`;
  const isRestore = served.isAnnounced && served.revision > draw.revision;
  const isMarkSound = !draw.fault.path.endsWith("/FLUSHED");
  const proven = Math.max(isMarkSound ? draw.marked : -1, ...[...had].map((write) => write - 1));
  if (last < proven && !isRestore)
    return `loss hidden: it ends at write ${last} of ${proven}, and is no restore`;
  if (last >= draw.before) return isRestore ? "restored" : "whole";
  // A sound copy that began earlier could have the same files (docs/guarantees.md).
  return draw.hasStaleFile && isRestore
    ? "unprovable"
    : `loss hidden: it ends at write ${last}, not ${draw.before}`;
}

/** The writes that have a record with a right checksum, in any file that was a segment. */
function soundWrites(files: Files): Set<number> {
  const [writes, digest] = [new Set<number>(), nodeDigest()];
  for (const [path, bytes] of files) {
    const number = /(\d+)\.segment/.exec(path)?.[1];
    if (number === undefined) continue;
    const used = Buffer.from(bytes.buffer, bytes.byteOffset, usedBytes(bytes));
    for (const { from, to, isSound } of recordsOf(used, Number(number), digest))
      if (isSound) writes.add(writeIn(used.toString("latin1", from, Math.min(to, from + 200))));
  }
  writes.delete(-1);
  return writes;
}

/** Counts the verdicts, and keeps the first wrong ones. */
export class Tally {
  readonly wrong: string[] = [];
  readonly #counts = new Map<string, number>([
    ["sound copy refused", 0],
    ["loss hidden", 0],
  ]);

  add(verdict: Verdict, draw: string): void {
    const [kind = "", reason] = verdict.split(": ");
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
    if (reason !== undefined && this.wrong.length < 10) this.wrong.push(`${draw}: ${verdict}`);
  }

  toString(): string {
    return [...this.#counts].map(([kind, count]) => `${kind}: ${count}`).join(", ");
  }
}
