// Goal: a replica can ask every replica that its database lists, and keeps no connection for a registration that has
// vanished. Method: a registry on a real membership, with a transport that is a map of peer URLs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterId, type Index, type MemberId, requestId } from "../../base/brand.ts";
import { Membership } from "../../core/cluster/membership.ts";
import { silentLogger } from "../../ports/logger.ts";
import { EntryType } from "../../storage/log/contract.ts";
import { memberChangeEntry } from "../membership/member-change.ts";
import { Peers } from "../network/peers.ts";
import type { Transport } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { Registry } from "./registry.ts";
import type { Row } from "./row.ts";
import { FIRST_ROW, rowAfter } from "./testing/rows.ts";

const [LOCAL, PEER] = [1n, 2n] as [MemberId, MemberId];
const OWN_MARK = 77n;

function registration(id: MemberId, host: string, mark = 5n): Row {
  const member = { id, name: `m${id}`, peerUrls: [`http://${host}:2380`], clientUrls: [], isLearner: false };
  const data = memberChangeEntry({ kind: "add", member }, requestId(mark));
  return rowAfter(FIRST_ROW, { entries: [{ type: EntryType.ConfChange, data }] });
}

function setUp() {
  const connected = new Map<MemberId, string>();
  const fatals: unknown[] = [];
  const transport: Pick<Transport, "addPeer" | "updatePeer" | "removePeer"> = {
    addPeer: (id, urls) => void (connected.has(id) || connected.set(id, `${urls}`)),
    updatePeer: (id, urls) => void (connected.has(id) && connected.set(id, `${urls}`)),
    removePeer: (id) => void connected.delete(id),
  };
  const membership = new Membership(1n as ClusterId, LOCAL, 0);
  const options = { name: "m1", peerUrls: ["http://local:2380"], clientUrls: [] };
  const peers = new Peers(transport as Transport, membership, options.peerUrls);
  const replica = {
    localId: LOCAL,
    membership,
    options,
    logger: silentLogger,
    network: { transport },
    applyContext: { alarms: { deactivate() {} } },
    fatal: (error: unknown) => fatals.push(error),
  };
  const registry = new Registry(replica as unknown as Replica, OWN_MARK);
  const apply = ({ entries }: Row, index = 1): void => {
    registry.apply({ ...entries[0]!, index: index as Index }, (change) => peers.changed(change));
    registry.expect([]);
  };
  return { registry, connected, fatals, apply };
}

test("the transport always has the newest address of each replica that the database lists", () => {
  const hosts = [undefined, "a", "b"];
  for (const applied of hosts)
    for (const read of hosts)
      for (const later of hosts) {
        const { registry, connected, apply } = setUp();
        const assertConnected = (host: string | undefined): void => {
          assert.deepEqual([...connected], host ? [[PEER, `http://${host}:2380`]] : []);
          assert.deepEqual(registry.listed, host ? [PEER] : []);
        };
        if (applied) apply(registration(PEER, applied));
        registry.expect([registration(LOCAL, "old"), ...(read ? [registration(PEER, read)] : [])]);
        assertConnected(read ?? applied);
        if (later) apply(registration(PEER, later));
        else registry.expect([]);
        assertConnected(later ?? applied);
      }
});

test("a process exits for a registration with its name or URL only if that comes after its own", () => {
  for (const rival of [registration(LOCAL, "other"), registration(PEER, "local")]) {
    const { registry, fatals, apply } = setUp();
    apply(rival, 1);
    assert.ok(!registry.hasRegistered && registry.registration() !== undefined);
    apply(registration(LOCAL, "local", OWN_MARK), 2);
    assert.deepEqual(
      [registry.hasRegistered, registry.registration(), registry.others, fatals],
      [true, undefined, [], []],
    );
    assert.deepEqual(
      [1, 2].map((index) => registry.hasRegisteredAfter(LOCAL, index)),
      [true, false],
    );
    apply(rival, 3);
    assert.equal(fatals.length, 1);
  }
});
