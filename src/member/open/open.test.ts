// Goal: a start trusts only files that are its own and that it can understand, and a log that is given up leaves the newest
// vote behind. Method: the directory of a stopped member, to which the test adds a vote file.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import { UNKNOWN_INDEX } from "../../core/raft/lost-log.ts";
import { silentLogger } from "../../ports/logger.ts";
import { SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { LogOpenError } from "../../storage/log/errors.ts";
import { writeSkipped } from "../apply/skipped-entries.ts";
import { abandonLog } from "../damage/rebuild/damaged-log.ts";
import { VoteFile, type VoteRecord } from "../damage/rebuild/vote-file.ts";
import { REPAIRS_PER_DAY_MAX, RepairHistory } from "../damage/repair/repair-history.ts";
import { JOURNAL_FILE } from "../directory/layout.ts";
import { newCluster } from "../membership/initial-cluster.ts";
import { restoredCluster } from "../membership/restored-cluster.ts";
import type { PeerClient, PeerMembers } from "../network/transport.ts";
import { clock, DIRECTORY, digest, fill, newDisk, open } from "../testing/snapshots.ts";
import type { World } from "../world.ts";
import { NoDataError } from "./open.ts";

const DAMAGE = new LogOpenError("corrupt", DIRECTORY, "a test");
const OTHER = { id: memberId(7n), isLearner: false, name: "", peerUrls: [], clientUrls: [] };

/** The log has a vote for its own member in term 2. The vote file lists another voter. */
async function stopped(change: Partial<VoteRecord>, isKilled = false) {
  const disk = newDisk();
  const member = await open(disk);
  await fill(member, "k", 3);
  if (isKilled) member.stop();
  else await member.close();
  disk.killProcess();
  const { localId, membership, engine } = member.replica;
  const file = new VoteFile({ directory: DIRECTORY, disk, digest });
  const own = { memberId: localId, clusterId: membership.clusterId, members: [OTHER], membersIndex: 1 };
  await file.write({ ...own, term: 9, vote: OTHER.id, ...change });
  const abandon = () =>
    abandonLog(DAMAGE, SIM_MEMBER_OPTIONS, { disk, digest, clock, logger: silentLogger } as unknown as World);
  return { disk, file, abandon, localId, lastIndex: engine.appliedIndex };
}

test("a member that gives up its log keeps the later of its two votes, and bounds the log by that term", async () => {
  const behind = await stopped({ term: 1 });
  await behind.abandon();
  const { term, vote, lost } = (await behind.file.read())!;
  assert.deepEqual([term, vote, lost?.term, lost?.index], [2, behind.localId, 2, behind.lastIndex]);
  const ahead = await stopped({});
  for (const path of [...ahead.disk.inodes.keys()])
    if (path.endsWith(".segment")) await ahead.disk.remove(path);
  await ahead.abandon();
  const record = (await ahead.file.read())!;
  assert.deepEqual(
    [record.term, record.vote, record.lost?.term, record.lost?.index],
    [9, OTHER.id, 9, UNKNOWN_INDEX],
  );
});

for (const [whose, change] of [
  ["another member", { memberId: memberId(8n) }],
  ["another cluster", { clusterId: clusterId(8n) }],
] as const)
  test(`the vote file of ${whose} neither justifies a rebuild nor gives a term`, async () => {
    const { disk, abandon } = await stopped(change);
    await assert.rejects(abandon(), DAMAGE);
    const member = await open(disk);
    member.stop();
    assert.equal(member.replica.engine.term, 3);
  });

test("a file of a newer format is not taken for damage, and nothing is changed", async () => {
  const { disk } = await stopped({});
  const contents = () => [...disk.inodes.keys()].sort().map((path) => [path, disk.sizeOf(path)]);
  for (const [path, text] of [
    [`${DIRECTORY}/VOTE-COPY`, "cairn-vote 2 "],
    [`${DIRECTORY}/LINEAGE`, "cairn-lineage 2 "],
    ["/data/member/cairn-skip.json", '{"format":"2"}'],
    ["/data/cairn-heal.json", '{"format":"2"}'],
  ] as const) {
    disk.place(path, latin1ToBytes(text));
    const before = contents();
    await assert.rejects(open(disk), { kind: "other-format", path });
    assert.deepEqual(contents(), before);
    await disk.remove(path);
  }
});

test("a forced start refuses a damaged entry, which only another voter could replace", async () => {
  const { disk } = await stopped({}, true);
  const path = [...disk.inodes.keys()].find((each) => Buffer.from(disk.bytesOf(each)).includes("k-0k-0"))!;
  disk.flipBit(path, Buffer.from(disk.bytesOf(path)).indexOf("k-0k-0"), 0);
  await assert.rejects(open(disk, "", { forceNewCluster: true }), { kind: "corrupt" });
});

test("a member does not begin a cluster by itself unless it may, and never in the directory of a replica", async () => {
  const disk = newDisk();
  const restart = async (mayBeginAlone: boolean) => (await open(disk, "", { mayBeginAlone })).close();
  await assert.rejects(restart(false), NoDataError);
  await restart(true);
  await restart(false);
  disk.place(`/data/${JOURNAL_FILE}`, new Uint8Array(1));
  await assert.rejects(restart(true), /belongs to a replica of a journal/);
});

test("a member whose log is damaged again and again does not give it up once more", async () => {
  for (const earlier of [REPAIRS_PER_DAY_MAX.copy - 1, REPAIRS_PER_DAY_MAX.copy]) {
    const { disk, file, abandon } = await stopped({});
    const history = await RepairHistory.read("/data", disk, clock);
    for (let repairs = 0; repairs < earlier; repairs++) await history.add("copy");
    const isRefused = earlier === REPAIRS_PER_DAY_MAX.copy;
    await (isRefused ? assert.rejects(abandon(), /damaged again and again/) : abandon());
    assert.equal((await file.read())!.lost === undefined, isRefused);
  }
});

test("a start neither splits a running cluster, nor revives one that a restore has replaced", async () => {
  const urls = new Map(["a", "b", "c"].map((name) => [name, [name]]));
  const initialCluster = newCluster(urls, "a", "token", digest.sha1);
  const disk = newDisk();
  const first = await open(disk, "", { initialCluster });
  while (first.replica.engine.appliedIndex < urls.size) await clock.yield();
  await first.close();
  const start = async (views: Readonly<Record<string, PeerMembers>>, forceNewCluster = false) => {
    const members = async ([url]: readonly string[]) => views[url!] ?? Promise.reject(new Error("refused"));
    const peers = { members } as unknown as PeerClient;
    const member = await open(disk, "", { forceNewCluster }, { peers });
    await member.close();
    return member.replica.membership.members().length;
  };
  const restored = restoredCluster({ name: "b", peerUrls: ["b"] }, clusterId(5n), digest);
  await assert.rejects(start({ b: restored }), /replaced by a restore/);
  await assert.rejects(start({ b: initialCluster, c: initialCluster }, true), /would split the cluster/);
  assert.equal(await start({ b: initialCluster, c: initialCluster }), 3);
  assert.equal(await start({ b: initialCluster }, true), 1);
});

test("a member does not start with a list of skipped entries that it cannot read", async () => {
  const disk = newDisk();
  await (await open(disk)).close();
  disk.place("/data/member/cairn-skip.json", latin1ToBytes('{"format":"1"}'));
  await assert.rejects(open(disk), /is not a valid file of cairn entry skip/);
  await writeSkipped(disk, "/data", []);
  await (await open(disk)).close();
});
