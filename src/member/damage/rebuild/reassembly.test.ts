// Goal: a member offers exactly the entries that it has, and a log that is written from them is durable, complete, and
// commits nothing that was not committed. The voting rule outlasts it. Method: short logs with several terms on a
// simulated disk.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../../base/brand.ts";
import { silentLogger } from "../../../ports/logger.ts";
import { type Entry, EntryType } from "../../../storage/log/contract.ts";
import { LOG_LIMITS } from "../../../storage/log/disk-budget.ts";
import { logDirectory } from "../../../storage/log/files/paths.ts";
import { openLog } from "../../../storage/log/log.ts";
import type { LogPieces } from "../../../storage/log/remains/pieces.ts";
import { ReopenError } from "../../membership/advice.ts";
import { type FakeParts, fakeReplica, pass } from "../../testing/fake-replica.ts";
import { clock, DIRECTORY, digest, newDisk } from "../../testing/snapshots.ts";
import type { World } from "../../world.ts";
import { LogInventory } from "./log-inventory.ts";
import { type Draft, ReassemblyError, writeLog } from "./reassembled-log.ts";
import { Reassembler } from "./reassembler.ts";
import { setAsidePath } from "./set-aside.ts";
import type { LostLog, VoteRecord } from "./vote-file.ts";

const LIMITS = { ...LOG_LIMITS, segmentBytesFirst: 16 << 10, reserveBytes: 4 << 10 };
const TERMS = [1, 1, 2, 2, 2, 2, 4, 7, 7];
const RANGES = [
  { term: 1, first: 1, last: 2 },
  { term: 2, first: 3, last: 6 },
  { term: 4, first: 7, last: 7 },
  { term: 7, first: 8, last: 9 },
];

/** The entries at the indexes in `changes` are changes of the membership. */
function entriesWith(changes: readonly number[]): Entry[] {
  const typeOf = (index: number) => (changes.includes(index) ? EntryType.ConfChange : EntryType.Normal);
  return TERMS.map(
    (term, at) => ({ term, index: at + 1, type: typeOf(at + 1), data: Uint8Array.of(at) }) as Entry,
  );
}

/** Writes a log, and opens it after a power loss. */
async function reassembled(
  commit: number,
  fetch: Draft["fetch"],
  { disk = newDisk(), directory = DIRECTORY, terms = RANGES.length } = {},
) {
  const files = { directory, disk, digest, clock, limits: LIMITS };
  const identity = { memberId: memberId(1n), clusterId: clusterId(1n) };
  const { term, last } = RANGES[terms - 1]!;
  const plan = { end: { term, index: last }, ranges: RANGES.slice(0, terms) };
  await writeLog({ files, commit } as unknown as LogPieces, plan, {
    directory,
    identity,
    fetch,
    proceed() {},
  });
  disk.crash();
  disk.restart();
  return openLog({
    ...files,
    logger: silentLogger,
    expected: identity,
    onFatal: assert.ifError,
    onSpace() {},
  });
}

const plain = (entries: readonly Entry[]) =>
  entries.map(({ term, index, type, data }) => [term, index, type, ...data]);

for (const [known, changes, commit] of [
  [4, [], 4],
  [12, [], 9],
  [0, [1, 2], 2],
  [3, [1, 2, 5, 8], 5],
] as const)
  test(`a reassembled log with changes at [${changes}] and a known commit index of ${known} commits ${commit}`, async () => {
    const entries = entriesWith(changes);
    const stale = entries.map((entry) => ({ ...entry, term: 3, data: Uint8Array.of(99) }) as Entry);
    const log = await reassembled(known, async ({ first }) => [
      ...stale,
      ...entries.slice(first - 1, first + 1),
    ]);
    assert.deepEqual({ ...log.hardState }, { term: 7, vote: 0n, commit });
    assert.deepEqual(plain(log.raft.entries(1 as never, 10 as never, 1000) as Entry[]), plain(entries));
    await log.close();
  });

test("no log is written from members that disagree on an entry, or that all lack one", async () => {
  const entries = entriesWith([]);
  for (const sent of [
    [...entries, { ...entries[4]!, data: Uint8Array.of(99) }],
    entries.filter((_, at) => at !== 4),
  ])
    await assert.rejects(
      reassembled(0, async () => sent),
      ReassemblyError,
    );
});

test("a member describes each term of its log, and sends only entries of the term that is asked for", async () => {
  const entries = entriesWith([]);
  const log = await reassembled(0, async () => entries);
  const inventory = new LogInventory(fakeReplica({ log } as FakeParts), {} as World, undefined);
  const holdings = await inventory.holdings({ term: 2, first: 4, last: 30 });
  assert.deepEqual(
    holdings.pieces,
    RANGES.map((range, at) => ({ ...range, previousTerm: RANGES[at - 1]?.term ?? 0 })),
  );
  assert.deepEqual(
    [holdings.reach, plain(holdings.entries)],
    [{ term: 7, index: 9 }, plain(entries.slice(3, 6))],
  );
  assert.deepEqual(
    plain((await inventory.holdings({ term: 2, first: 1, last: 4 })).entries),
    plain(entries.slice(2, 4)),
  );
  await log.close();
});

test("a member that has set a log aside reports the end of the longer of its two logs", async () => {
  const fetch: Draft["fetch"] = async ({ first, last }) => entriesWith([]).slice(first - 1, last);
  for (const [own, aside] of [
    [2, 4],
    [4, 2],
  ] as const) {
    const disk = newDisk();
    const log = await reassembled(0, fetch, { terms: own });
    const replica = fakeReplica({ log } as FakeParts);
    const directory = logDirectory(setAsidePath(replica.options, 1), "");
    await (await reassembled(0, fetch, { disk, directory, terms: aside })).close();
    const world = { disk, digest, clock, logLimits: LIMITS } as unknown as World;
    const inventory = new LogInventory(replica, world, { slot: 1 } as LostLog);
    assert.deepEqual((await inventory.holdings(RANGES[0]!)).reach, { term: 7, index: 9 });
    await log.close();
  }
});

for (const [what, lostEnd, term, vote] of [
  ["in the lost log's term keeps its vote", { term: 7, index: 9 }, 7, { term: 7, vote: 2n }],
  ["in a later term moves to a new one", { term: 7, index: 9 }, 8, { term: 9, vote: 0n }],
  [
    "with only a part of its log still remembers the lost end",
    { term: 7, index: 12 },
    7,
    { term: 7, vote: 2n },
  ],
] as const)
  test(`a member that reassembles its log ${what}`, async () => {
    const [disk, entries, fatals] = [newDisk(), entriesWith([]), [] as unknown[]];
    const pieces = RANGES.map((range, at) => ({ ...range, previousTerm: RANGES[at - 1]?.term ?? 0 }));
    const holdings = async () => ({ pieces, entries, reach: { term: 0, index: 0 } });
    const replica = fakeReplica({
      engine: { leader: 0n, term },
      log: { raft: { lastIndex: () => 0, term: () => 0 } },
      network: { transport: { activeSince: () => 0 }, peers: { holdings } },
      fatal: (error: unknown) => fatals.push(error),
    } as unknown as FakeParts);
    const files = { disk, digest, clock: replica.clock, limits: LIMITS };
    const remains = async () => ({ files, commit: 0, committed: { term: 0, index: 0 } });
    const record = {
      memberId: 1n,
      clusterId: 1n,
      term,
      vote: 2n,
      members: [{ id: 1n }, { id: 2n }],
      lost: { ...lostEnd, slot: 3 },
    };
    const steps: unknown[] = [];
    const votes = { record, update: async (change: Partial<VoteRecord>) => steps.push(change) };
    const member = { replica, stop: () => steps.push("stop") };
    const reassembler = new Reassembler(member, { votes, disk, holder: { remains, holdings } } as never);
    await pass(replica.clock, 10_000);
    reassembler.poll();
    await pass(replica.clock, 1000);
    assert.deepEqual(steps, [
      "stop",
      { ...vote, lost: { ...lostEnd, slot: 3, movesTo: 1, isReassembled: true } },
    ]);
    assert.ok(fatals[0] instanceof ReopenError);
  });
