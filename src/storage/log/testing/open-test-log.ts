// Opens a log for a test. By default its time stands still and a fatal error fails the test.
import assert from "node:assert/strict";
import { nodeClock } from "../../../node/clock.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { silentLogger } from "../../../ports/logger.ts";
import { type Log, type LogOptions, openLog } from "../log.ts";

export function openTestLog(
  options: Pick<LogOptions, "directory" | "disk" | "expected" | "limits"> & Partial<LogOptions>,
): Promise<Log> {
  return openLog({
    clock: { ...nodeClock(), now: () => 0 },
    digest: nodeDigest(),
    logger: silentLogger,
    onFatal: (error) => assert.fail(error),
    onSpace: () => {},
    ...options,
  });
}

export function flush(log: Log): Promise<void> {
  return new Promise((resolve) => log.writer.flush(resolve));
}
