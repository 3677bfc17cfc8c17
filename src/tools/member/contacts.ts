// What the metrics of the serving members say about one that this node cannot ask. A firewall may hide a member that
// serves, and a connection to a machine that has lost its power stays open until TCP gives up, which takes minutes.

export type Contacts = {
  /** The indexes of the pages whose members have a connection to it. */
  readonly connected: readonly number[];
  /** The bytes that each member has received from it; undefined unless the leader's page is among them. */
  readonly received: string | undefined;
};

/** Undefined if no page has a member's metrics. `id` is hexadecimal. */
export function contactsIn(id: string, pages: readonly string[]): Contacts | undefined {
  if (!pages.some((page) => /^etcd_server_has_leader /m.test(page))) return undefined;
  const connection = new RegExp(`^etcd_network_active_peers\\{.*Remote="${id}"\\} 1$`, "m");
  const bytes = new RegExp(`^etcd_network_peer_received_bytes_total\\{From="${id}"\\} (\\S+)$`, "m");
  const hasLeader = pages.some((page) => /^etcd_server_is_leader 1$/m.test(page));
  return {
    connected: [...pages.keys()].filter((at) => connection.test(pages[at]!)),
    received: hasLeader ? pages.map((page) => bytes.exec(page)?.[1]).join() : undefined,
  };
}

/** A member that runs responds to every heartbeat of the leader. */
export function isSilent(first: Contacts | undefined, last: Contacts | undefined): boolean {
  return first?.received !== undefined && first.received === last?.received;
}
