// Goal: raft's quorum, the membership, a replay of the log and the transport's peers always agree, whichever changes are
// committed. Method: random changes, valid or not, are encoded and applied beside a simple model.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId, requestId } from "../../base/brand.ts";
import { type MemberChange, Membership } from "../../core/cluster/membership.ts";
import { type ConfChange, ConfChangeType } from "../../core/raft/conf-change.ts";
import { type Entry, EntryType } from "../../core/raft/message.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SeededRandom } from "../../sim/random.ts";
import { Peers } from "../network/peers.ts";
import type { Transport } from "../network/transport.ts";
import { seed } from "../testing/snapshots.ts";
import { memberChangeEntry, raftChanges, replayMemberChange } from "./member-change.ts";

const LOCAL_ID = memberId(1n);

class Model {
  readonly members = new Map<bigint, { isLearner: boolean; url: string }>();
  readonly #removed = new Set<bigint>();

  /** Returns false if the change is invalid. */
  apply(kind: MemberChange["kind"], id: bigint, isLearner: boolean, url: string): boolean {
    const known = this.members.get(id);
    const others = [...this.members.values()].filter((each) => each !== known);
    if (this.#removed.has(id) || (kind === "add") !== (known === undefined)) return false;
    if ((kind === "add" || kind === "update") && others.some((each) => each.url === url)) return false;
    if (kind === "add" && isLearner && others.some((each) => each.isLearner)) return false;
    if (kind === "promote" && !known!.isLearner) return false;
    if (kind === "add") this.members.set(id, { isLearner, url });
    if (kind === "update") known!.url = url;
    if (kind === "promote") known!.isLearner = false;
    if (kind === "remove" && this.members.delete(id)) this.#removed.add(id);
    return true;
  }
}

test("a committed change takes effect everywhere or nowhere", () => {
  for (let run = 0; run < 30; run++) {
    const random = new SeededRandom(seed + run);
    const [membership, replayed] = [1, 2].map(() => new Membership(clusterId(1n), LOCAL_ID, 1)) as [
      Membership,
      Membership,
    ];
    const [model, isLearnerInRaft, urls] = [
      new Model(),
      new Map<bigint, boolean>(),
      new Map<bigint, string>(),
    ];
    let confChanges = 0;
    const applyConfChange = ({ type, nodeId }: ConfChange): void => {
      confChanges++;
      if (nodeId === 0n || type === ConfChangeType.UpdateNode) return;
      if (type === ConfChangeType.RemoveNode) isLearnerInRaft.delete(nodeId);
      else isLearnerInRaft.set(nodeId, type === ConfChangeType.AddLearnerNode);
    };
    const setPeer = (id: bigint, [url]: readonly string[]) => urls.set(id, url!);
    const transport = { addPeer: setPeer, updatePeer: setPeer, removePeer: (id: bigint) => urls.delete(id) };
    const peers = new Peers(transport as unknown as Transport, membership);
    const applier = raftChanges({ membership, logger: silentLogger }, { applyConfChange });
    for (let step = 1; step <= 25; step++) {
      const kind = random.pick(["add", "add", "promote", "update", "remove"] as const);
      const [id, isLearner, url] = [
        memberId(BigInt(random.between(1, 5))),
        random.once(2),
        `http://peer:${random.below(6)}`,
      ];
      const member = { id, isLearner, peerUrls: [url], name: "", clientUrls: [] };
      const data = memberChangeEntry({ kind, member, ...member }, requestId(BigInt(step)));
      const entry = { type: EntryType.ConfChange, data } as Entry;
      const isValid = model.apply(kind, id, isLearner, url);
      // A snapshot changes the members without announcing each change.
      const result = applier.apply(entry, (change) =>
        random.once(3) ? peers.sync() : peers.changed(change),
      );
      replayMemberChange(replayed, entry);
      assert.deepEqual([result.id, result.error === undefined, confChanges], [BigInt(step), isValid, step]);
      for (const each of [membership, replayed])
        assert.deepEqual(
          new Map(each.members().map((one) => [one.id, { isLearner: one.isLearner, url: one.peerUrls[0] }])),
          model.members,
        );
      const expected = [...model.members];
      assert.deepEqual(isLearnerInRaft, new Map(expected.map(([each, one]) => [each, one.isLearner])));
      assert.deepEqual(
        urls,
        new Map(expected.flatMap(([each, one]) => (each === LOCAL_ID ? [] : [[each, one.url]]))),
      );
    }
  }
});
