// Goal: a member with a full device transfers its leadership, and the cluster becomes read-only only when the members
// with space do not form a quorum. Method: a fake replica with two peers, each of which has space, is full, or does not
// respond.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { PeerReports } from "../network/peer-reports.ts";
import { fakeReplica, pass } from "../testing/fake-replica.ts";
import { FullDevice } from "./full-device.ts";
import { Succession } from "./succession.ts";

type State = "has space" | "full" | "silent";

function setup(peers: readonly State[], matches: readonly number[] = [5, 5]) {
  const states = [...peers];
  const refusals: boolean[] = [];
  const transferees: MemberId[] = [];
  const members = ["local", ...peers].map((_, i): ClusterMember => {
    const id = memberId(BigInt(i + 1));
    return { id, peerUrls: [String(i - 1)], isLearner: false, name: "", clientUrls: [] };
  });
  const progress = new Map(matches.map((match, i) => [members[i + 1]?.id, { match, recentActive: true }]));
  const replica = fakeReplica({
    log: { full: false },
    membership: { voters: members, members: () => members },
    engine: {
      isLeader: true,
      progress: () => progress as never,
      transferLeader: (id) => void transferees.push(id),
    },
    network: {
      transport: { activeSince: () => 0 } as never,
      peers: {
        versions: async (urls: readonly string[]) => {
          const state = states[Number(urls[0])];
          if (state === "silent") throw new Error("no answer");
          return { server: "3.7.4", cairn: { conditions: state === "full" ? ["diskFull"] : [] } };
        },
      } as never,
    },
  });
  const alarms = { spaceChanged: (full: boolean) => void refusals.push(full) };
  const reports = new PeerReports(replica);
  const succession = new Succession(replica, reports, { beforeTransfer() {} });
  const job = new FullDevice(replica, { alarms, reports, succession });
  return { replica, job, states, refusals, transferees };
}

test("a single member rejects writes immediately, until it has space again", () => {
  const { replica, job, refusals } = setup([]);
  job.changed(true);
  assert.deepEqual(refusals, [true]);
  assert.equal(replica.conditions.has("diskFull"), true);
  job.changed(false);
  assert.deepEqual(refusals, [true, false]);
});

test("a full leader transfers leadership to the most up-to-date member with space, and writes are not rejected", async () => {
  const { replica, job, refusals, transferees } = setup(["has space", "has space"], [5, 6]);
  job.changed(true);
  await pass(replica.clock, 1000);
  assert.deepEqual(transferees, [3n]);
  job.stop();
  await pass(replica.clock, 60_000);
  assert.deepEqual(transferees, [3n], "a stopped job does nothing more");
  assert.deepEqual(refusals, []);
});

test("without a quorum that has space writes are rejected after the second check", async () => {
  const { replica, job, states, refusals } = setup(["full", "silent"]);
  job.changed(true);
  await pass(replica.clock, 1000);
  assert.deepEqual(refusals, []);
  await pass(replica.clock, 2000);
  assert.deepEqual(refusals, [true]);
  states.fill("has space");
  await pass(replica.clock, 2000);
  assert.deepEqual(refusals, [true, false]);
});
