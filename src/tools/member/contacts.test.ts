// Goal: an open connection counts as a sign of life, unless the leader is seen to receive nothing over it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { contactsIn, isSilent } from "./contacts.ts";

function page(isLeader: number, bytes: number): string {
  return `etcd_network_active_peers{Local="a",Remote="c"} 1
etcd_network_peer_received_bytes_total{From="b"} ${Math.PI * bytes}
etcd_network_peer_received_bytes_total{From="c"} ${bytes}
etcd_server_has_leader 1
etcd_server_is_leader ${isLeader}
`;
}

test("the connection to a machine without power is open, but silent", () => {
  const first = contactsIn("c", [page(1, 100), ""]);
  assert.deepEqual(first?.connected, [0]);
  assert.equal(isSilent(first, contactsIn("c", [page(1, 100), ""])), true);
  assert.equal(isSilent(first, contactsIn("c", [page(1, 130), ""])), false);
});

test("silence proves nothing without the leader's metrics", () => {
  const follower = contactsIn("c", [page(0, 100), ""]);
  assert.equal(isSilent(follower, follower), false);
  assert.equal(contactsIn("c", ["", ""]), undefined);
});
