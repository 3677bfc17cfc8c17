// Goal: output that a timeout has cut off is never taken for a program's whole output.
import assert from "node:assert/strict";
import { test } from "node:test";
import { linuxOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { tryProgram } from "./programs.ts";

test("a program that exits with 0 has failed unless its output was read", linuxOnly("sh"), async () => {
  assert.deepEqual(await tryProgram(["echo", "a"]), { ok: true, output: "a\n" });
  // The child holds the output open until the reader closes it.
  const outcome = await tryProgram(["sh", "-c", "while echo a; do sleep 0.1; done &"], 0.5);
  assert.equal(outcome.ok, false);
});

test(
  "a program ignores SIGHUP, and is run again if the signal ends it all the same",
  linuxOnly("sh"),
  async () => {
    assert.deepEqual(await tryProgram(["sh", "-c", "kill -HUP $$; echo a"]), { ok: true, output: "a\n" });
    // Node resets the signal. This program hangs itself up in as many runs as its second argument says.
    const script = `
    const [, file, times] = process.argv;
    fs.appendFileSync(file, "x");
    if (fs.statSync(file).size <= times) process.kill(process.pid, "SIGHUP");`;
    for (const times of [2, 3]) {
      const outcome = await tryProgram([
        process.execPath,
        "-e",
        script,
        `${temporaryDirectory()}/runs`,
        `${times}`,
      ]);
      assert.equal(outcome.ok, times === 2);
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
