// Goal: the message of a snapshot, its body, the retained entries and the report to raft all refer to the same entry, and
// no snapshot leaves in a later term. Method: a real member that applies entries while its peer is asked for the format.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Message, MessageType, newMessage } from "../../core/raft/message.ts";
import { raftOf } from "../../sim/raft-of.ts";
import type { SnapshotBody } from "../network/transport.ts";
import {
  describe,
  digest,
  FORMS,
  type Form,
  fill,
  install,
  newDisk,
  newSnapshots,
  open,
  putKeys,
  Raft,
} from "../testing/snapshots.ts";
import { COPY_FORMAT } from "./copy-format.ts";
import { SnapshotSender } from "./snapshot-sender.ts";

const TO = memberId(5n);

/** Resolves when the snapshot is handed to the transport, or has failed. */
async function sending(t: TestContext, form: Form, termsAgo = 0) {
  const leader = await open(newDisk());
  t.after(() => leader.stop());
  await fill(leader, "before/", 3);
  const { replica } = leader;
  const { engine } = replica;
  const retained = t.mock.method(replica.log, "keepEntriesAfter");
  const reports: unknown[] = [];
  let sender!: SnapshotSender;
  const sent = await new Promise<{ message: Message; body: SnapshotBody } | undefined>((resolve) => {
    const versions = async () => {
      await putKeys(leader, "meanwhile/", 2);
      return { cairn: { copyFormat: form === "copy" ? COPY_FORMAT : COPY_FORMAT + 1 } };
    };
    const sendSnapshot = (message: Message, body: SnapshotBody) => resolve({ message, body });
    t.mock.method(replica.network.peers, "versions", versions as never);
    t.mock.method(replica.network.transport, "sendSnapshot", sendSnapshot);
    sender = new SnapshotSender(replica, digest, {
      confState: () => raftOf(engine).confState,
      reportSnapshot(...report) {
        reports.push(report);
        resolve(undefined);
      },
    });
    sender.send({ ...newMessage(MessageType.MsgSnap, TO), term: engine.term - termsAgo } as Message);
  });
  return { leader, sender, sent, reports, retained };
}

for (const form of FORMS)
  test(`a snapshot has the state of the entry that it names, whatever is applied before and after (${form})`, async (t) => {
    const { leader, sender, sent, reports, retained } = await sending(t, form);
    const { message, body } = sent!;
    const [state, { appliedIndex, appliedTerm, confState }] = [
      describe(leader),
      raftOf(leader.replica.engine),
    ];
    await putKeys(leader, "before/", 3);
    assert.deepEqual(
      { ...message.snapshot!.metadata },
      { index: appliedIndex, term: appliedTerm, confState },
    );
    assert.deepEqual([body.isCopy, retained.mock.calls[0]!.arguments], [form === "copy", [appliedIndex]]);
    const disk = newDisk();
    const member = await open(disk);
    t.after(() => member.stop());
    const snapshots = newSnapshots(member, disk, new Raft());
    await snapshots.receive(message, body.chunks());
    await install(snapshots, message);
    assert.equal(describe(member), state);
    sender.reported(TO, false);
    assert.deepEqual(reports, [[TO, false, appliedIndex]]);
  });

test("a snapshot that was asked for in an earlier term fails", async (t) => {
  const { sent, reports } = await sending(t, "copy", 1);
  assert.deepEqual([sent, reports], [undefined, [[TO, true]]]);
});
