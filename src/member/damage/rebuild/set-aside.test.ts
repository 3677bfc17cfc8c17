// Goal: giving up a log destroys none of its files, and never lowers what the member may have acknowledged. Method: the
// steps that precede the opening of the log, on a simulated disk with a power loss at each of them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../../base/brand.ts";
import { latin1FromBytes, latin1ToBytes } from "../../../base/bytes.ts";
import { silentLogger } from "../../../ports/logger.ts";
import type { SimDisk } from "../../../sim/disk.ts";
import { SIM_MEMBER_OPTIONS as OPTIONS } from "../../../sim/machine.ts";
import { filePath, logDirectory } from "../../../storage/log/files/paths.ts";
import { losePowerAtEachStep } from "../../testing/power-loss.ts";
import { DIRECTORY, digest, newDisk } from "../../testing/snapshots.ts";
import type { World } from "../../world.ts";
import { resumeRebuild } from "./damaged-log.ts";
import { cleanUpRebuild, draftPath, planMove, REBUILDING_NAME, SLOTS, setAsidePath } from "./set-aside.ts";
import { VoteFile } from "./vote-file.ts";

const asideOf = (slot: number): string => logDirectory(setAsidePath(OPTIONS, slot), "");
const pathsIn = (directory: string): string[] => [
  filePath(directory, 1 as never, "segment"),
  filePath(directory, 2 as never, "image"),
  `${directory}/MANIFEST`,
  `${directory}/FLUSHED`,
];

function placeLog(disk: SimDisk, directory: string, content: string): void {
  for (const path of pathsIn(directory)) disk.place(path, latin1ToBytes(content));
}

function assertLog(disk: SimDisk, directory: string, content: string | undefined): void {
  for (const path of pathsIn(directory))
    assert.equal(disk.inodes.has(path) ? latin1FromBytes(disk.bytesOf(path)) : undefined, content, path);
}

test("a second loss keeps the later end and the first log's place, and overwrites no log", async () => {
  const disk = newDisk();
  const ascending = [
    { term: 2, index: 5 },
    { term: 2, index: 9 },
    { term: 3, index: 4 },
  ];
  for (const slot of [1, 3]) placeLog(disk, asideOf(slot), "earlier");
  for (const [i, end] of ascending.entries()) {
    assert.deepEqual(await planMove(disk, OPTIONS, end, undefined), { ...end, slot: 2, movesTo: 2 });
    for (const [j, earlier] of ascending.entries()) {
      const planned = await planMove(disk, OPTIONS, end, { ...earlier, slot: 3 });
      assert.deepEqual(planned, { ...ascending[Math.max(i, j)], slot: 3, movesTo: 2 });
    }
  }
  for (const slot of SLOTS) placeLog(disk, asideOf(slot), "earlier");
  await assert.rejects(planMove(disk, OPTIONS, ascending[0]!, undefined), /again and again/);
});

for (const isReassembled of [undefined, true] as const)
  test(`the next start completes an interrupted move to ${isReassembled ? "a reassembled" : "an empty"} log`, () => {
    const lost = { term: 3, index: 9, slot: 1 };
    const members = [{ id: memberId(2n), isLearner: false, name: "", peerUrls: [], clientUrls: [] }];
    const record = {
      memberId: memberId(1n),
      clusterId: clusterId(1n),
      term: 3,
      vote: 2n,
      members,
      membersIndex: 1,
    };
    const fileOn = (disk: SimDisk) => new VoteFile({ directory: DIRECTORY, disk, digest });
    const resume = (disk: SimDisk) =>
      resumeRebuild(OPTIONS, { disk, digest, logger: silentLogger } as unknown as World);
    return losePowerAtEachStep({
      rounds: 2,
      async prepare(disk) {
        placeLog(disk, asideOf(1), "first");
        placeLog(disk, DIRECTORY, "second");
        placeLog(disk, draftPath(OPTIONS), "draft");
        await fileOn(disk).write({ ...record, lost: { ...lost, movesTo: 2, isReassembled } });
      },
      work: resume,
      async check(disk, hasEnded) {
        if (!hasEnded) assert.deepEqual(await resume(disk), { hasOtherVoters: true });
        assertLog(disk, asideOf(1), "first");
        assertLog(disk, asideOf(2), "second");
        assertLog(disk, DIRECTORY, isReassembled && "draft");
        assertLog(disk, draftPath(OPTIONS), undefined);
        assert.ok(await disk.exists(`${DIRECTORY}/${REBUILDING_NAME}`));
        assert.deepEqual(await fileOn(disk).read(), { ...record, lost });
      },
    });
  });

test("the end of a rebuild durably deletes its marker and the obsolete logs, and nothing else", () =>
  losePowerAtEachStep({
    rounds: 2,
    async prepare(disk) {
      for (const directory of [DIRECTORY, asideOf(1), asideOf(2)]) placeLog(disk, directory, directory);
      disk.place(`${DIRECTORY}/${REBUILDING_NAME}`, new Uint8Array());
    },
    work: (disk) => cleanUpRebuild(disk, OPTIONS, (slot) => slot !== 2),
    async check(disk, hasEnded) {
      for (const directory of [DIRECTORY, asideOf(2)]) assertLog(disk, directory, directory);
      if (hasEnded) assert.equal(disk.inodes.size, 2 * pathsIn("").length);
    },
  }));
