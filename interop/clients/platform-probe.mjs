// Uses the parts of the test kit that depend on the operating system: files, their lock, and the removal of a temporary
// directory. interop/cases/release/platforms.ts runs it on every system, runtime and test runner.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { startCairn } from "cairnd/testing";

const dataDir = mkdtempSync("data-");
const both = await Promise.allSettled([startCairn({ dataDir }), startCairn({ dataDir })]);
const started = both.flatMap(({ value }) => value ?? []);
assert.equal(started.length, 1, both.map(({ reason }) => reason).join());
assert.match(both.find(({ reason }) => reason).reason.message, /is in use/);
const [first] = started;
await first.client().put("greeting", "hello");
await first.members[0].kill();
await first.members[0].start();
await first.close();

const second = await startCairn({ dataDir });
assert.equal(await second.client().get("greeting").text(), "hello");
await second.close();
rmSync(dataDir, { recursive: true });

const cluster = await startCairn({ members: 3, storage: "disk" });
const client = cluster.client();
await client.put("greeting", "hello");
await cluster.faults.changeLeader();
assert.equal(await client.get("greeting").text(), "hello");
await cluster.close();
