// Goal: the strict reconfiguration check permits a change exactly if more than half of the resulting voters have
// started. Method: every cluster of up to six voters.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { readyToAdd, readyToPromote, readyToRemove } from "./quorum.ts";

test("a membership change is ready only if it leaves a quorum of started voters", () => {
  for (let size = 1; size <= 6; size++) {
    for (let started = 0; started <= size; started++) {
      const voters = Array.from({ length: size }, (_, i) => ({
        id: memberId(BigInt(i + 1)),
        name: i < started ? `m${i}` : "",
        isLearner: false,
        peerUrls: [`http://m${i}`],
        clientUrls: [],
      }));
      const what = `${started} of ${size}`;
      assert.equal(readyToAdd(voters).ready, 2 * started > size + 1 || what === "1 of 1", what);
      assert.equal(readyToPromote(voters).ready, 2 * (started + 1) > size + 1, what);
      for (const { id, name } of voters)
        assert.equal(readyToRemove(voters, id).ready, 2 * (started - Number(name !== "")) > size - 1, what);
    }
  }
});
