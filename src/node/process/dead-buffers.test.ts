// Goal: a member collects dead buffers before they reach its memory limit, and pays nothing for that if it has room.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberBufferCollector } from "./dead-buffers.ts";

const MIB = 1 << 20;

/** Each of 100 turns leaves a dead buffer of 1 MiB, which the collection of this `type` frees. */
function run(limitMib: number, liveMib: number, type: "minor" | "major"): Record<string, number> {
  const seen = { peakMib: 0, minor: 0, major: 0 };
  let [now, deadMib] = [0, 0];
  const turnEnded = memberBufferCollector(
    { limitBytes: limitMib * MIB },
    {
      now: () => now,
      bufferBytes: () => (liveMib + deadMib) * MIB,
      collect: (collected) => {
        seen[collected]++;
        if (collected === "major" || type === "minor") deadMib = 0;
      },
    },
  );
  for (now = 1; now <= 100; now++) {
    seen.peakMib = Math.max(seen.peakMib, liveMib + ++deadMib);
    turnEnded();
  }
  return seen;
}

test("near the limit, a minor collection is tried first", () => {
  assert.deepEqual(run(160, 29, "minor"), { peakMib: 49, minor: 5, major: 0 });
  assert.deepEqual(run(160, 29, "major"), { peakMib: 49, minor: 5, major: 5 });
});

test("live buffers above the mark do not cause a collection in each turn", () => {
  assert.deepEqual(run(160, 60, "major"), { peakMib: 69, minor: 12, major: 12 });
});

test("a member with room never collects", () => {
  assert.deepEqual(run(256, 10, "major"), { peakMib: 110, minor: 0, major: 0 });
  assert.deepEqual(run(1024, 700, "major"), { peakMib: 800, minor: 0, major: 0 });
});
