// `npm test`: runs the compiled tests with Node's test runner. The last line is `N passed, N failed`.
import { mkdtempSync, rmSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "node:test";
import { readCommandLine } from "../../interop/lib/command-line.ts";
import { failureText, selectTests, sourceOf, withSourcePositions } from "./test-files.ts";

const USAGE = `npm test -- [WORD...]   runs the test files whose source path contains one of the words, or all

For example: npm test -- mvcc src/core/lease/lessor.test.ts
With the variable CI set, a test that skips itself fails.`;

/** These take longest. They start first, so that no CPU is idle while the last file runs. */
const SLOW = /\/tools\/(backup|dashboard\/server|lab)\/|\/sim\/|odd-lines|\.fuzz\./;

const isSlow = (file: string): number => Number(SLOW.test(sourceOf(file)));
const words = readCommandLine(USAGE, { allowPositionals: true }).positionals;
const files = selectTests(words).sort((a, b) => isSlow(b) - isSlow(a));

const isCi = Boolean(process.env["CI"]);
let passed = 0;
let failed = 0;
let skipped = 0;
const started = Date.now();

/** A test file that exceeds this limit is stopped and counts as failed. */
const FILE_LIMIT_MILLIS = 240_000;

/** In CI, a test that takes this long is listed, so that the run can name its slowest cases. */
const REPORTED_SECONDS = 5;

// All temporary files of the tests are created here and deleted at the end.
const scratch = mkdtempSync(join(tmpdir(), "cairn-test-"));
process.env[process.platform === "win32" ? "TEMP" : "TMPDIR"] = scratch;
// Otherwise Node would spend a tenth of a second parsing these certificates for each test file.
delete process.env["NODE_EXTRA_CA_CERTS"];

// One more than the number of CPUs, because some files mostly wait for processes and sockets.
const concurrency = availableParallelism() + 1;
const stream = run({ files, concurrency, timeout: FILE_LIMIT_MILLIS });
stream.on("test:pass", (event) => {
  if (event.details.type === "suite") return;
  const excuse = event.skip ?? event.todo;
  if (excuse !== undefined) {
    if (isCi) failed++;
    else skipped++;
    console.log(`${isCi ? "FAILED, because CI must run it" : "skipped"}: ${event.name} (${String(excuse)})`);
    return;
  }
  passed++;
  const seconds = event.details.duration_ms / 1000;
  if (isCi && seconds >= REPORTED_SECONDS) console.log(`slow    ${event.name} (${seconds.toFixed(1)} s)`);
});
stream.on("test:fail", (event) => {
  if (event.details.type === "suite") return;
  failed++;
  console.log(`${failureText(event)}\n  replay: npm test -- ${sourceOf(event.file ?? "")}`);
});
stream.on("test:stderr", (event) => process.stderr.write(withSourcePositions(event.message)));
stream.on("end", () => {
  rmSync(scratch, { recursive: true, force: true });
  console.log(`${files.length} files, ${((Date.now() - started) / 1000).toFixed(1)} s`);
  console.log(`${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`);
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0;
});
stream.resume();
