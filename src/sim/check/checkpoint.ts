// Checks the order of a checkpoint's steps whenever a file is created, renamed or deleted. A manifest can become durable
// as soon as it has its name, so all that it refers to must be durable by then, and must stay until the next one is.
import { equalBytes } from "../../base/bytes.ts";
import type { Digest } from "../../ports/digest.ts";
import { MANIFEST_NAME, type Manifest } from "../../storage/log/files/manifest.ts";
import { filePath } from "../../storage/log/files/paths.ts";
import type { Inode } from "../disk-inode.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import { durableManifest, StoredLog } from "./stored-log.ts";

export class CheckpointCheck {
  readonly #history: Pick<History, "violation">;
  readonly #digest: Digest;
  #watched = 0;
  /** The manifests and the finished files that were found durable. */
  readonly #checked = new WeakSet<Inode>();
  /** The machines with a damaged file, whose repair replaces and removes listed files. */
  readonly #damaged = new Set<Machine>();

  constructor(history: Pick<History, "violation">, digest: Digest) {
    this.#history = history;
    this.#digest = digest;
  }

  /** A fast disk completes a whole checkpoint in one event, so each machine is checked from within its disk. */
  look(machines: readonly Machine[]): void {
    for (const machine of machines.slice(this.#watched)) {
      machine.disk.names.onChange = () => this.#check(machine);
      this.#check(machine);
    }
    this.#watched = machines.length;
  }

  #check(machine: Machine): void {
    for (const { wasDamaged } of machine.disk.inodes.values()) if (wasDamaged) this.#damaged.add(machine);
    const problem = this.#damaged.has(machine) ? undefined : this.#problem(machine);
    if (problem !== undefined)
      this.#history.violation(`the manifest of ${machine.memberOptions.name} ${problem}`);
  }

  #problem(machine: Machine): string | undefined {
    const { current, durable } = machine.disk.names;
    const log = StoredLog.of(machine, this.#digest);
    const inode = current.get(`${log.directory}/${MANIFEST_NAME}`);
    if (inode === undefined) return undefined;
    for (const { path } of filesOf(log.manifest, log.directory))
      if (!current.has(path)) return `lists ${path}, which is deleted`;
    if (this.#checked.has(inode)) return undefined;
    this.#checked.add(inode);
    const manifest = durableManifest(inode, this.#digest);
    if (manifest === undefined) return "has its name before its content is durable";
    for (const { path, bytes } of filesOf(manifest, log.directory))
      if (!this.#isDurable(durable.get(path), bytes)) return `lists ${path} before it is durable`;
    const { appliedIndex, appliedTerm, startIndex } = manifest;
    if (appliedIndex > startIndex && !log.has(appliedIndex, appliedTerm))
      return `includes entry ${appliedIndex} before it is durable`;
    return undefined;
  }

  #isDurable(inode: Inode | undefined, bytes: number | undefined): boolean {
    if (inode === undefined) return false;
    if (bytes === 0 || this.#checked.has(inode)) return true;
    this.#checked.add(inode);
    const size = bytes ?? inode.size;
    return (
      inode.durable.length >= size &&
      equalBytes(inode.durable.subarray(0, size), inode.data.subarray(0, size))
    );
  }
}

/** `bytes` is 0 for a file that is still written, and undefined for the image, whose size is not listed. */
function filesOf(manifest: Manifest | undefined, directory: string): { path: string; bytes?: number }[] {
  if (manifest === undefined) return [];
  return [
    ...(manifest.image === 0 ? [] : [{ path: filePath(directory, manifest.image, "image") }]),
    ...manifest.segments.map(({ file, bytes }) => ({ path: filePath(directory, file, "segment"), bytes })),
    ...manifest.runs.map(({ file, bytes }) => ({ path: filePath(directory, file, "run"), bytes })),
  ];
}
