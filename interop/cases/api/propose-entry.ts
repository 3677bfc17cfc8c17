// Injects a log entry that no client can create, by sending it to the leader as a proposal forwarded from another
// member. Works only without peer TLS.

import { MessageType } from "../../../src/core/raft/message.ts";
import { createEntry, createMessage, encodeMessage } from "../../../src/wire/generated/raftpb.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { request } from "../../../test/framework/http.ts";

const HEADERS = { "X-Server-Version": "3.7.4", "X-Min-Cluster-Version": "3.0.0" };

/** `type` is a raftpb.EntryType. Resolves when the leader has accepted the proposal. */
export async function proposeEntry(cluster: Cluster, type: number, data: Uint8Array): Promise<void> {
  const leader = await cluster.leader();
  const to = await cluster.idOf(leader.name);
  const from = (await cluster.list()).find(({ id }) => id !== to)!.id;
  const message = {
    ...createMessage(),
    type: MessageType.MsgProp,
    to: BigInt(`0x${to}`),
    from: BigInt(`0x${from}`),
    entries: [{ ...createEntry(), type, data }],
  };
  const url = `${leader.server.peerUrl}/raft`;
  // Every response contains the cluster ID, even a rejection.
  const clusterId = (await request(url, { method: "POST" })).headers["x-etcd-cluster-id"];
  const headers = { ...HEADERS, "X-Server-From": from, "X-Etcd-Cluster-ID": clusterId };
  const { status } = await request(url, { method: "POST", headers, body: encodeMessage(message) });
  if (status !== 204) throw new Error(`${leader.name} responded with status ${status}`);
}
