// Goal: a survey that starts from the result of an earlier one asks everything again.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Prober, surveyWith } from "./survey.ts";

test("a member that advertises 0.0.0.0 is found again from an earlier result", async () => {
  const urls = { peerUrls: ["http://10.0.0.1:2380"], clientUrls: ["http://0.0.0.0:2379"] };
  const member = { id: "a", name: "a", isLearner: false, ...urls };
  const status = {
    memberId: "a",
    clusterId: "1",
    leader: "a",
    revision: 1,
    version: "3.5.0",
    dbSize: 0,
    isLearner: false,
  };
  let isUp = true;
  const closed = { isOpen: false, failure: { kind: "refused", text: "connection refused" } } as const;
  const prober: Prober = {
    client: async (url) =>
      isUp && url.includes("10.0.0.1") ? { isOpen: true, status, members: [member] } : closed,
    peer: async () => (isUp ? { isOpen: true } : closed),
  };
  const second = await surveyWith(await surveyWith([member], prober), prober);
  assert.equal(second[0]!.state, "serving");
  isUp = false;
  const [third] = await surveyWith(second, prober);
  assert.deepEqual([third!.state, third!.status], ["stopped", undefined]);
});
