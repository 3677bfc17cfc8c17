// What a survey of the cluster a, b, c finds, and a command that runs on a.

import type { Listed, Peer, PeerState } from "../../cluster/peer.ts";
import { commandOn } from "../../command.ts";
import type { Caller } from "../caller.ts";

export const entry = (id: string): Listed => ({
  ...{ id, name: id, isLearner: false },
  peerUrls: [`http://${id}:2380`],
  clientUrls: [`http://${id}:2379`],
});
export const MEMBERS: Listed[] = ["a", "b", "c"].map(entry);
export const A: Listed = entry("a");

export function peer(id: string, state: PeerState, more: Partial<Peer> = {}): Peer {
  const status = {
    memberId: id,
    clusterId: "1",
    leader: "b",
    revision: 9,
    dbSize: 1,
    isLearner: false,
    version: "3.7.4",
  };
  const response = state === "serving" && { status, members: MEMBERS, endpoint: `http://${id}:2379` };
  return { ...entry(id), state, ...response, ...more };
}

export function caller(...gone: string[]): Caller {
  return {
    local: { ...A, dataDirectory: "/data" },
    endpoints: [],
    gone,
    again: (...flags) => commandOn("a", ["again", ...flags.flat()]),
    here: (words) => commandOn("a", words),
    there: commandOn,
  };
}

export const ABANDONED: Peer = peer("d", "unreachable", { name: "" });
