// Goal: kill -9 at any moment loses nothing that was flushed. Method: a real process appends entries and prints each
// index after its flush. The test kills it at a random moment, and checks that the log has every printed index. This is
// repeated in the same directory.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { nodeClock } from "../../node/clock.ts";
import { nodeDisk } from "../../node/disk.ts";
import { moduleUrl } from "../../node/process/module-url.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { LogModel } from "../../sim/log-model.ts";
import { SeededRandom } from "../../sim/random.ts";
import { LOG_LIMITS } from "./disk-budget.ts";
import { openTestLog } from "./testing/open-test-log.ts";

const seed = Number(process.env["FUZZ_SEED"] ?? 1);
const limits = {
  ...LOG_LIMITS,
  segmentBytesFirst: 128 << 10,
  segmentBytesMax: 256 << 10,
  reserveBytes: 0,
  catchUpEntries: 100,
  reclaimSlackBytes: 256 << 10,
};

const writer = `
const [directory, limits] = process.argv.slice(1);
const { openLog } = await import("${moduleUrl("./log.ts", import.meta.url)}");
const { LogModel, entryFor } = await import("${moduleUrl("../../sim/log-model.ts", import.meta.url)}");
const { nodeDisk } = await import("${moduleUrl("../../node/disk.ts", import.meta.url)}");
const { nodeClock } = await import("${moduleUrl("../../node/clock.ts", import.meta.url)}");
const { nodeDigest } = await import("${moduleUrl("../../node/digest.ts", import.meta.url)}");
const { silentLogger } = await import("${moduleUrl("../../ports/logger.ts", import.meta.url)}");
const log = await openLog({
  directory, disk: nodeDisk(), clock: nodeClock(), digest: nodeDigest(), logger: silentLogger, expected: undefined,
  limits: JSON.parse(limits), onFatal: (error) => { throw error; }, onSpace() {},
});
const model = new LogModel();
await model.restore(log);
await log.start({ memberId: 1n, clusterId: 2n });
for (let round = 0; ; round++) {
  const first = log.raft.lastIndex() + 1;
  const entries = [];
  for (let i = 0; i < 1 + (round % 9); i++) entries.push(entryFor(first + i, (first + i) % 300, 100 + ((first + i) % 900)));
  log.writer.append(entries, undefined);
  if (round % 2 === 0) log.writer.flushSync();
  else await new Promise((resolve) => log.writer.flush(resolve));
  for (const entry of entries) {
    const location = log.writer.locationOf(entry.index);
    model.apply(entry.index, entry.data, location.file, location.offset);
  }
  process.stdout.write(log.raft.lastIndex() + "\\n");
  if (round % 60 === 30) void (round % 120 === 30 ? log.checkpoint(model) : log.reclaim(model, true));
  if (round % 10 === 0) await new Promise(setImmediate);
}
`;

/** Runs the writer until it has printed `lines` lines, kills it, and returns the last index it printed. */
async function writeAndKill(directory: string, lines: number): Promise<number> {
  const child = spawn(
    process.execPath,
    ["--input-type=module", "-e", writer, directory, JSON.stringify(limits)],
    { stdio: ["ignore", "pipe", "inherit"] },
  );
  let printed = "";
  let count = 0;
  child.stdout.setEncoding("latin1");
  child.stdout.on("data", (text: string) => {
    printed += text;
    count += text.split("\n").length - 1;
    if (count >= lines) child.kill("SIGKILL");
  });
  await once(child, "close");
  assert.equal(child.signalCode, "SIGKILL", "the writer works until it is killed");
  return Number(printed.slice(0, printed.lastIndexOf("\n")).split("\n").at(-1));
}

test("kill -9 at random moments loses nothing that was flushed", async () => {
  const directory = temporaryDirectory();
  const random = new SeededRandom(seed);
  for (let round = 0; round < 4; round++) {
    const acknowledged = await writeAndKill(directory, 50 + random.below(400));
    const log = await openTestLog({
      directory,
      disk: nodeDisk(),
      clock: nodeClock(),
      expected: undefined,
      limits,
    });
    assert.ok(log.raft.lastIndex() >= acknowledged, `FUZZ_SEED=${seed} round ${round}`);
    const model = new LogModel();
    await model.restore(log);
    assert.equal(model.wrongRow(log), undefined, `FUZZ_SEED=${seed} round ${round}`);
    await log.close();
  }
});
