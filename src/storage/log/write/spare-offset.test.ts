// Goal: members seldom fill their next segments at the same position, and none starts late. Method: the ids of etcd's
// example cluster, over many segments.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../../base/brand.ts";
import type { LogFile } from "../files/log-file.ts";
import { spareOffset } from "./spare-segments.ts";

const MEMBERS = [0x8211f1d0f64f3269n, 0x91bc3c398fb3c146n, 0xfd422379fda50e48n] as MemberId[];

test("members prepare the next segment at different offsets in the first half of the current one", () => {
  for (let number = 1; number <= 50; number++) {
    const offsets = MEMBERS.map((id) => spareOffset(id, { number, allocatedBytes: 1024 } as LogFile));
    assert.equal(new Set(offsets).size, 3);
    assert.ok(
      offsets.every((offset) => offset >= 128 && offset <= 512),
      `${offsets}`,
    );
  }
});
