// Tracks the processes that a run has started and kills those that are left when the run ends. Every spawned process
// must be registered here. Cases may run at the same time, so each case's processes are also tracked separately.
import { AsyncLocalStorage } from "node:async_hooks";
import type { ChildProcess } from "node:child_process";

const running = new Set<ChildProcess>();
const ofCase = new AsyncLocalStorage<Set<ChildProcess>>();

export function killOnExit(child: ChildProcess): void {
  const owners = [running, ofCase.getStore()];
  for (const owner of owners) owner?.add(child);
  child.once("exit", () => {
    for (const owner of owners) owner?.delete(child);
  });
}

/** Runs `body` and then kills the processes that it started and left running. */
export async function withOwnChildren<T>(body: () => Promise<T>): Promise<T> {
  const children = new Set<ChildProcess>();
  try {
    return await ofCase.run(children, body);
  } finally {
    killThese(children);
  }
}

/** Called when the run ends. */
export function killAll(): void {
  killThese(running);
}

function killThese(children: Iterable<ChildProcess>): void {
  for (const child of children) child.kill("SIGKILL");
}
