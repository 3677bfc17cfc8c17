// Goal: output that a timeout has cut off is never taken for a program's whole output.
import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { test } from "node:test";
import { linuxOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { outliveTerminal } from "./hang-up.ts";
import { tryProgram } from "./programs.ts";

test("a program that exits with 0 has failed unless its output was read", linuxOnly("sh"), async () => {
  assert.deepEqual(await tryProgram(["echo", "a"]), { ok: true, output: "a\n" });
  // The child holds the output open until the reader closes it.
  const outcome = await tryProgram(["sh", "-c", "while echo a; do sleep 0.1; done &"], 0.5);
  assert.equal(outcome.ok, false);
});

test(
  "a program ignores SIGHUP, and is run again only if a hang-up ends it all the same",
  linuxOnly("sh"),
  async () => {
    outliveTerminal();
    assert.deepEqual(await tryProgram(["sh", "-c", "kill -HUP $$; echo a"]), { ok: true, output: "a\n" });
    const hangUp = 'process.kill(process.ppid, "SIGHUP");';
    // Node resets the signal.
    const [bySignal, byCode] = ['process.kill(process.pid, "SIGHUP");', "process.exit(129);"];
    for (const [ending, times, expected] of [
      [hangUp + bySignal, 2, { ok: true, runs: 3 }],
      [hangUp + byCode, 3, { ok: false, runs: 3 }],
      [`${hangUp} process.exit(1);`, 1, { ok: false, runs: 1 }],
      [bySignal, 1, { ok: false, runs: 1 }],
      [byCode, 1, { ok: false, runs: 1 }],
    ] as const) {
      const file = `${temporaryDirectory()}/runs`;
      const script = `
      fs.appendFileSync(process.argv[1], "x");
      if (fs.statSync(process.argv[1]).size <= ${times}) { ${ending} }`;
      const { ok } = await tryProgram([process.execPath, "-e", script, file]);
      assert.deepEqual({ ok, runs: statSync(file).size }, expected, ending);
    }
  },
);

test("a missing program is told from one that fails", linuxOnly("sh"), async () => {
  const outcomes = await Promise.all(
    [["no-such-program"], ["/no/such"], ["sh", "-c", "no-such-program"]].map((command) =>
      tryProgram(command),
    ),
  );
  assert.deepEqual(
    outcomes.map((outcome) => !outcome.ok && outcome.isMissing),
    [true, true, false],
  );
});
