// Goal: what a session has stored or started ends with it, and a second session is told whom it waits for. Method: the
// agent and the driver's end, joined by streams in this process.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { PassThrough, Readable } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { serve } from "./agent.ts";
import { HostLock } from "./host-lock.ts";
import { encodeFrame, framesOf } from "./protocol.ts";
import { CONNECTION_FAILED, sessionOf } from "./session.ts";

function connect(root = temporaryDirectory()) {
  const places = { lock: `${root}/lock`, folder: `${root}/lent` };
  const child = Object.assign(new EventEmitter(), {
    stdin: new PassThrough(),
    stdout: new PassThrough(),
    stderr: new PassThrough(),
  });
  child.stdout.write("Welcome, without a line break");
  const served = serve(child.stdin, (text) => child.stdout.write(text), places).then(() =>
    child.emit("close", 0),
  );
  return { ...places, child, served, session: sessionOf(child as never) };
}

test("frames are the same in pieces of any size", async () => {
  const bytes = Buffer.concat(
    [{ id: 1, args: ["é"] }, new Uint8Array(), Buffer.from("data"), { id: 2, kubectl: [] }].map(encodeFrame),
  );
  for (const size of [1, 3, 7, bytes.length]) {
    const pieces = Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
      bytes.subarray(at * size, (at + 1) * size),
    );
    const frames = await Array.fromAsync(framesOf(Readable.from(pieces)));
    assert.equal(frames.map((one) => (one instanceof Uint8Array ? `${one}` : one.id)).join(""), "1data2");
  }
});

test("a lent file is private, and ends with the session", async () => {
  const { session, folder } = connect();
  assert.ok("cairn" in (await session.greeted));
  const { stdout: path } = await session.call(
    { file: { name: "a.db", size: 6, mtimeMs: 5000 } },
    undefined,
    Readable.from([Buffer.from("sec"), Buffer.from("ret")]),
  );
  const { mode, mtimeMs } = statSync(path);
  assert.deepEqual([readFileSync(path, "utf8"), mode & 0o777, mtimeMs], ["secret", 0o600, 5000]);
  await session.close();
  assert.ok(!existsSync(folder));
});

test("a file whose connection breaks is deleted, and so is that of a session which was killed", async () => {
  const { session, child, folder, served } = connect();
  mkdirSync(folder);
  writeFileSync(`${folder}/${process.pid}-1-0`, "secret");
  assert.equal((await session.call({ args: ["version"], holder: "a" })).code, 0);
  let names: string[] = [];
  async function* half() {
    yield Buffer.from("sec");
    await nextTurn();
    names = readdirSync(folder);
    child.stdin.destroy();
  }
  assert.ok(
    [1, CONNECTION_FAILED].includes(
      (await session.call({ file: { name: "a.db", size: 6, mtimeMs: 0 } }, undefined, half())).code,
    ),
  );
  await served;
  assert.deepEqual([names.length, existsSync(folder)], [1, false]);
});

test("a command waits for another driver's, and names it", async () => {
  const { session, lock } = connect();
  const [holding, told] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
  const held = new HostLock(lock).with("a restart", new AbortController().signal, assert.fail, () => {
    holding.resolve();
    return told.promise;
  });
  await holding.promise;
  const { code } = await session.call({ args: ["version"], holder: "b" }, ({ text }) => told.resolve(text));
  assert.match(
    await held,
    /^Waiting, because this host is busy with a restart, which runs here as process \d+/,
  );
  assert.equal(code, 0);
  await session.close();
});
