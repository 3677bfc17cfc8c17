// Goal: the gate refuses a client's certificate only while no member can be its owner. Method: a model of the members'
// streams, with a clock that the test sets.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberId, memberId } from "../../base/brand.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../../node/x509/verifier.ts";
import { PeerGate } from "./gate.ts";

const CLIENT = { commonName: "client", extendedUsages: [CLIENT_USAGE] };
const MEMBER = { commonName: "member", extendedUsages: [CLIENT_USAGE, SERVER_USAGE] };

function connected() {
  const state = {
    time: 0,
    ids: [1n, 2n],
    raftLeader: memberId(1n) as MemberId | undefined,
    members: () => state.ids.map((id) => ({ id: memberId(id) })),
  };
  const gate = new PeerGate(memberId(1n), state, { now: () => state.time });
  const open = (certificate: typeof MEMBER | undefined) => {
    const socket = { destroyed: false, destroy: (): void => void Object.assign(socket, { destroyed: true }) };
    gate.streamOpened(memberId(2n), certificate, socket);
    return socket;
  };
  return { state, gate, open, socket: open(MEMBER) };
}

test("only a certificate that cannot serve, and has no member's name, is refused", () => {
  const { gate } = connected();
  for (const certificate of [
    undefined,
    { ...MEMBER, commonName: "new" },
    { ...CLIENT, extendedUsages: [] },
    { ...CLIENT, commonName: "member" },
  ])
    assert.ok(gate.admits(certificate));
  assert.ok(!gate.admits(CLIENT));
});

test("every certificate is admitted while it could be a member's", () => {
  const doubts: Record<string, (cluster: ReturnType<typeof connected>) => unknown> = {
    "a member is down": ({ socket }) => socket.destroy(),
    "a member is joining": ({ state }) => state.ids.push(3n),
    "a member has a client's certificate": ({ open }) => open({ ...CLIENT, commonName: "other" }),
    "a member uses a plain URL": ({ open }) => open(undefined),
    "there is no leader": ({ state }) => Object.assign(state, { raftLeader: 0n }),
    "the leader is unknown": ({ state }) => Object.assign(state, { raftLeader: 9n }),
    "the cluster has a journal": ({ state }) => Object.assign(state, { raftLeader: undefined }),
  };
  for (const [name, cause] of Object.entries(doubts)) {
    const cluster = connected();
    cause(cluster);
    assert.ok(cluster.gate.admits(CLIENT), name);
  }
});

test("a refusal checks for a rotated certificate, which neither admits a client nor keeps closing streams", () => {
  const { state, gate, open, socket } = connected();
  assert.deepEqual([gate.admits(CLIENT), socket.destroyed, gate.admits(CLIENT)], [false, true, false]);
  const next = open(MEMBER);
  state.time = 59_000;
  assert.deepEqual([gate.admits(CLIENT), next.destroyed], [false, false]);
  state.time = 60_000;
  assert.deepEqual([gate.admits(CLIENT), next.destroyed], [false, true]);
  state.time = 62_000;
  assert.ok(gate.admits(CLIENT), "the member has not come back with its previous certificate");
});

test("each member's stream counts on its own, and an empty name is no member's name", () => {
  const { state, gate } = connected();
  state.ids.push(3n, 4n);
  const socket = { destroyed: false, destroy: () => {} };
  gate.streamOpened(memberId(3n), { ...MEMBER, commonName: "" }, socket);
  gate.streamOpened(memberId(4n), { ...MEMBER, commonName: "last" }, socket);
  const admitted = ["member", "last", "", "client"].map((commonName) =>
    gate.admits({ ...CLIENT, commonName }),
  );
  assert.deepEqual(admitted, [true, true, false, false]);
});
