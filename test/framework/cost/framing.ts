// Puts requests into HTTP/1.1 messages, HTTP/2 frames and WebSocket frames.
import { Flag, FRAME_BYTES, FrameType } from "../../../src/node/http2/protocol.ts";
import { frame as frameOfBytes } from "../../../src/server/grpc/testing/wire.ts";
import { joined, type Script, uint, varint } from "./input.ts";

export type Headers = Readonly<Record<string, string>>;

export function httpHead(method: string, path: string, headers: Headers = {}): string {
  const lines = Object.entries({ host: "127.0.0.1", ...headers }).map(
    ([name, value]) => `${name}: ${value}\r\n`,
  );
  return `${method} ${path} HTTP/1.1\r\n${lines.join("")}\r\n`;
}

export function httpPost(path: string, body: string, headers: Headers = {}): string {
  return httpHead("POST", path, { "content-length": String(body.length), ...headers }) + body;
}

export const authorization = (token: string): Headers => (token === "" ? {} : { authorization: token });

export function frame(type: number, flags: number, stream: number, payload = ""): string {
  return frameOfBytes(type, flags, stream, Buffer.from(payload, "latin1")).toString("latin1");
}

/** An HPACK string; `flags` is 0x80 if it is Huffman-coded. */
export function hpackString(value: string, flags = 0): string {
  const length = String.fromCharCode(flags | Math.min(value.length, 127));
  return length + (value.length < 127 ? "" : varint(value.length - 127)) + value;
}

export function hpackField(name: string, value: string, isIndexed = false): string {
  return (isIndexed ? "\x40" : "\0") + hpackString(name) + hpackString(value);
}

export function grpcHeaders(path: string, token: string, more: Headers = {}): string {
  const headers = {
    ...{ ":method": "POST", ":scheme": "http", ":path": path, ":authority": "127.0.0.1" },
    ...{ "content-type": "application/grpc", ...(token === "" ? {} : { token }), ...more },
  };
  return Object.entries(headers)
    .map(([name, value]) => hpackField(name, value))
    .join("");
}

export function headerFrames(stream: number, block: string, flags = 0, frameBytes = FRAME_BYTES): string {
  const count = Math.ceil(block.length / frameBytes);
  return joined(count, (index) => {
    const last = index === count - 1 ? Flag.EndHeaders : 0;
    const part = block.slice(index * frameBytes, (index + 1) * frameBytes);
    return index === 0
      ? frame(FrameType.Headers, flags | last, stream, part)
      : frame(FrameType.Continuation, last, stream, part);
  });
}

export function dataFrames(stream: number, data: string, ends: boolean, frameBytes = FRAME_BYTES): string {
  const count = Math.ceil(data.length / frameBytes);
  return joined(count, (index) => {
    const flags = ends && index === count - 1 ? Flag.EndStream : 0;
    return frame(FrameType.Data, flags, stream, data.slice(index * frameBytes, (index + 1) * frameBytes));
  });
}

export const grpcMessage = (message: string): string => `\0${uint(4, message.length)}${message}`;
export const streamId = (index: number): number => 2 * index + 1;

export function grpcCall(index: number, headers: string, messages: readonly string[], ends = true): string {
  const stream = streamId(index);
  return headerFrames(stream, headers) + dataFrames(stream, messages.map(grpcMessage).join(""), ends);
}

export const http2 = (bytes: string, responses = 1): Script => ({
  listener: "client",
  http2: true,
  bytes,
  responses,
});

export function webSocketUpgrade(path: string, token: string, more: Headers = {}): string {
  return httpHead("GET", path, {
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": btoa("0123456789abcdef"),
    ...(token === "" ? {} : { cookie: `token=${token}` }),
    ...more,
  });
}

/** A client's frame. Its mask is zero, which leaves the payload as it is. */
export function webSocketFrame(opcode: number, payload: string, isFinal = true): string {
  const { length } = payload;
  const size =
    length < 126
      ? uint(1, 128 + length)
      : length < 65536
        ? `\xfe${uint(2, length)}`
        : `\xff${uint(8, length)}`;
  return `${uint(1, opcode + (isFinal ? 128 : 0))}${size}\0\0\0\0${payload}`;
}
