// Reads the files of a damaged directory of etcd. What is missing or unreadable in them reads as zeros, which every
// decoder here rejects. Any other error, such as a missing permission, is thrown: it says nothing about the data.
import { FormatError } from "../../../../base/format-error.ts";
import type { DiskFile } from "../../../../ports/disk.ts";
import { PAGE_SIZE } from "../../../../storage/bbolt/page.ts";
import type { ByteSource } from "../../../../storage/bbolt/reader.ts";
import { FileSource } from "../../../../storage/etcdfile/file-source.ts";
import { UnsupportedRevisionError } from "../../../../storage/etcdfile/key-row.ts";
import { isDiskErrorCode } from "../../../../storage/log/errors.ts";
import { DecodeError } from "../../../../wire/decode-error.ts";
import { readOnlyDisk } from "../read-only-disk.ts";

export type DamagedFile = {
  readonly path: string;
  readonly source: ByteSource;
  /** Call it once the content is verified. From then on, an I/O error in a page that was readable is thrown. */
  readonly settle?: () => void;
};

/** Opens the files whose names match, in the order of their names. The caller closes those in `opened`. */
export async function openAll(directory: string, names: RegExp, opened: DiskFile[]): Promise<DamagedFile[]> {
  const disk = readOnlyDisk();
  const files: DamagedFile[] = [];
  for (const name of (await disk.exists(directory)) ? await disk.list(directory) : []) {
    if (!names.test(name)) continue;
    const path = `${directory}/${name}`;
    const file = await disk.open(path, "read");
    opened.push(file);
    const unreadable = new Set<number>();
    let isSettled = false;
    const readSync = (into: Uint8Array, offset: number): number => {
      try {
        file.readSync(into, offset);
      } catch (error) {
        if (!isDiskErrorCode(error, "EIO")) throw error;
        const page = Math.floor(offset / PAGE_SIZE);
        const rest = (page + 1) * PAGE_SIZE - offset;
        if (into.length > rest) {
          readSync(into.subarray(0, rest), offset);
          for (let at = rest; at < into.length; at += PAGE_SIZE)
            readSync(into.subarray(at, at + PAGE_SIZE), offset + at);
        } else if (isSettled && !unreadable.has(page)) throw error;
        else {
          unreadable.add(page);
          into.fill(0);
        }
      }
      return into.length;
    };
    const source = new FileSource({ sizeSync: () => file.sizeSync(), readSync });
    const settle = (): void => {
      isSettled = true;
    };
    files.push({ path, source, settle });
  }
  return files;
}

/** Returns undefined if the bytes that `decode` reads are malformed. */
export function unlessMalformed<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof UnsupportedRevisionError) throw error;
    if (error instanceof FormatError || error instanceof DecodeError) return undefined;
    throw error;
  }
}
