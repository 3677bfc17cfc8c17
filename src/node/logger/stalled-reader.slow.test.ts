// Goal: a reader of the log that has stopped keeps a process neither from serving nor from exiting, whatever another
// process does to the flags of their shared descriptor. Method: a child logs more than its output holds, and nothing reads.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { moduleUrl } from "../process/module-url.ts";
import { linuxOnly } from "../testing/other-systems.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";

const LOGGER = moduleUrl("./logger.ts", import.meta.url).href;
const SIGNALS = moduleUrl("../process/signals.ts", import.meta.url).href;

const ENDINGS = [
  ["SIGTERM", 'process.kill(process.pid, "SIGTERM")', [null, "SIGTERM"]],
  ["a fatal error", 'logger.fatal("the end")', [1, null]],
] as const;

function scriptOf(output: string, ending: string): string {
  return `
    const { spawnSync } = await import("node:child_process");
    const { createLogger, DEFAULT_LOGGING } = await import(${JSON.stringify(LOGGER)});
    const { handleSignals, handleUncaught } = await import(${JSON.stringify(SIGNALS)});
    const logger = createLogger({ ...DEFAULT_LOGGING, outputs: [${JSON.stringify(output)}] }, "a.ts");
    handleUncaught(logger);
    handleSignals(logger, async () => {});
    setInterval(() => {}, 1000);
    // Node makes the standard descriptors of a child blocking.
    spawnSync("true", { stdio: "inherit" });
    for (let i = 0; i < 200; i++) {
      logger.info("line " + i, { filler: "x".repeat(10_000) });
      if (i === 199) process.emitWarning("a warning");
      await new Promise((resolve) => setImmediate(resolve));
    }
    ${ending};`;
}

describe("with a reader that has stopped", { ...linuxOnly("/proc"), concurrency: true }, () => {
  for (const kind of ["a socket", "a pipe", "a FIFO in --log-outputs"] as const)
    for (const [cause, ending, expected] of ENDINGS)
      test(`a process that logs to ${kind} runs on, and ends by ${cause}`, async (t) => {
        const fifo = join(temporaryDirectory(), "fifo");
        execFileSync("mkfifo", [fifo]);
        const pipe = openSync(fifo, "r+");
        // Unlike Node, this reader never takes a byte from its socket.
        const reader = spawn("sleep", ["infinity"], { stdio: ["pipe", "ignore", "ignore"] });
        const script = scriptOf(kind === "a FIFO in --log-outputs" ? fifo : "stderr", ending);
        const child = spawn(process.execPath, ["--input-type=module", "-e", script], {
          stdio: ["ignore", "ignore", kind === "a socket" ? reader.stdin : pipe],
        });
        t.after(() => {
          for (const each of [child, reader]) each.kill("SIGKILL");
          closeSync(pipe);
        });
        assert.deepEqual(await once(child, "exit"), expected);
      });
});
