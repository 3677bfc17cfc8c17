// Converts an encoded response to JSON as protojson does for etcd's gateway: field names from the .proto, 64-bit
// numbers as strings, bytes in base64, enums by name, and no zero values. The input may arrive in parts, so a large
// response is never fully in memory. The input must be canonical, as Cairn's encoders write it: fields in order, and
// the items of a list adjacent.
import { assert } from "../../base/assert.ts";
import { enumName } from "../../wire/descriptor.ts";
import { signedBigint, unsignedBigint } from "../../wire/long.ts";
import { type JsonField, type MessageFields, messageFields } from "./message-fields.ts";

const VARINT = 0;
const DELIMITED = 2;
const NO_BYTES = Buffer.alloc(0);

/** A message that is being read. */
type Open = {
  readonly fields: MessageFields["byNumber"];
  /** The offset of the message's end, from the start of the response. */
  readonly end: number;
  isEmpty: boolean;
  /** The number of the list field that is being printed, or 0. */
  list: number;
};

export class ResponseJson {
  readonly #escapesHtml: boolean;
  readonly #open: Open[];
  /** Bytes that were received but do not complete a field. */
  #bytes: Buffer = NO_BYTES;
  /** Offset of #bytes in the response. */
  #offset = 0;
  #at = 0;
  #out = "{";
  /**
   * The number of bytes still missing from the value that is being printed, and the bytes left over from the last
   * base64 group.
   */
  #valueBytes = 0;
  #carry: Buffer = NO_BYTES;
  #low = 0;
  #high = 0;

  /** If `escapesHtml` is true, HTML characters are escaped, as Go's encoding/json does for streamed responses. */
  constructor(typeName: string, escapesHtml = false) {
    this.#escapesHtml = escapesHtml;
    const fields = messageFields(typeName).byNumber;
    this.#open = [{ fields, end: Number.POSITIVE_INFINITY, isEmpty: true, list: 0 }];
  }

  /** Converts the next bytes of the response to JSON. The bytes must not change until the response has ended. */
  feed(part: Uint8Array): string {
    const bytes = Buffer.from(part.buffer, part.byteOffset, part.length);
    this.#bytes = this.#bytes.length === 0 ? bytes : Buffer.concat([this.#bytes, bytes]);
    this.#at = 0;
    while (this.#step());
    this.#bytes = this.#at === this.#bytes.length ? NO_BYTES : this.#bytes.subarray(this.#at);
    this.#offset += this.#at;
    return this.#take();
  }

  /** Returns the JSON that follows the last byte. */
  finish(): string {
    assert(this.#open.length === 1 && this.#bytes.length === 0, "a response ends at a field boundary");
    this.#close();
    return this.#take();
  }

  #take(): string {
    const out = this.#out;
    this.#out = "";
    return out;
  }

  /** Prints one field or a part of it. Returns false if more bytes are needed. */
  #step(): boolean {
    if (this.#valueBytes > 0) return this.#value();
    if (this.#offset + this.#at === this.#open.at(-1)!.end) {
      this.#close();
      return true;
    }
    const start = this.#at;
    if (this.#varint() && this.#field(this.#low)) return true;
    this.#at = start;
    return false;
  }

  #close(): void {
    const { list } = this.#open.pop()!;
    this.#out += list === 0 ? "}" : "]}";
  }

  #field(tag: number): boolean {
    const field = this.#open.at(-1)!.fields.get(tag >>> 3);
    const wireType = tag & 7;
    assert(
      field !== undefined && (wireType === VARINT || wireType === DELIMITED),
      "a response has only known fields",
    );
    if (!this.#varint()) return false;
    if (wireType === VARINT) {
      const isZero = this.#low === 0 && this.#high === 0;
      if (!isZero || field.oneof !== "" || field.repeated)
        this.#out += this.#nameOf(field) + this.#number(field);
      return true;
    }
    const length = this.#low;
    if (field.kind === "bytes") {
      if (length > 0 || field.oneof !== "" || field.repeated)
        this.#out += `${this.#nameOf(field)}"${length === 0 ? '"' : ""}`;
      this.#valueBytes = length;
      return true;
    }
    if (field.kind === "message") {
      this.#out += `${this.#nameOf(field)}{`;
      const { byNumber: fields } = messageFields(field.typeName);
      this.#open.push({ fields, end: this.#offset + this.#at + length, isEmpty: true, list: 0 });
      return true;
    }
    // Strings and packed numbers are short, and printed when they are complete.
    if (this.#at + length > this.#bytes.length) return false;
    if (field.kind === "string") this.#text(field, length);
    else this.#packed(field, length);
    return true;
  }

  /** The text that precedes a value: a comma, the field's name, and the brackets of lists. */
  #nameOf(field: JsonField): string {
    const open = this.#open.at(-1)!;
    if (open.list === field.number) return ",";
    const closing = open.list === 0 ? "" : "]";
    const comma = open.isEmpty ? "" : ",";
    open.isEmpty = false;
    open.list = field.repeated ? field.number : 0;
    return `${closing}${comma}"${field.name}":${field.repeated ? "[" : ""}`;
  }

  #number(field: JsonField): string {
    const low = this.#low;
    const high = this.#high;
    switch (field.kind) {
      case "bool":
        return low === 0 && high === 0 ? "false" : "true";
      case "uint32":
        return String(low);
      case "enum": {
        const name = enumName(field.typeName, low | 0);
        return name === undefined ? String(low | 0) : `"${name}"`;
      }
      case "uint64":
        return `"${high === 0 ? low : unsignedBigint(low, high)}"`;
      default:
        return `"${high === 0 ? low : signedBigint(low, high)}"`;
    }
  }

  #packed(field: JsonField, length: number): void {
    const end = this.#at + length;
    while (this.#at < end && this.#varint()) this.#out += this.#nameOf(field) + this.#number(field);
  }

  #text(field: JsonField, length: number): void {
    const text = this.#bytes.toString("utf8", this.#at, this.#at + length);
    this.#at += length;
    if (length > 0 || field.oneof !== "" || field.repeated)
      this.#out += this.#nameOf(field) + quoteJson(text, this.#escapesHtml);
  }

  /**
   * Prints the received part of a `bytes` value. Base64 encodes groups of three bytes, so a remainder is kept for
   * later.
   */
  #value(): boolean {
    const end = Math.min(this.#at + this.#valueBytes, this.#bytes.length);
    if (end === this.#at) return false;
    if (this.#carry.length === 0 && end - this.#at === this.#valueBytes) {
      this.#out += `${this.#bytes.toString("base64", this.#at, end)}"`;
      this.#valueBytes = 0;
      this.#at = end;
      return true;
    }
    const arrived = this.#bytes.subarray(this.#at, end);
    const ready = this.#carry.length === 0 ? arrived : Buffer.concat([this.#carry, arrived]);
    this.#valueBytes -= arrived.length;
    this.#at = end;
    const used = this.#valueBytes === 0 ? ready.length : ready.length - (ready.length % 3);
    this.#out += ready.toString("base64", 0, used);
    this.#carry = ready.subarray(used);
    if (this.#valueBytes === 0) this.#out += '"';
    return true;
  }

  /** Reads a varint into its low and high 32 bits. Returns false if it is incomplete. */
  #varint(): boolean {
    const bytes = this.#bytes;
    let low = 0;
    let high = 0;
    let shift = 0;
    for (let at = this.#at; at < bytes.length; at++, shift += 7) {
      const byte = bytes[at]!;
      const bits = byte & 0x7f;
      if (shift < 32) low |= bits << shift;
      if (shift === 28) high = bits >> 4;
      else if (shift > 28) high |= bits << (shift - 32);
      if (byte >= 0x80) continue;
      this.#at = at + 1;
      this.#low = low >>> 0;
      this.#high = high >>> 0;
      return true;
    }
    return false;
  }
}

const HTML = /[<>&\u2028\u2029]/g;

/** Quotes a JSON string as Go does. With `escapesHtml`, HTML characters are escaped, as in encoding/json. */
export function quoteJson(text: string, escapesHtml: boolean): string {
  const quoted = JSON.stringify(text);
  if (!escapesHtml) return quoted;
  return quoted.replace(HTML, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
