// Goal: a flush on its own thread writes and reports exactly what the same calls in the pool would. Method: real files.
import assert from "node:assert/strict";
import { closeSync, mkdtempSync, openSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { nodeDisk } from "./disk.ts";
import { FLUSH_BYTES_MAX, type FlushJob, FlushThread } from "./flush-thread.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);

/** Repeats `attempt` until the thread has started and takes the job. */
async function onThread<T>(attempt: () => Promise<T> | undefined): Promise<T> {
  for (;;) {
    const result = attempt();
    if (result !== undefined) return await result;
    await setImmediate();
  }
}

function files(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "cairn-flush-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const open = (path: string, flags: string): number => {
    const fd = openSync(path, flags);
    t.after(() => closeSync(fd));
    return fd;
  };
  const [path, markPath] = [join(directory, "log"), join(directory, "mark")];
  const mark = { fd: open(markPath, "w"), bytes: bytes("M"), position: 1 };
  const job: FlushJob = {
    fd: open(path, "w"),
    path,
    chunks: [bytes("ab"), bytes("c")],
    position: 2,
    syncs: true,
    mark,
  };
  return { open, path, markPath, mark, job };
}

test("the thread writes the bytes and the mark, and looks up the path", async (t) => {
  const { path, markPath, job } = files(t);
  const thread = new FlushThread();
  assert.equal(thread.run(job), undefined);
  const { inode, failure } = await onThread(() => thread.run(job));
  assert.deepEqual([inode, failure], [statSync(path).ino, undefined]);
  assert.deepEqual([readFileSync(path, "latin1"), readFileSync(markPath, "latin1")], ["\0\0abc", "\0M"]);
  await thread.run({ ...job, head: bytes("H") });
  assert.deepEqual([readFileSync(path, "latin1"), readFileSync(markPath, "latin1")], ["H\0abc", "\0M"]);
  assert.equal(thread.run({ ...job, chunks: [new Uint8Array(FLUSH_BYTES_MAX)] }), undefined);
});

test("each result belongs to its own job", async (t) => {
  const { path, job } = files(t);
  const thread = new FlushThread();
  await onThread(() => thread.run(job));
  for (let n = 1000; n < 3000; n++) {
    await thread.run({ ...job, chunks: [bytes(`${n}`)], position: 0, syncs: false });
    assert.equal(readFileSync(path, "latin1").slice(0, 4), `${n}`);
  }
});

test("a failure names its step, and the mark is written only after an fsync", async (t) => {
  const { open, path, markPath, mark, job } = files(t);
  const thread = new FlushThread();
  const failureOf = async (changed: Partial<FlushJob>) => {
    const { failure } = await onThread(() => thread.run({ ...job, ...changed }));
    return [failure?.step, failure?.code];
  };
  assert.equal((await failureOf({ fd: open(path, "r") }))[0], "write");
  if (process.platform === "linux") {
    assert.deepEqual(await failureOf({ fd: open("/dev/full", "w") }), ["write", "ENOSPC"]);
    assert.deepEqual(await failureOf({ fd: open("/dev/null", "w") }), ["sync", "EINVAL"]);
  }
  assert.equal(statSync(markPath).size, 0);
  assert.equal((await failureOf({ mark: { ...mark, fd: open(markPath, "r") } }))[0], "mark");
  assert.deepEqual(await failureOf({}), [undefined, undefined]);
});

test("a thread that has exited for lack of work is started again", async (t) => {
  const { job } = files(t);
  const thread = new FlushThread(20);
  const exits: Promise<unknown>[] = [];
  const started = (worker: NodeJS.EventEmitter & { ref(): void }): void =>
    void exits.push(new Promise((resolve) => worker.once("exit", resolve)));
  process.on("worker", started);
  const alive = setInterval(() => {}, 1000);
  t.after(() => {
    process.off("worker", started);
    clearInterval(alive);
  });
  await onThread(() => thread.run(job));
  await exits.at(-1);
  const count = exits.length;
  assert.equal((await onThread(() => thread.run(job))).failure, undefined);
  assert.ok(exits.length > count);
});

test("a flush in one job notices that its file was moved", async (t) => {
  const { path } = files(t);
  const file = await nodeDisk().open(path, "write");
  const isNamed = async () =>
    (await onThread(() => file.flushAtOnce!({ chunks: [bytes("a")], position: 0 }))).isNamed;
  assert.deepEqual([await isNamed(), await isNamed()], [true, true]);
  renameSync(path, `${path}.moved`);
  assert.equal(await isNamed(), false);
  await file.close();
});
