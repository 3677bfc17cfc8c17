// Asks the host for something that a member can do without. A sandbox may refuse any system call, /proc may be missing,
// and the process may have no descriptor left. docs/install.md lists what a member needs from its host.

/** The result of `ask`, or undefined if it throws. */
export function unlessRefused<T>(ask: () => T): T | undefined {
  try {
    return ask();
  } catch {
    return undefined;
  }
}
