// Goal: no peer message crashes a replica or changes its data, except forwarded requests, which are trusted as in Raft.
// Method: send messages with random fields, and journal rows that are repeated or out of order. In the second half of
// the test the rows are also corrupted. Such rows look as if they came from a second primary, so they may raise an
// alarm. FUZZ_SEED=seed FUZZ_RUNS=1 repeats a failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { EntryType, type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import type { JournalEngine } from "../../member/journal/journal-engine.ts";
import { decodeEnvelope, type JournalMessage, shortMark } from "../../member/journal/messages.ts";
import { decodeRow, nextRow, type Row } from "../../member/journal/row.ts";
import { nodeDigest } from "../../node/digest.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { createJournalEnvelope, type JournalEnvelopeContent } from "../../wire/generated/raftpb.ts";
import { SeededRandom } from "../random.ts";
import { beginGet, converges, names, replicas, responseOf } from "../testing/replicas.ts";

const SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RUNS = fuzzRuns({ short: 1, long: 3 });
const MESSAGES = 300;

function randomMessage(random: SeededRandom, to: MemberId): Message {
  const message = newMessage(random.once(6) ? MessageType.MsgProp : MessageType.MsgJournal, to);
  const number = (): number => random.pick([0, random.below(100), Number.MAX_SAFE_INTEGER]);
  const bytes = (): Uint8Array => random.bytes(random.pick([0, 7, 8, 32, random.below(48)]));
  const content = random.pick<JournalEnvelopeContent>([
    { case: "row", value: { seq: number(), epoch: number(), hash: bytes(), body: bytes() } },
    { case: "registration", value: { change: bytes(), appliedIndex: number() } },
    { case: "read", value: { round: bytes() } },
    { case: "readResponse", value: { round: bytes(), readIndex: number() } },
    { case: "question", value: { askedAt: number(), nextSeq: 0 } },
    // A position that the database lacks is evidence of a loss, and rightly stops the cluster.
    {
      case: "positionReport",
      value: { position: undefined, askedAt: number(), hasNextRow: false, isBlind: random.once(2) },
    },
  ]);
  message.journal = { ...createJournalEnvelope(), content };
  const types = [EntryType.ConfChange, EntryType.ConfChangeV2];
  message.entries = Array.from({ length: random.below(3) }, () =>
    newEntry(number(), number(), random.pick(types), random.bytes(random.below(48))),
  );
  return message;
}

/** A row after `last` with the entries of `old`, and one flipped bit. */
function damagedRow(random: SeededRandom, last: Row, old: Row): Row {
  const row = nextRow(last, { ...last, entries: old.entries }, nodeDigest());
  const bytes = random.pick([row.body, row.hash]);
  bytes[random.below(bytes.length)]! ^= 1 << random.below(8);
  return decodeRow(row) ?? old;
}

async function fuzz(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const { cluster, database, leader, follower } = await replicas(2);
  const sendMany = async (choose: (rows: Row[]) => Row): Promise<void> => {
    const { currentRevision } = leader.member.replica.store;
    for (let n = 0; n < MESSAGES; n++) {
      const { rows, identity, marks } = database.primary.tables;
      const { id, member } = random.pick(cluster.machines);
      const message: JournalMessage | undefined = random.once(3)
        ? { kind: "row", row: choose(rows.map((row) => decodeRow(row)!)) }
        : decodeEnvelope(randomMessage(random, id))?.message;
      if (message === undefined) continue;
      const anyMark = (): bigint => random.pick([0n, ...marks.map(({ mark }) => mark)]);
      (member.replica.engine as JournalEngine).receive({
        from: random.pick([leader.id, follower.id, 0n, 7n]) as MemberId,
        to: id,
        epoch: random.below(100),
        generation: random.once(10) ? 0 : identity!.generation,
        mark: anyMark(),
        receiverMark: shortMark(anyMark()),
        message,
      });
      if (random.once(3)) await cluster.pass(random.between(1, 50));
      for (const { fatal } of cluster.machines) assert.equal(fatal, undefined);
    }
    for (const machine of cluster.machines) {
      assert.equal(machine.member.replica.store.currentRevision, currentRevision);
      assert.equal(await responseOf(cluster, beginGet(machine, "k", true)), "old");
      assert.deepEqual(names(machine), ["m1", "m2"]);
    }
  };
  await sendMany((rows) => random.pick(rows));
  await converges(cluster);
  await sendMany((rows) => damagedRow(random, rows.at(-1)!, random.pick(rows)));
}

for (let seed = SEED; seed < SEED + RUNS; seed++)
  test(`random messages of peers change no data and crash no replica (seed ${seed})`, () => fuzz(seed));
