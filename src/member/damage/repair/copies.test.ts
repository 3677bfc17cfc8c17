// Goal: a member gives another one only the very value or entry that was asked for, and takes only bytes that are proved
// sound. Method: a real member whose values are on disk, and requests and replies that differ in one field each.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, latin1FromBytes, latin1ToBytes } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { errors } from "../../../base/errors.ts";
import { encodeSummary } from "../../../core/cluster/term-history.ts";
import { Serving } from "../../../sim/testing/member.ts";
import type { Wanted } from "../../network/transport.ts";
import { digest } from "../../testing/snapshots.ts";
import { CopyFetcher, type Reply } from "./fetch-copies.ts";
import { patchFile } from "./patch-file.ts";
import { appliedHistory, serveCopies } from "./serve-copies.ts";

const VALUES = { a: "first value", b: "other value" };

/** The values share a page of a sealed segment. The repairer is stopped, so that the test can take its place. */
async function prepared(flipped: readonly string[] = []) {
  const serving = await Serving.start();
  for (const [key, value] of Object.entries(VALUES)) await serving.put(key, value);
  for (const key of ["filler", "next segment"]) await serving.put(key, "f".repeat(20_000));
  const before = serving.machine.member.replica;
  const places = flipped.map((key) => {
    const slot = before.store.find(latin1ToBytes(key), before.store.currentRevision);
    return [
      before.log.values.fileOf(before.store.fileOf(slot))!.disk.path,
      before.store.offsetOf(slot),
    ] as const;
  });
  await serving.until(serving.machine.stop());
  for (const [path, offset] of places) serving.machine.disk.flipBit(path, offset, 0);
  await serving.boot();
  const { member } = serving.machine;
  member.repairer.stop();
  const { replica } = member;
  const { store, log } = replica;
  const slotOf = (key: string) => store.find(latin1ToBytes(key), store.currentRevision);
  const file = log.values.fileOf(store.fileOf(slotOf("a")))!;
  const read = (key: string) => {
    const [offset, length] = [store.offsetOf(slotOf(key)), store.valueLengthOf(slotOf(key))];
    return latin1FromBytes(log.values.blocking(() => log.values.readValue(file.number, offset, length)));
  };
  const serve = async (wanted: Wanted[], history: Uint8Array = EMPTY) =>
    (await serving.until(serveCopies(replica, { history, wanted }, digest))).map(
      ({ state, bytes }) => `${state} ${latin1FromBytes(bytes)}`,
    );
  return { serving, replica, file, read, serve };
}

const valueAt = (key: string, main: number): Wanted => ({
  kind: "value",
  main,
  sub: 0,
  keyCrc: crc32c(latin1ToBytes(key)),
  length: VALUES.a.length,
});

test("a copy is served only if revision, key, term, type and length match, and the histories agree", async () => {
  const { serving, replica, serve } = await prepared();
  const revision = await serving.put("c", "v");
  const index = replica.engine.appliedIndex;
  const [{ term, type, data }] = replica.log.raft.entries(
    index as never,
    (index + 1) as never,
    1000,
  ) as never as [{ term: number; type: number; data: Uint8Array }];
  const entry: Wanted = { kind: "entry", index, term, type, length: data.length };
  const cases: [Wanted, string][] = [
    [valueAt("a", 2), `sound ${VALUES.a}`],
    [{ ...valueAt("c", revision), length: 1 }, "sound v"],
    [valueAt("a", 3), "compacted "],
    [{ ...valueAt("a", 2), sub: 1 } as Wanted, "compacted "],
    [{ ...valueAt("a", 2), length: 3 }, "compacted "],
    [valueAt("a", revision + 1), "behind "],
    [entry, `sound ${latin1FromBytes(data)}`],
    [{ ...entry, term: term - 1 }, "behind "],
    [{ ...entry, term: term + 1 }, "behind "],
    [{ ...entry, index: index + 1 }, "behind "],
    [{ ...entry, index: 0 }, "compacted "],
    [{ ...entry, type: 1 }, "compacted "],
  ];
  const own = appliedHistory(replica)!;
  assert.deepEqual(
    await serve(
      cases.map(([wanted]) => wanted),
      encodeSummary(own),
    ),
    cases.map(([, copy]) => copy),
  );
  const forked = encodeSummary({
    ...own,
    terms: own.terms.map((each) => ({ ...each, checksum: each.checksum + 1 })),
  });
  await assert.rejects(serve([entry], forked), { etcdError: errors.corrupt });
});

test("a damaged value is not served as sound, but its neighbour on the page is", async () => {
  const { serve } = await prepared(["a"]);
  assert.deepEqual(await serve([valueAt("a", 2), valueAt("b", 3)]), [
    "damaged girst value",
    `sound ${VALUES.b}`,
  ]);
});

const REPLIES: readonly [
  what: string,
  flipped: string[],
  replies: [Reply["state"], string?][],
  isTaken: boolean,
][] = [
  ["a sound copy", ["a", "b"], [["silent", ""], ["sound"]], true],
  ["sound copies that differ", ["a", "b"], [["sound", "wrong value"], ["sound"]], false],
  ["a sound copy of another length", ["a", "b"], [["sound", "short"]], false],
  ["an unverified copy that no checksum confirms", ["a"], [["damaged", "wrong value"]], false],
  [
    "an unverified copy that the page's checksum confirms",
    ["a"],
    [["damaged", "wrong value"], ["damaged"]],
    true,
  ],
];

for (const [what, flipped, replies, isTaken] of REPLIES)
  test(`a repair ${isTaken ? "takes" : "rejects"} ${what}`, async () => {
    const { serving, replica, file, read } = await prepared(flipped);
    assert.throws(() => read("a"), { name: "CorruptionError" });
    await serving.until(replica.log.repair.verify(file, async () => true));
    const given = replies.map(([state, text = VALUES.a]) => ({ state, bytes: latin1ToBytes(text) }));
    const fetch = async (wanted: readonly Wanted[]) =>
      wanted.map((each) => (JSON.stringify(each) === JSON.stringify(valueAt("a", 2)) ? given : []));
    const missing = await serving.until(patchFile(file, { replica, digest, fetch }));
    assert.deepEqual(
      missing.map(({ wanted }) => wanted),
      [...(isTaken ? [] : [valueAt("a", 2)]), ...(flipped.includes("b") ? [valueAt("b", 3)] : [])],
    );
    if (isTaken) assert.equal(read("a"), VALUES.a);
    else assert.throws(() => read("a"), { name: "CorruptionError" });
  });

test("each connected member is asked with this member's history, and each reply belongs to its item", async () => {
  const { replica } = await prepared();
  const copies = async ([url]: string[], { history, wanted }: { history: Uint8Array; wanted: Wanted[] }) => {
    assert.deepEqual(history, encodeSummary(appliedHistory(replica)!));
    return wanted.map(({ length }) => ({ state: "sound", bytes: latin1ToBytes(`${url}/${length}`) }));
  };
  const network = {
    peers: { copies },
    transport: { activeSince: (id: bigint) => (id === 3n ? undefined : 0) },
  };
  const { engine, membership, options, localId } = replica;
  const members = [localId, 2n, 3n, 4n].map((id) => ({ id, peerUrls: [`${id}`] }));
  const fetcher = new CopyFetcher({ engine, membership, options, network } as never, members as never, true);
  const replies = await fetcher.fetch([7, 8].map((length) => ({ ...valueAt("a", 2), length })));
  assert.deepEqual(
    replies.map((ofItem) => ofItem.map(({ state, bytes }) => latin1FromBytes(bytes) || state)),
    [
      ["2/7", "silent", "4/7"],
      ["2/8", "silent", "4/8"],
    ],
  );
});
