// Encodes DNS queries with dns-packet, and judges their responses as Go's resolver does (net/dnsclient_unix.go, 1.26). A
// response is untrusted input, so no bytes may make this code throw or loop.
import packet from "dns-packet";
import { canonicalIp } from "../../base/ip-address.ts";
import { type DnsRecord, isDomainName, type Question, type RecordType, type Response } from "./question.ts";

export const RECORD_TYPES = { A: 1, PTR: 12, AAAA: 28, SRV: 33 } as const;
const OPT = 41;
const NXDOMAIN = 3;
const IS_RESPONSE = 0x8000;
const HEADER_BYTES = 12;
/** The type, class, TTL and length between a record's name and its data. */
const FIELDS_BYTES = 10;
/** The size of the largest response over UDP, as in Go. */
const UDP_BYTES_MAX = 1232;

/** `bytes` is the length of what was decoded last. */
type Part<T> = { decode: ((from: Buffer, at: number, options?: object) => T) & { bytes: number } };
/**
 * The decoders of a message's parts, which the package's types omit. Its decoder of whole messages would reject a response
 * for a record that nobody needs, and does not check the length of an address.
 */
const parts = packet as unknown as {
  name: Part<string>;
  question: Part<{ type: string; class: string }>;
  answer: Part<{ data: string | Omit<DnsRecord, "name"> }>;
};

/** The offsets of a record, of its fields, and of its end. */
type RecordBounds = {
  readonly start: number;
  readonly fields: number;
  readonly end: number;
  readonly type: number;
};

export function encodeQuery(id: number, question: Question): Buffer {
  const edns = { name: ".", type: "OPT", udpPayloadSize: UDP_BYTES_MAX } as packet.OptAnswer;
  return packet.encode({ id, flags: packet.RECURSION_DESIRED, questions: [question], additionals: [edns] });
}

/**
 * Returns undefined if the bytes do not respond to this query. Over TCP there is no larger response to ask for, so the
 * records of a truncated one are used.
 */
export function decodeResponse(
  bytes: Buffer,
  id: number,
  question: Question,
  isTcp = false,
): Response | undefined {
  const start = unlessMalformed(() => endOfQuestion(bytes, id, question));
  if (start === undefined) return undefined;
  const word = (index: number): number => bytes.readUInt16BE(2 * index);
  const [flags, answers, additionalsFrom] = [word(1), word(3), word(3) + word(4)];
  if (word(2) !== 1) return "failed";
  const isTruncated = (flags & packet.TRUNCATED_RESPONSE) !== 0;
  if (isTruncated && !isTcp) return "truncated";
  const bounds = boundsOf(bytes, start, additionalsFrom + word(5));
  const additionals = bounds.slice(additionalsFrom);
  // An OPT record has the upper bits of the response code.
  const edns = additionals.find(({ type }) => type === OPT);
  const code = (edns === undefined ? 0 : bytes[edns.fields + 4]! << 4) | (flags & 0xf);
  if (code === NXDOMAIN) return [];
  const isFinal = (flags & (packet.AUTHORITATIVE_ANSWER | packet.RECURSION_AVAILABLE)) !== 0;
  if (code !== 0 || (!isFinal && answers === 0 && additionals.length === 0)) return "failed";
  const records = readAnswers(bytes, bounds.slice(0, answers), question.type, bounds.length >= answers);
  return isTruncated && records.length === 0 ? "truncated" : records;
}

/** dns-packet throws plain errors. */
function unlessMalformed<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch {
    return undefined;
  }
}

/** A dot within a label is escaped, so that the result cannot pass for another name. */
function nameAt(bytes: Buffer, at: number): string {
  return parts.name.decode(bytes, at, { mail: true });
}

function endOfQuestion(bytes: Buffer, id: number, { name, type }: Question): number | undefined {
  const asked = parts.question.decode(bytes, HEADER_BYTES);
  const isResponse =
    bytes.readUInt16BE(0) === id && bytes.readUInt16BE(2) & IS_RESPONSE && bytes.readUInt16BE(4);
  const isSame = nameAt(bytes, HEADER_BYTES).toLowerCase() === name.toLowerCase() && asked.type === type;
  return isResponse && isSame && asked.class === "IN"
    ? HEADER_BYTES + parts.question.decode.bytes
    : undefined;
}

/** Stops before the first record that is incomplete. */
function boundsOf(bytes: Buffer, first: number, count: number): RecordBounds[] {
  const bounds: RecordBounds[] = [];
  for (let start = first; bounds.length < count; start = bounds.at(-1)!.end) {
    if (unlessMalformed(() => nameAt(bytes, start)) === undefined) break;
    const fields = start + parts.name.decode.bytes;
    if (fields + FIELDS_BYTES > bytes.length) break;
    const end = fields + FIELDS_BYTES + bytes.readUInt16BE(fields + FIELDS_BYTES - 2);
    if (end > bytes.length) break;
    bounds.push({ start, fields, end, type: bytes.readUInt16BE(fields) });
  }
  return bounds;
}

/** A recursive server follows aliases itself, so CNAME records are skipped. */
function readAnswers(bytes: Buffer, bounds: RecordBounds[], type: RecordType, isComplete: boolean): Response {
  const wanted = bounds.filter((record) => record.type === RECORD_TYPES[type]);
  const read = wanted.map((record) => unlessMalformed(() => readRecord(bytes, record, type)));
  const bad = read.indexOf(undefined);
  const records = (bad < 0 ? read : read.slice(0, bad)) as DnsRecord[];
  const isWhole = isComplete && bad < 0;
  // The addresses before a malformed record are used. A part of the SRV records would describe another cluster.
  if (type === "A" || type === "AAAA") return isWhole || records.length > 0 ? records : "failed";
  const named = records.filter(({ name }) => name !== ".");
  const valid = named.filter(({ name }) => isDomainName(name));
  return isWhole && (type === "PTR" || valid.length === named.length) ? valid : "failed";
}

function readRecord(
  bytes: Buffer,
  { start, fields, end }: RecordBounds,
  type: RecordType,
): DnsRecord | undefined {
  const at = fields + FIELDS_BYTES;
  const { data } = parts.answer.decode(bytes, start);
  if (typeof data !== "string")
    return { name: nameAt(bytes, at + 6), priority: data.priority, weight: data.weight, port: data.port };
  if (type !== "PTR" && end - at !== (type === "A" ? 4 : 16)) return undefined;
  return { name: type === "PTR" ? nameAt(bytes, at) : canonicalIp(data)!, priority: 0, weight: 0, port: 0 };
}
