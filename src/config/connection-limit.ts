// Limits client connections per listener by the process's file descriptor limit: like etcd, the server
// reserves 150 descriptors for itself.
export type ConnectionLimit =
  | { readonly ok: true; readonly connectionsMax: number }
  /** etcd logs this error as fatal, with these fields. */
  | {
      readonly ok: false;
      readonly error: string;
      readonly fields: { readonly limit: number; readonly "recommended-limit": number };
    };

const RESERVED_FILES = 150;

export function connectionLimit(openFilesMax: number): ConnectionLimit {
  // 0 means that the system reports no limit.
  if (openFilesMax === 0) return { ok: true, connectionsMax: Number.POSITIVE_INFINITY };
  if (openFilesMax > RESERVED_FILES) return { ok: true, connectionsMax: openFilesMax - RESERVED_FILES };
  return {
    ok: false,
    error: "file descriptor limit of etcd process is too low; please set higher",
    fields: { limit: openFilesMax, "recommended-limit": RESERVED_FILES },
  };
}
