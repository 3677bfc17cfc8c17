// How much memory this process may use: that of its container, or of the machine.
import { totalmem } from "node:os";

/** In bytes. Node reports a container without a limit as 0 or as more than any machine has. */
export function memoryLimit(): number {
  const constrained = process.constrainedMemory();
  return constrained > 0 ? Math.min(constrained, totalmem()) : totalmem();
}
