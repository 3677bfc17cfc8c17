// Makes glibc return each large buffer to the kernel when it is freed. By default it soon takes them from its heap, where
// they leave holes between the chunks of the index, and a member then occupies up to 100 MiB more than it uses. The price
// is a page fault for each page of a large buffer, so only a member with little memory asks for this.

/** See mallopt(3). Both thresholds grow by themselves until one is set, and have done so while the code was loaded. */
const [M_TRIM_THRESHOLD, M_MMAP_THRESHOLD] = [-1, -3];
const THRESHOLD_BYTES = 128 << 10;

/** Returns false with another C library, and on a Node that was built or started without FFI. */
export function mapLargeBuffers(): boolean {
  const { emitWarning } = process;
  // Node warns that FFI is experimental, and an operator can do nothing about that.
  process.emitWarning = (): void => {};
  try {
    const signature = { arguments: ["int32", "int32"], return: "int32" } as const;
    const { functions } = process.getBuiltinModule("node:ffi").dlopen(null, { mallopt: signature });
    return [M_TRIM_THRESHOLD, M_MMAP_THRESHOLD].every(
      (name) => functions.mallopt(name, THRESHOLD_BYTES) === 1,
    );
  } catch {
    return false;
  } finally {
    process.emitWarning = emitWarning;
  }
}
