// Draws one fault for the files of a data directory. It knows no format but the size of a page.
import type { SeededRandom } from "../../random.ts";

/** The content of each file, by path. */
export type Files = Map<string, Uint8Array>;

export const FAULTS = ["none", "a bit", "a zeroed page", "a stale page", "a cut", "a missing file"] as const;
export type FaultKind = (typeof FAULTS)[number];
export type Fault = { readonly kind: FaultKind; readonly path: string; readonly offset: number };

export const PAGE = 4096;

/** The length without the zeros at the end. */
export function usedBytes(bytes: Uint8Array): number {
  return bytes.findLastIndex((byte) => byte !== 0) + 1;
}

/** Replaces or deletes one entry of `files`. A stale page is taken from `earlier`, or has zeros. */
export function injectFault(kind: FaultKind, files: Files, earlier: Files, random: SeededRandom): Fault {
  if (kind === "none") return { kind, path: "", offset: 0 };
  const used = new Map([...files].map(([path, bytes]) => [path, usedBytes(bytes)]));
  const paths = [...files.keys()].filter((path) => kind === "a missing file" || used.get(path)! > 0).sort();
  // Most rules of a start are about the end of the log, so half of the faults are there.
  const newest = paths.filter((path) => path.endsWith(".segment") && used.get(path)! > 64).slice(-2);
  const path = random.pick(random.once(2) && newest.length > 0 ? newest : paths);
  const bytes = Uint8Array.from(files.get(path)!);
  const end = Math.max(1, used.get(path)!);
  const offset = random.once(2) ? random.below(end) : end - 1 - random.below(Math.min(end, 2 * PAGE));
  const page = offset - (offset % PAGE);
  files.set(path, bytes);
  if (kind === "a bit") bytes[offset]! ^= 1 << random.below(8);
  else if (kind === "a cut") files.set(path, bytes.slice(0, offset));
  else if (kind === "a missing file") files.delete(path);
  else bytes.fill(0, page, page + PAGE);
  const stale =
    kind === "a stale page"
      ? earlier.get(path)?.subarray(page, Math.min(page + PAGE, bytes.length))
      : undefined;
  if (stale !== undefined) bytes.set(stale, page);
  return { kind, path, offset };
}
