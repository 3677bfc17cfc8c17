// Goal: messages leave in order and within the server's limits, and are put together again however they are split.
// Method: a sender on an in-memory stream whose frames are listed, and every split of a few messages.
import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { FrameReader } from "../../../node/http2/frame-reader.ts";
import { HpackDecoder } from "../../../node/http2/hpack-decoder.ts";
import { Setting } from "../../../node/http2/protocol.ts";
import { MessageReader } from "../message-reader.ts";
import { RequestHeaders } from "./request-headers.ts";
import { Sender } from "./sender.ts";
import { Stream } from "./stream.ts";

async function setUp(setting: number, value: number) {
  const seen: string[] = [];
  const frame = (type: number, flags: number, id: number, _: Buffer, start: number, end: number) =>
    seen.push(
      type === 0 ? `${id}:${end - start}${flags ? "." : ""}` : `${type === 1 ? "open" : "reset"}${id}`,
    ) > 0;
  const reader = new FrameReader({ frame, frameTooLong: () => assert.fail() });
  const write = (chunk: Buffer, _: string, done: () => void): void => {
    reader.read(chunk);
    done();
  };
  const sender = new Sender(new Duplex({ write }), new RequestHeaders("http", "a"), 1 << 20);
  /** The frames since the last look. DATA is "stream:bytes", with a dot if it ends the stream. */
  const sent = () => turn().then(() => seen.splice(0).join(" "));
  const open = (): Stream => {
    const owner = { headerBlock: () => Buffer.of(0x83), onDrain: () => seen.push("drain") };
    const stream = new Stream(owner as never);
    sender.add(stream);
    return stream;
  };
  await sent();
  sender.setting(setting, value);
  return { sender, sent, open };
}

test("a small message waits behind a large one of its stream, and streams take turns in the window", async () => {
  const { sender, sent, open } = await setUp(Setting.InitialWindowSize, 1 << 20);
  const [a, b] = [open(), open()];
  assert.deepEqual(
    [20_000, 10].map((bytes) => sender.message(a, new Uint8Array(bytes - 5), false)),
    [true, true],
  );
  sender.end(a);
  assert.equal(sender.message(b, new Uint8Array(65_531), false), false);
  assert.equal(await sent(), "open1 open3 1:16384 3:16384 1:3616 3:16384 1:10. 3:12757");
  sender.credit(0, 20_010);
  assert.equal(await sent(), "3:16384 3:3626");
  sender.credit(0, 1);
  assert.equal(await sent(), "drain 3:1");
  assert.deepEqual(
    [0, 2 ** 31 - 1, 1].map((bytes) => sender.credit(0, bytes)),
    [false, true, false],
  );
});

test("a stream's window follows the settings, and a removed stream sends nothing more", async () => {
  const { sender, sent, open } = await setUp(Setting.InitialWindowSize, 10);
  const [a, b] = [open(), open()];
  sender.message(a, new Uint8Array(95), true);
  sender.message(b, new Uint8Array(1), true);
  assert.equal(await sent(), "open1 open3 3:6. 1:10");
  sender.setting(Setting.InitialWindowSize, 4);
  sender.credit(1, 8);
  assert.equal(await sent(), "1:2");
  sender.credit(1, 99);
  sender.remove(a, true);
  assert.equal(await sent(), "reset1");
});

test("streams beyond the limit open in order, unless they were removed", async () => {
  const { sender, sent, open } = await setUp(Setting.MaxConcurrentStreams, 1);
  const [a, removed, b] = [open(), open(), open()];
  sender.end(b);
  sender.remove(removed, true);
  assert.equal(await sent(), "open1");
  sender.remove(a, false);
  sender.message(open(), new Uint8Array(2), true);
  assert.equal(await sent(), "open3 3:0.");
  sender.remove(b, false);
  assert.equal(await sent(), "open5 5:7.");
});

test("a repeated header block has the current token and timeout, also after the table has changed", () => {
  const [encoder, decoder] = [new RequestHeaders("https", "a:1"), new HpackDecoder()];
  const tokens = [..."abcde"].map((letter) => ({ token: letter.repeat(1000) }));
  const timeouts = [
    [Infinity],
    [Infinity],
    [1e8 - 1, "99999999m"],
    [1e8 + 1, "100001S"],
    [Infinity],
  ] as const;
  for (let n = 0; n < 120; n++) {
    if (n === 100) encoder.limitTable(200);
    const [path, metadata] = [`/${n % 2}`, tokens[n % 2 && Math.floor(n / 7) % 5]!];
    const [millis, text] = timeouts[Math.floor(n / 16) % 5]!;
    const block = Buffer.from(encoder.encode(path, metadata, millis));
    const fields = decoder.decode(block, 0, block.length, 9999)!;
    assert.deepEqual(
      [":scheme", ":path", ":authority", "token", "grpc-timeout"].map(
        (name) => fields.find((field) => field.name === name)?.value,
      ),
      ["https", path, "a:1", metadata.token, text],
    );
  }
});

test("messages are reassembled from frames of every size", () => {
  const messages = [[1, 2, 3, 4, 5, 6, 7], [], [8, 9]];
  const bytes = Buffer.from(messages.flatMap((message) => [0, 0, 0, 0, message.length, ...message]));
  for (let size = 1; size <= bytes.length; size++) {
    const seen: number[][] = [];
    const reader = new MessageReader(7, { onMessage: (message) => seen.push([...message]) });
    for (let at = 0; at < bytes.length; at += size) reader.push(bytes, at, Math.min(at + size, bytes.length));
    assert.deepEqual([seen, reader.isWithinMessage], [messages, false]);
  }
});
