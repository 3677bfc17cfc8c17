// Goal: a response is parsed correctly however it is split, and invalid ones are rejected. Method: hand-written bytes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1FromBytes } from "../../base/bytes.ts";
import { HttpResponseParser } from "./http-response.ts";
import { BodyError } from "./request-body.ts";

/** Parses `text` in chunks of `chunkBytes`, and returns the response and its body. */
function read(text: string, chunkBytes: number): { reply: HttpResponseParser; body: string } {
  const reply = new HttpResponseParser();
  const bytes = Buffer.from(text, "latin1");
  let body = "";
  for (let at = 0; at < bytes.length; at += chunkBytes)
    for (const part of reply.parse(bytes.subarray(at, at + chunkBytes))) body += latin1FromBytes(part);
  return { reply, body };
}

const CHUNKED = "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.4\r\nTransfer-Encoding: chunked\r\n\r\n";

test("a response is parsed the same however it is split", () => {
  const text = `${CHUNKED}00000005\r\nhello\r\n1A\r\n${"x".repeat(26)}\r\n0\r\n\r\n`;
  for (let chunkBytes = 1; chunkBytes <= text.length; chunkBytes++) {
    const { reply, body } = read(text, chunkBytes);
    assert.equal(reply.head?.status, 200);
    assert.equal(reply.head.headers["x-server-version"], "3.7.4");
    assert.equal(body, `hello${"x".repeat(26)}`);
    assert.equal(reply.ended, true);
  }
});

test("a body is delimited by its Content-Length, is absent, or ends with the connection", () => {
  const whole = read("HTTP/1.1 412 Precondition Failed\r\nContent-Length: 4\r\n\r\nwhy\nmore", 7);
  assert.deepEqual([whole.reply.head?.status, whole.body, whole.reply.ended], [412, "why\n", true]);
  const empty = read("HTTP/1.1 410 Gone\r\nContent-Length: 0\r\n\r\n", 100);
  assert.deepEqual([empty.body, empty.reply.ended], ["", true]);
  const open = read("HTTP/1.0 200 OK\r\n\r\nand so on", 5);
  assert.deepEqual([open.body, open.reply.ended], ["and so on", false]);
});

test("invalid HTTP is rejected", () => {
  const bad = [
    "SSH-2.0-OpenSSH_9.2\r\n\r\n",
    `HTTP/1.1 200 OK\r\nX: ${"y".repeat(20_000)}`,
    ...["0.5", "-1", "1e3", "x"].map((length) => `HTTP/1.1 200 OK\r\nContent-Length: ${length}\r\n\r\nbody`),
    `${CHUNKED}5;name=value\r\nhello`,
    `${CHUNKED}${"f".repeat(13)}`,
  ];
  for (const text of bad) assert.throws(() => read(text, 1000), BodyError, text.slice(0, 90));
});
