// A snapshot file, or a database in etcd's format, as a copy.
import { errorText } from "../../../base/error-text.ts";
import { FormatError } from "../../../base/format-error.ts";
import { DiskError } from "../../../ports/disk.ts";
import { BoltFile, type ByteSource } from "../../../storage/bbolt/reader.ts";
import { readTables } from "../../../storage/etcdfile/backend.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import { KeyCursor } from "../../../storage/etcdfile/key-cursor.ts";
import { storeOf, valuesOf } from "../data-directory/etcd-contents.ts";
import { readOnlyDisk } from "../data-directory/read-only-disk.ts";
import type { CopySource, OpenCopy } from "./sources.ts";
import { statesOf } from "./store-states.ts";

export function snapshotCopy(path: string, name: string = path): CopySource {
  return async () => {
    try {
      const file = await readOnlyDisk().open(path, "read");
      return await databaseCopy(new FileSource(file), { name })().finally(() => file.close());
    } catch (error) {
      return unreadable(name, error);
    }
  };
}

/** `bytes` must stay readable until the source has been called. */
export function databaseCopy(
  bytes: ByteSource,
  about: { readonly name: string; readonly clusterId?: bigint | undefined },
): CopySource {
  return async (withoutKeys) => {
    try {
      const file = new BoltFile(bytes);
      const tables = readTables(file);
      const store = storeOf(new KeyCursor(file), tables);
      return {
        copy: {
          ...about,
          condition: "whole",
          revision: store.currentRevision,
          authRevision: tables.authRevision,
          hasAuth: tables.authEnabled === true,
          leases: tables.leases.map(({ id }) => id),
        },
        stateFrom: withoutKeys ? undefined : statesOf(store, valuesOf(bytes)),
      };
    } catch (error) {
      return unreadable(about.name, error);
    }
  };
}

function unreadable(name: string, error: unknown): OpenCopy {
  if (!(error instanceof FormatError || error instanceof DiskError)) throw error;
  return { copy: { name, condition: "unreadable", problem: errorText(error) } };
}
