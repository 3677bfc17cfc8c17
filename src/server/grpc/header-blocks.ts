// Prebuilt header blocks of gRPC responses. The first response on a connection adds `content-type: application/grpc`
// and `grpc-status: 0` to the client's dynamic table; later OK responses need only two bytes of headers and one of
// trailers. connection.encoderState records what was added: 0 for nothing, 1 for content-type, 2 for both, and -1 if
// the client's table is too small, so that literals must be used. Blocks must be written in the order in which they are
// sent.
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Connection } from "../http2/connection.ts";
import { DEADLINE_EXCEEDED, encodeMessage } from "./status.ts";

const SIZE_UPDATE_0 = 0x20;
const STATUS_200 = 0x88;
const CONTENT_TYPE = "application/grpc";

function ascii(text: string): number[] {
  return [...Buffer.from(text, "latin1")];
}

/** An HPACK string without Huffman coding. */
function hpackString(text: string): number[] {
  const bytes = ascii(text);
  if (bytes.length < 127) return [bytes.length, ...bytes];
  const length = [127];
  let rest = bytes.length - 127;
  for (; rest >= 128; rest = Math.floor(rest / 128)) length.push((rest & 0x7f) | 0x80);
  length.push(rest);
  return length.concat(bytes);
}

/** A field that is not added to the client's dynamic table. */
function literal(name: string, value: string): number[] {
  return [0x00, ...hpackString(name), ...hpackString(value)];
}

// content-type is entry 31 of the static table.
const CONTENT_TYPE_LITERAL = [0x0f, 31 - 15, ...hpackString(CONTENT_TYPE)];
const CONTENT_TYPE_INDEXING = [0x40 | 31, ...hpackString(CONTENT_TYPE)];
const STATUS_OK_INDEXING = [0x40, ...hpackString("grpc-status"), ...hpackString("0")];
const NEWEST = 0x80 | 62;

/** Indexed by encoderState + 1. */
const RESPONSE: readonly Uint8Array[] = [
  Uint8Array.of(STATUS_200, ...CONTENT_TYPE_LITERAL),
  Uint8Array.of(STATUS_200, ...CONTENT_TYPE_INDEXING),
  Uint8Array.of(STATUS_200, NEWEST),
  Uint8Array.of(STATUS_200, NEWEST + 1),
];
const TRAILERS_OK: readonly Uint8Array[] = [
  Uint8Array.from(literal("grpc-status", "0")),
  Uint8Array.from(literal("grpc-status", "0")),
  Uint8Array.from(STATUS_OK_INDEXING),
  Uint8Array.of(NEWEST),
];

function withShrink(connection: Connection, block: Uint8Array): Uint8Array {
  if (!connection.encoderMustShrink) return block;
  connection.encoderMustShrink = false;
  return Uint8Array.from([SIZE_UPDATE_0, ...block]);
}

/** Writes status 200 and the content type. */
export function writeResponseHeaders(connection: Connection, streamId: number): void {
  const state = connection.encoderState;
  if (state === 0) connection.encoderState = 1;
  connection.sender.headers(streamId, withShrink(connection, RESPONSE[state + 1]!), false);
}

/** Writes grpc-status 0. Must be called after writeResponseHeaders. */
export function writeTrailersOk(connection: Connection, streamId: number): void {
  const state = connection.encoderState;
  if (state === 1) connection.encoderState = 2;
  connection.sender.headers(streamId, withShrink(connection, TRAILERS_OK[state + 1]!), true);
}

function statusFields(error: EtcdError): number[] {
  return [
    ...literal("grpc-status", String(error.code)),
    ...literal("grpc-message", encodeMessage(error.message)),
  ];
}

export function writeTrailers(connection: Connection, streamId: number, error: EtcdError): void {
  connection.sender.headers(streamId, withShrink(connection, Uint8Array.from(statusFields(error))), true);
}

function trailersOnly(error: EtcdError, httpStatus: number): Uint8Array {
  const status = httpStatus === 200 ? [STATUS_200] : [0x08, ...hpackString(String(httpStatus))];
  return Uint8Array.from([...status, ...CONTENT_TYPE_LITERAL, ...statusFields(error)]);
}

/** Under overload, the cost of these errors decides how much time is left for answers. */
const PREBUILT = new Map(
  [errors.tooManyRequests, DEADLINE_EXCEEDED].map((error) => [error, trailersOnly(error, 200)]),
);

/**
 * Writes an error as the whole response: headers and trailers in one block. `httpStatus` differs from 200 only for
 * requests that grpc-go rejects before they reach a method.
 */
export function writeTrailersOnly(
  connection: Connection,
  streamId: number,
  error: EtcdError,
  httpStatus: number,
): void {
  const block = PREBUILT.get(error) ?? trailersOnly(error, httpStatus);
  connection.sender.headers(streamId, withShrink(connection, block), true);
}

/** Writes the headers of a plain HTTP response. Names must be in lower case. */
export function writePlainHeaders(
  connection: Connection,
  streamId: number,
  httpStatus: number,
  headers: readonly (readonly [name: string, value: string])[],
  endStream: boolean,
): void {
  const block = [
    0x08,
    ...hpackString(String(httpStatus)),
    ...headers.flatMap(([name, value]) => literal(name, value)),
  ];
  connection.sender.headers(streamId, withShrink(connection, Uint8Array.from(block)), endStream);
}
