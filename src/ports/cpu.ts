// What the operating system knows about the CPU time of this process.

export interface Cpu {
  /**
   * Totals since the start, in milliseconds: the CPU time of all threads, and the time for which the main thread was
   * ready to run but got no CPU. The second is 0 where the system does not count it.
   */
  times(): { readonly ranMillis: number; readonly waitedMillis: number };
  /** How many cores the process may use, which is a fraction under a CPU limit. */
  cores(): number;
}
