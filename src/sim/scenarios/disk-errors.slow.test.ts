// Goal: after any failed disk operation or flipped bit, a member loses no acknowledged write, serves no wrong
// data, names the damaged file, and recovers. Method: a short history on the simulated disk with one fault,
// then read everything. interop's `storage` campaign is the long form.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { nodeDigest } from "../../node/digest.ts";
import { IS_LONG_FORM } from "../../node/testing/fuzz-runs.ts";
import { countOperations, makeDirectory, tryDiskError } from "../disk-errors.ts";
import type { DriverOptions } from "../driver.ts";
import { fileKind } from "../file-kind.ts";
import { expectationOf, tryFlip } from "../flips.ts";
import { SeededRandom } from "../random.ts";

const seed = Number(process.env["FUZZ_SEED"] ?? 1);
const options: DriverOptions = { seed, digest: nodeDigest(), turn };
const FLIPS_PER_KIND = IS_LONG_FORM ? 4 : 1;

test("a failed operation on any kind of file loses nothing, and the member names the file", async () => {
  const random = new SeededRandom(seed);
  const counts = await countOperations(options);
  for (const kind of ["write segment", "write run", "write image", "write new MANIFEST", "sync segment"])
    assert.ok(counts.has(kind), `the history has a ${kind}`);
  for (const [key, count] of counts) {
    const [operation, ...words] = key.split(" ");
    const plan = {
      operation: operation as never,
      file: words.join(" "),
      code: random.pick(["EIO", "ENOSPC", "EROFS", "EMFILE"]),
      nth: 1 + random.below(count),
      lasting: random.once(2),
    };
    const first = await tryDiskError(plan, options);
    // The check of formats leaves an unreadable file to recovery, which reports it only if it fails again.
    const isPassedOver = plan.code === "EIO" && /^(open|read) /.test(key) && first.message === "";
    const { violations, message, reaction } = isPassedOver
      ? await tryDiskError({ ...plan, lasting: true }, options)
      : first;
    const named = (message.match(/\/data[\w/.-]*(?<!\.)/g) ?? []).map(fileKind);
    // A member that continues may do without a marker, and reports a full disk for the whole directory.
    const hasData = /segment|run|image|MANIFEST/.test(plan.file);
    if (reaction !== "continued" || (hasData && plan.code !== "ENOSPC"))
      assert.ok(named.includes(plan.file), `${JSON.stringify(plan)} names no such file: ${message}`);
    assert.deepEqual([...first.violations, ...violations], [], `${JSON.stringify(plan)}, FUZZ_SEED=${seed}`);
  }
});

test("a flipped bit in any kind of file is harmless or reported with the file's name", async () => {
  const random = new SeededRandom(seed);
  const files = await makeDirectory(options);
  const expected = await expectationOf(files, options);
  const filled = [...files.keys()].filter((path) => files.get(path)!.length > 0);
  for (const kind of new Set(filled.map(fileKind))) {
    const paths = filled.filter((path) => fileKind(path) === kind);
    for (let n = 0; n < FLIPS_PER_KIND; n++) {
      const path = random.pick(paths);
      const flip = { path, offset: random.below(files.get(path)!.length), bit: random.below(8) };
      const { violations } = await tryFlip(files, flip, expected, options);
      assert.deepEqual(violations, [], `${JSON.stringify(flip)}, FUZZ_SEED=${seed}`);
    }
  }
});
