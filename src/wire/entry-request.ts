// Decodes the request in a log entry. Unlike a client's request, an entry is not read strictly, because a member,
// possibly of another version, has already accepted it.
import { inapplicable } from "../base/inapplicable.ts";
import { DecodeError } from "./decode-error.ts";
import {
  decodePutRequest,
  decodeTxnRequest,
  type PutRequest,
  type TxnRequest,
} from "./generated/etcdserverpb.ts";
import {
  createInternalRaftRequest,
  decodeRequestHeader,
  type InternalRaftRequest,
  type RequestHeader,
  readInternalRaftRequest,
} from "./generated/raft-internal.ts";
import { Reader } from "./reader.ts";

/** First bytes of an InternalRaftRequest with a put or a txn: fields 4 and 6, length-delimited. */
export const PUT_TAG = 0x22;
const TXN_TAG = 0x32;

export type PlainWrite = { readonly header: RequestHeader; readonly request: PutRequest | TxnRequest };

/**
 * Decodes a put or a txn without building the InternalRaftRequest around it, which has 32 fields. The entry must be
 * encoded the way Cairn proposes it: the request followed by the header. Returns undefined for any other entry.
 */
export function plainWrite(data: Uint8Array): PlainWrite | undefined {
  if (data.length === 0 || (data[0] !== PUT_TAG && data[0] !== TXN_TAG)) return undefined;
  let length = 0;
  let at = 1;
  for (let shift = 0; shift < 28; shift += 7) {
    const byte = data[at++]!;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) break;
  }
  const end = at + length;
  // The rest must be exactly a header: the tag of field 100, length-delimited, and a length below 128.
  if (data[end] !== 0xa2 || data[end + 1] !== 0x06 || end + 3 + data[end + 2]! !== data.length)
    return undefined;
  try {
    const header = decodeRequestHeader(data, end + 3, data.length);
    const request = data[0] === PUT_TAG ? decodePutRequest(data, at, end) : decodeTxnRequest(data, at, end);
    return { header, request };
  } catch (error) {
    // `committedRequest` is not strict, and reports an invalid entry.
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** Throws a DecodeError when the bytes are not a request. */
export function decodeEntryRequest(data: Uint8Array): InternalRaftRequest {
  return readInternalRaftRequest(new Reader(data, 0, data.length, false), createInternalRaftRequest());
}

/** Like decodeEntryRequest, but for a committed entry: throws an InapplicableError instead. */
export function committedRequest(data: Uint8Array): InternalRaftRequest {
  try {
    return decodeEntryRequest(data);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return inapplicable(`its data is not a valid request (${error.message})`);
  }
}
