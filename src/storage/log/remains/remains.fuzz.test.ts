// Goal: what is read from a damaged log errs only on the safe side. Its end is never earlier than the real one, or the
// member could elect a leader that lacks its entries. No byte is wrong, and a replaced entry is never taken for final
// when a later one shows that it may not be. Method: generated logs with replaced entries, and holes in their segments.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, index, memberId, term } from "../../../base/brand.ts";
import { equalBytes } from "../../../base/bytes.ts";
import { coversLostLog } from "../../../core/raft/lost-log.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { SimDisk } from "../../../sim/disk.ts";
import { entryFor } from "../../../sim/log-model.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import { forEachSeed } from "../../../sim/testing/seeds.ts";
import type { Entry, EntryLocation, HardState } from "../contract.ts";
import { LOG_LIMITS } from "../disk-budget.ts";
import { CorruptionError } from "../errors.ts";
import { ENTRY_DATA_OFFSET, HEADER_BYTES } from "../files/format.ts";
import { filePath } from "../files/paths.ts";
import { flush, openTestLog } from "../testing/open-test-log.ts";
import { LogRemains } from "./log-remains.ts";
import { readLostEnd } from "./lost-end.ts";

const directory = "/data";
const identity = { memberId: memberId(11n), clusterId: clusterId(22n) };
const limits = { ...LOG_LIMITS, segmentBytesFirst: 16 << 10, segmentBytesMax: 16 << 10, reserveBytes: 0 };

type Stored = Entry & EntryLocation;
/** `written` also has the entries that were replaced. */
type Written = { readonly entries: Stored[]; readonly written: Stored[]; hardState: HardState };

async function writeLog(disk: SimDisk, random: SeededRandom): Promise<Written> {
  const log = await openTestLog({ directory, disk, expected: identity, limits });
  await log.start(identity);
  const result: Written = {
    entries: [],
    written: [],
    hardState: { term: term(1), vote: 1n, commit: index(0) },
  };
  const { entries, written } = result;
  for (let count = random.between(5, 40); count > 0; count--) {
    const isElection = random.once(5);
    const commit = index(Math.max(result.hardState.commit, entries.length - random.between(0, 5)));
    if (isElection) entries.length = random.between(commit, entries.length);
    const now = term(result.hardState.term + Number(isElection));
    const entry = entryFor(entries.length + 1, count, random.below(2000), now);
    const hasNewState = isElection || entries.length === 0 || random.once(2);
    if (hasNewState) result.hardState = { term: now, vote: BigInt(now), commit };
    log.writer.append([entry], hasNewState ? result.hardState : undefined);
    await flush(log);
    entries.push({ ...entry, ...log.writer.locationOf(entry.index) });
    written.push(entries.at(-1)!);
  }
  await log.close();
  if (random.once(2)) {
    // A kill may leave a segment that is sealed, but not yet truncated to its footer.
    const file = await disk.open(filePath(directory, random.pick(written).file, "segment"), "write");
    await file.truncate(limits.segmentBytesMax);
    await file.close();
  }
  return result;
}

/** Damages one record's frame or data, and perhaps the records behind it. Returns a test for the entries that were hit. */
function makeHole(
  disk: SimDisk,
  random: SeededRandom,
  { file, offset, data }: Stored,
): (entry: Stored) => boolean {
  const inode = disk.inodes.get(filePath(directory, file, "segment"))!;
  const from = Math.max(HEADER_BYTES, offset + random.pick([-ENTRY_DATA_OFFSET, data.length - 1]));
  const to = Math.min(inode.size, from + random.pick([20, 512, 4096]));
  inode.damage({ kind: "zeroed block", from, to });
  return (entry) =>
    entry.file === file && entry.offset + entry.data.length >= from && entry.offset - ENTRY_DATA_OFFSET < to;
}

test("the remains of a log have every sound entry, no wrong byte, and no end before the real one", async () => {
  await forEachSeed({ short: 32, long: 2000 }, async (random) => {
    const disk = new SimDisk({ random });
    const { entries, written, hardState } = await writeLog(disk, random);
    const files = { directory, disk, digest: nodeDigest() };
    const last = entries.at(-1)!;
    assert.deepEqual((await readLostEnd(files)).endAt(hardState.term).index, last.index);
    const sound = new LogRemains(files);
    await sound.survey([directory]).finally(() => sound.close());
    assert.deepEqual([sound.damage, sound.isEndUnknown], [[], false]);
    assert.equal(sound.highestIndex, Math.max(...written.map((entry) => entry.index)));
    const isHit = makeHole(disk, random, random.pick(random.once(2) ? written : written.slice(-3)));

    const lost = await readLostEnd(files);
    assert.ok(coversLostLog(lost.endAt(hardState.term), last), "the end is not earlier than the real one");
    if (lost.isHardStateLast) assert.deepEqual(lost.hardState, hardState);

    const remains = new LogRemains(files);
    await remains.survey([directory]);
    assert.ok(remains.damage.length > 0, "the damage is named");
    assert.ok(remains.isEndUnknown || remains.highestIndex >= last.index, "no entry is lost without a trace");
    for (const entry of written) {
      const read = (): Uint8Array => remains.readValue(entry.file, entry.offset, entry.data.length);
      if (isHit(entry) && !remains.isSound(entry.file, entry.offset, entry.data.length))
        assert.throws(read, CorruptionError);
      else assert.ok(equalBytes(read(), entry.data));
    }
    const found = await remains.entriesAfter(0);
    const isFinal = (entry: EntryLocation): boolean =>
      entries.some(({ file, offset }) => file === entry.file && offset === entry.offset);
    assert.deepEqual(
      found.filter(isFinal).map((each) => each.index),
      entries.filter((each) => !isHit(each)).map((each) => each.index),
    );
    if (!isHit(last))
      for (const entry of found)
        assert.ok(isFinal(entry) || entry.mayBeReplaced, `entry ${entry.index} was replaced`);
    await remains.close();
  });
});
