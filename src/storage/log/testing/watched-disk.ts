// A slow simulated disk that checks the log's rules of write order before each operation, against the bytes and names
// that are durable at that moment. A crash reveals a broken rule only if it hits a short gap and loses the right sector.
import assert from "node:assert/strict";
import { equalBytes } from "../../../base/bytes.ts";
import { nodeDigest } from "../../../node/digest.ts";
import type { Clock } from "../../../ports/clock.ts";
import { type OperationKind, SimDisk } from "../../../sim/disk.ts";
import type { Inode } from "../../../sim/disk-inode.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import { END_BYTE, getU64, HEADER_BYTES } from "../files/format.ts";
import { decodeManifest, MANIFEST_NAME, type Manifest } from "../files/manifest.ts";
import { FLUSH_MARK_NAME, filePath, parseName } from "../files/paths.ts";
import { type FlushPosition, MARK_BYTES } from "../write/flush-mark.ts";

export const DIRECTORY = "/data/member/cairn";
const MANIFEST = `${DIRECTORY}/${MANIFEST_NAME}`;
const MARK = `${DIRECTORY}/${FLUSH_MARK_NAME}`;

function isDurable(inode: Inode | undefined, bytes = inode?.size ?? 0): boolean {
  return inode !== undefined && equalBytes(inode.durable.subarray(0, bytes), inode.data.subarray(0, bytes));
}

/** The files of a manifest, each with the number of bytes that it relies on; undefined means all. */
function filesOf({
  image,
  segments,
  runs,
  replayFile,
  replayOffset,
}: Manifest): Map<string, number | undefined> {
  const files = new Map<string, number | undefined>([[filePath(DIRECTORY, image, "image"), undefined]]);
  for (const { file, bytes } of runs) files.set(filePath(DIRECTORY, file, "run"), bytes);
  for (const { file, bytes } of segments)
    files.set(filePath(DIRECTORY, file, "segment"), Math.max(bytes, file === replayFile ? replayOffset : 0));
  return files;
}

export class WatchedDisk {
  readonly disk: SimDisk;
  /** The log would take a thrown error for a fault of the disk, so broken rules are collected. */
  readonly broken: unknown[] = [];
  readonly seen = { manifests: 0, deletions: 0 };
  readonly #clock: Clock;
  readonly #supersededMillis: number;
  readonly #digest = nodeDigest();
  /** When each file was last listed by the durable manifest. */
  readonly #neededAt = new Map<string, number>();
  #manifest:
    | { readonly inode: Inode; readonly files: Map<string, unknown>; readonly nextFile: number }
    | undefined;
  #syncedAt = 0;

  constructor(clock: Clock, random: SeededRandom, supersededMillis: number) {
    this.#clock = clock;
    this.#supersededMillis = supersededMillis;
    const delay = (): number => random.pick([0, 1, 1, 5, 40, 40, 2500]);
    this.disk = new SimDisk({ random, clock, delay });
    this.disk.fault = (kind, path) => {
      try {
        this.#before(kind, path);
      } catch (error) {
        this.broken.push(error);
      }
      return undefined;
    };
  }

  /** The lagging and the newest flush mark, as the death of the process would leave them. */
  get marks(): FlushPosition[] {
    const inode = this.disk.inodes.get(MARK);
    if (inode === undefined || inode.size < 2 * MARK_BYTES) return [];
    return [0, MARK_BYTES].map((at) => ({
      file: getU64(inode.data, at + 8),
      offset: getU64(inode.data, at + 16),
    }));
  }

  /** The worst that a power loss can leave now: no write without an fsync, except to the flush mark. */
  afterPowerLoss(random: SeededRandom): SimDisk {
    const copy = new SimDisk({ random });
    for (const [path, inode] of this.disk.names.durable)
      copy.place(path, path === MARK ? inode.data.subarray(0, inode.size) : inode.durable);
    return copy;
  }

  #before(kind: OperationKind, path: string): void {
    if (kind === "read") return;
    this.#noteNeeded();
    for (const mark of this.marks) this.#checkMark(mark);
    if (kind === "sync") this.#syncedAt = this.#clock.now();
    else if (kind === "rename") this.#checkRename(path);
    else if (kind === "remove") this.#checkRemoval(path);
  }

  #noteNeeded(): void {
    const inode = this.disk.names.durable.get(MANIFEST);
    if (inode !== undefined && inode !== this.#manifest?.inode) {
      const manifest = decodeManifest(MANIFEST, inode.durable, this.#digest);
      this.#manifest = { inode, files: filesOf(manifest), nextFile: manifest.nextFile };
    }
    for (const path of this.#manifest?.files.keys() ?? []) this.#neededAt.set(path, this.#clock.now());
  }

  #checkMark({ file, offset }: FlushPosition): void {
    const path = filePath(DIRECTORY, file, "segment");
    const inode = this.disk.inodes.get(path);
    if (offset <= HEADER_BYTES || inode === undefined) return;
    const isSound = this.disk.names.durable.has(path) && inode.durable[offset - 1] === END_BYTE;
    assert.ok(isSound, `the flush mark names offset ${offset} of ${path}, which is not durable`);
  }

  #checkRename(path: string): void {
    const inode = this.disk.inodes.get(path);
    assert.ok(isDurable(inode), `${path} is renamed before its contents are durable`);
    if (!path.startsWith(MANIFEST)) return;
    this.seen.manifests++;
    for (const [listed, bytes] of filesOf(decodeManifest(path, inode!.durable, this.#digest)))
      assert.ok(
        isDurable(this.disk.names.durable.get(listed), bytes),
        `a manifest lists ${listed}, which is not durable`,
      );
  }

  #checkRemoval(path: string): void {
    const name = parseName(path.slice(DIRECTORY.length + 1));
    if (name === undefined || !this.disk.inodes.has(path)) return;
    this.seen.deletions++;
    const isNewer = name.kind === "segment" && name.number >= (this.#manifest?.nextFile ?? 0);
    assert.ok(
      !isNewer && this.#manifest?.files.has(path) !== true,
      `${path} is deleted while a restart needs it`,
    );
    const due = (this.#neededAt.get(path) ?? Number.NEGATIVE_INFINITY) + this.#supersededMillis;
    assert.ok(
      this.#syncedAt >= due,
      `${path} is deleted before a disk that reports flushes early has caught up`,
    );
  }
}
