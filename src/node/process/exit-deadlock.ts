// Keeps process.exit() from hanging (nodejs/node#54918). It joins V8's helper threads, and a helper that compiles while
// the heap is at its allocation limit waits for the main thread to collect garbage.
import { createRequire } from "node:module";
import type * as V8 from "node:v8";
import type * as Vm from "node:vm";

/**
 * V8's limit stays 8 MiB or more above the old generation. With the external memory that is counted here, Node and a
 * loaded program hold over 6 MiB. A short command holds up to 13 MiB with TLS, so it needs no collection.
 */
const BELOW_LIMIT_BYTES = 14 << 20;
const load = createRequire(import.meta.url);

/** From now on, process.exit() first collects garbage, which releases a waiting helper and raises the limit. */
export function preventExitDeadlock(): void {
  process.once("exit", collect);
  // A process that runs out of work has already waited for the helpers, so a collection would come too late.
  process.once("beforeExit", () => process.off("exit", collect));
}

function collect(): void {
  const v8 = load("node:v8") as typeof V8;
  const spaces = v8.getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith("new_"));
  const oldBytes = spaces.reduce((sum, { space_used_size }) => sum + space_used_size, 0);
  if (oldBytes + v8.getHeapStatistics().external_memory < BELOW_LIMIT_BYTES) return;
  v8.setFlagsFromString("--expose-gc");
  (load("node:vm") as typeof Vm).runInNewContext("gc()");
}
