// Goal: the commands of `cairn backup` report exactly what a store has, and never exit with 0 after a problem. Method:
// command lines on a small generated store in a directory.
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { ROOT } from "./main.ts";
import { statusOf } from "./status.ts";
import { runLine, storeDirectory } from "./testing/command-line.ts";

test("the commands describe, verify and prune a store, and fail if it has a problem", async () => {
  const { path, generated } = await storeDirectory();
  const run = (line: string) => runLine(ROOT, `backup ${line} --store=${path}`);
  const json = async (line: string) =>
    JSON.parse(/^\{$.*^\}$/ms.exec((await run(`${line} -o json`)).slice(2))![0]);
  const at = (revision: number, second: number) => ({ revision, time: `2020-01-01T00:00:0${second}.000Z` });
  assert.match(await run("status"), /^1 .*no test restore has run yet/s);
  const point = { number: 1, time: generated.time, timeline: 1, revision: 4, base: 2 };
  await generated.store.repository.writeRecord("proofs", { ...point, hashKv: 0, failure: "" });
  await generated.store.repository.writeRecord("pins", { ...point, until: 5, reason: "r" });
  assert.match(await run("prune"), /^0 0 objects/);
  assert.match(await run("prune --window=0s --keep-hourly=0"), /^0 3 objects/);
  assert.deepEqual(readdirSync(`${path}/bases`), ["000002"]);
  const { bytes: _, alarms, ...status } = await statusOf(await generated.catalog());
  assert.deepEqual(status, {
    ranges: [{ timeline: 1, reason: "generated", from: at(3, 4), to: at(5, 6) }],
    ...{ newest: { ...at(5, 6), timeline: 1 }, lastVerified: at(4, 6) },
    completeUntil: at(5, 6).time,
    pins: [{ ...at(4, 6), number: 1, timeline: 1, reason: "r" }],
    fullSnapshots: [
      { ...at(3, 4), number: 2, timeline: 1, bytes: generated.fullSnapshots[1]!.size, hasDeltas: true },
    ],
  });
  assert.equal(alarms.length, 1);
  const pinned = await run("status --max-age=1000000h");
  for (const command of [
    `"cairn restore --store=${path} --timeline 1 --revision 4"`,
    `"cairn backup unpin 1 --store=${path}"`,
  ])
    assert.ok(pinned.includes(command), pinned);
  assert.doesNotMatch(pinned, /backup verify/);
  for (const line of ["unpin 1", "status --max-age=1000000h", "verify"]) assert.match(await run(line), /^0 /);
  assert.match(await run("verify"), /intact: 1 full snapshot and /);
  const events = generated.history.between(4, 5);
  const key = `${events[0]!.kv!.key}`;
  const count = events.filter(({ kv }) => `${kv!.key}` === key).length;
  assert.match(await run(`changes --prefix=${key}`), new RegExp(`^0 (.* "${key}"\n){${count}}$`));
  const { changes, changed } = await json(`changes --prefix=\\x6b${key.slice(1)}`);
  assert.deepEqual([changes.length, changes[0].key, changes[0].revision, changed], [count, key, 4, false]);
  assert.match((await json("status")).alarms.join(), /^the backup is \S+ old, and --max-age is 25h/);
  assert.deepEqual((await json("verify")).problems, []);
  writeFileSync(`${path}/log/000001/0000000000000004`, "damaged");
  assert.match(await run("verify"), /^1 log\/000001\/0+4 does not match/);
  assert.deepEqual((await statusOf(await generated.catalog())).newest, { ...at(3, 4), timeline: 1 });
});

test("a flag that would select another store or weaken the backup is refused", async () => {
  const path = temporaryDirectory();
  for (const [line, expected] of [
    ["status", /--store is missing/],
    [`status --store=${path}`, /contains no backup/],
    ["status --store=gs://bucket", /--store must be/],
    ["status --store=s3://bucket/a/../b", /must have the form s3:/],
    ["status --store=s3://bucket --s3-endpoint=https://user:secret@host", /--s3-endpoint must have/],
    [`status --store=${path} --s3-region=r`, /the --s3 flags need/],
    [`status --store=${path} --encryption-key-file=`, /no such file/],
    [`status --store=${path} --max-age=0s`, /greater than 0/],
    ["status --store=s3://bucket --s3-addressing=dns", /path or virtual/],
    [`run --store=${path} --window=-1s`, /must not be negative/],
    [`run --store=${path} --flush-interval=0s`, /greater than 0/],
  ] as const)
    assert.match(await runLine(ROOT, `backup ${line}`), expected);
});
