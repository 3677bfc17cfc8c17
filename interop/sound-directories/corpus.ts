// A sample is a folder with a copy of a sound data directory in `data`, and the facts about it in `sample.json`. That
// file appears last, so that a corpus can be judged while it is being written.
import {
  closeSync,
  existsSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { mustRun } from "../../test/framework/process/command.ts";
import type { State } from "./state.ts";
import type { WriterName } from "./writers.ts";

const ZEROS_KEPT_BYTES = 300_000;

export const EVENTS = [
  "put",
  "repeated identical put",
  "repeated put if absent",
  "failed compare",
  "nested transaction",
  "ignore_value or ignore_lease",
  "range delete",
  "lock",
  "malformed write",
  "write with a failed range",
  "denied write",
  "auth enabled",
  "auth disabled",
  "permission change",
  "outdated token",
  "expired token",
  "revoked lease",
  "expired lease",
  "write under an alarm",
  "full quota",
  "stop under an alarm",
  "compaction",
  "defragmentation",
  "restore",
  "restore with --bump-revision",
  "restored and never started",
  "full WAL file",
  "purged WAL",
  "snapshot from a leader",
  "several members",
  "empty value",
  "value of zeros",
  "value ending in zeros",
  "value containing zeros",
  "value of several pages",
  "clean stop",
  "kill -9",
  "kill -9 during writes",
] as const;
export type Event = (typeof EVENTS)[number];

export type Sample = {
  readonly writer: WriterName;
  readonly seed: number;
  /** The position among the directories of its history, from 1. */
  readonly position: number;
  readonly memberName: string;
  readonly hasPeers: boolean;
  /** What the responses and files have confirmed: in the whole history so far, and since its previous directory. */
  readonly events: readonly Event[];
  readonly recentEvents: readonly Event[];
  /** What the writer served after a restart on these files. */
  readonly expected: State;
};

export function sampleName({ writer, seed, position }: Pick<Sample, "writer" | "seed" | "position">): string {
  return `${writer}-seed${seed}-${String(position).padStart(2, "0")}`;
}

/** Replaces `to`. The copy is sparse, because etcd preallocates 64 MB for each WAL file. */
export async function copySparse(from: string, to: string): Promise<void> {
  rmSync(to, { recursive: true, force: true });
  mkdirSync(dirname(to), { recursive: true });
  await mustRun(["cp", "-a", "--sparse=always", from, to]);
}

/** One directory of every second history keeps its whole WAL file, and is also given to the real commands. */
export function isFullSize({ seed, position }: Pick<Sample, "seed" | "position">): boolean {
  return position === 5 && seed % 2 === 1;
}

/**
 * Removes most of the zeros that etcd has preallocated behind its last record, as if it had a smaller segment size.
 * Reading them would take nine tenths of the time of a check.
 */
export function shortenWal(dataDirectory: string): void {
  const wal = join(dataDirectory, "member/wal");
  const last =
    existsSync(wal) &&
    readdirSync(wal)
      .sort()
      .findLast((name) => name.endsWith(".wal"));
  if (!last) return;
  const file = openSync(join(wal, last), "r+");
  const frame = Buffer.alloc(8);
  let end = 0;
  // A frame has the length of its record in the low bytes, and that of the padding in the highest.
  while (readSync(file, frame, 0, frame.length, end) === frame.length && frame.some(Boolean))
    end += frame.length + frame.readUInt32LE(0) + (frame[7]! & 7);
  ftruncateSync(file, Math.min(fstatSync(file).size, end + ZEROS_KEPT_BYTES));
  closeSync(file);
}

export function writeSample(folder: string, sample: Sample): void {
  writeFileSync(join(folder, "sample.part"), JSON.stringify(sample, undefined, 1));
  renameSync(join(folder, "sample.part"), join(folder, "sample.json"));
}

export function readSample(folder: string): Sample {
  return JSON.parse(readFileSync(join(folder, "sample.json"), "utf8")) as Sample;
}

export function sampleFolders(corpus: string): string[] {
  return readdirSync(corpus)
    .sort()
    .map((name) => join(corpus, name))
    .filter((folder) => existsSync(join(folder, "sample.json")));
}
