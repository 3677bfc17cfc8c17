// The member's disk. src/node/disk uses real files. src/sim/disk is in memory: it can lose or tear unsynced
// bytes in a simulated crash, and inject ENOSPC, EIO, slow fsyncs and flipped bits.
//
// Paths are absolute or relative to the working directory, and use "/".

/**
 * A failed operation. `code` is the errno name: ENOSPC, EIO, ENOENT, EACCES, EEXIST, or EAGAIN for a lock
 * that is held. The message always contains the path.
 */
export class DiskError extends Error {
  override readonly name = "DiskError";
  readonly code: string;
  readonly path: string;
  constructor(code: string, path: string, message: string) {
    // Errors of system calls on open files do not contain the path.
    super(message.includes(path) ? message : `${message} '${path}'`);
    this.code = code;
    this.path = path;
  }
}

/** Whether its path still leads to an open file. If not, the file has another name ("moved") or none ("deleted"). */
export type NameState = "kept" | "moved" | "deleted";

/** A small write that follows an fsync. */
export type Mark = { readonly file: DiskFile; readonly bytes: Uint8Array; readonly position: number };

/** What one flush writes. */
export type Flush = {
  readonly chunks: readonly Uint8Array[];
  readonly position: number;
  /** Replaces the start of the file, after the chunks and before the fsync. */
  readonly head?: Uint8Array | undefined;
  readonly mark?: Mark | undefined;
};

/** The outcome of a write, an fsync, a mark's write and a check of the name, in that order. */
export type Flushed = {
  /** The time that the first write took. */
  readonly writeMillis: number;
  readonly isNamed: boolean;
  /** The step that has failed. After a failed write or fsync, the later steps were left out. */
  readonly failure?: { readonly step: "write" | "sync" | "mark"; readonly error: unknown } | undefined;
};

export interface DiskFile {
  readonly path: string;
  /**
   * Writes all chunks one after the other, starting at `position`. The chunks must not change until the write is done.
   */
  write(chunks: readonly Uint8Array[], position: number): Promise<void>;
  writeSync(chunks: readonly Uint8Array[], position: number): void;
  /**
   * fdatasync: written bytes and a larger size survive a power loss. After a failure the state of the file is
   * unknown: stop using it.
   */
  sync(): Promise<void>;
  fsyncBlocking(): void;
  /**
   * Does the writes, `sync`, the write of the mark and `name` as one job, which is cheaper. Returns undefined if it cannot do
   * that now, and has then done nothing.
   */
  flushAtOnce?(flush: Flush): Promise<Flushed> | undefined;
  /**
   * Reads up to `into.length` bytes from `position`. Returns the number read, which is smaller only at the
   * end of the file.
   */
  read(into: Uint8Array, position: number): Promise<number>;
  readSync(into: Uint8Array, position: number): number;
  size(): Promise<number>;
  sizeSync(): number;
  /** Costs one stat. A closed file, or a path that cannot be looked up, counts as "moved". */
  name(): Promise<NameState>;
  nameSync(): NameState;
  truncate(size: number): Promise<void>;
  /**
   * Reserves `size` bytes and fills them with zeros, so that later fsyncs write no metadata. Zeros take almost no space
   * on a file system that compresses, so a file that only holds space asks for "incompressible" content.
   */
  allocate(size: number, content?: "incompressible"): Promise<void>;
  close(): Promise<void>;
}

type OpenMode = "read" | "write" | "create";

export interface Disk {
  /** How many reads may run at once, and still leave threads for writes and fsyncs. 2 if absent. */
  readonly parallelReads?: number;
  /**
   * "read": the file must exist. "write": opens for reading and writing, and creates the file (mode 0600)
   * when absent. "create": the file must not exist.
   */
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  exists(path: string): Promise<boolean>;
  /** Sorted names. A missing directory gives a DiskError with code ENOENT. */
  list(directory: string): Promise<string[]>;
  /** Replaces `to` atomically. Durable only after syncDirectory of both parent directories. */
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Creates a directory and its missing parents, mode 0700. */
  makeDirectory(directory: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
  /**
   * Takes an exclusive lock on a file, held until unlock or process exit. Throws a DiskError with code EAGAIN when
   * another process holds it.
   */
  lock(path: string): Promise<{ unlock(): Promise<void> }>;
  /** Free bytes of the volume that holds `path`. */
  freeBytes(path: string): Promise<number>;
}

/** Opens a file for `use`, and closes it whether that succeeds or fails. */
export async function withFile<T>(
  disk: Disk,
  path: string,
  mode: OpenMode,
  use: (file: DiskFile) => Promise<T>,
): Promise<T> {
  const file = await disk.open(path, mode);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
