// Goal: a forced start is refused exactly if the other members can accept writes without this one. Method: every combination
// of responses from the other voters.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { Membership } from "../../core/cluster/membership.ts";
import type { PeerClient } from "../network/transport.ts";
import { refuseSecondCluster } from "./second-cluster.ts";

const STATES = ["down", "of another cluster", "running", "without this member"] as const;

test("a forced start is refused if a quorum runs, or if a member has gone on without this one", async () => {
  const membership = new Membership(clusterId(1n), memberId(9n), 1);
  const self = { endpoints: [], dataDirectory: "/data" };
  for (const size of [2, 3, 4])
    for (let combination = 0; combination < 4 ** (size - 1); combination++) {
      const states = Array.from({ length: size - 1 }, (_, at) => STATES[(combination >> (2 * at)) & 3]!);
      const voters = [...states, "running"].map((state, at) => ({
        id: memberId(at === size - 1 ? 9n : BigInt(at + 1)),
        peerUrls: [state],
        isLearner: false,
        name: "",
        clientUrls: [],
      }));
      const members = async ([state]: readonly string[]) => {
        if (state === "down") throw new Error("no response");
        return {
          clusterId: state === "of another cluster" ? 2n : 1n,
          members: voters.slice(0, state === "running" ? size : -1),
        };
      };
      const refusal = refuseSecondCluster(
        { peers: { members } as unknown as PeerClient, membership, self },
        voters,
      );
      const running = states.filter((state) => state === "running").length;
      if (states.includes("without this member") || running > size / 2)
        await assert.rejects(refusal, /would split/);
      else await refusal;
    }
});
