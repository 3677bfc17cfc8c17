// Reads the serial numbers of certificate revocation lists (RFC 5280, 5.1), which is all that etcd uses. All CRLs in a
// file apply, and nothing that could be a CRL is ever skipped.
import { malformed } from "../../base/format-error.ts";
import { type Opaque, partsOf, split, Tag } from "./asn1.ts";
import { splitPem } from "./pem.ts";

const MALFORMED = "x509: malformed crl";

/** Accepts one or more lists, as DER or as PEM. Throws a FormatError. */
export function revokedSerials(content: Buffer): ReadonlySet<bigint> {
  const lists = content[0] === Tag.Sequence ? derLists(content) : pemLists(content);
  if (lists.length === 0) malformed(0, MALFORMED);
  return new Set(lists.flatMap(serialsIn));
}

function pemLists(content: Buffer): Opaque[] {
  const { blocks, others } = splitPem(content);
  // A truncated block or a DER-encoded CRL between the blocks must not be skipped. A commented line may be.
  if (others.some((line) => !line.startsWith("#") && /^-|-----|[^\s -\xff]/.test(line)))
    malformed(0, MALFORMED);
  return blocks.filter(({ type }) => type !== "CERTIFICATE").flatMap(({ bytes }) => derLists(bytes));
}

function derLists(content: Buffer): Opaque[] {
  const lists: Opaque[] = [];
  let at = 0;
  do {
    const [list = malformed(at, MALFORMED)] = split(content.subarray(at), MALFORMED);
    lists.push(list);
    at += list.raw.length;
    while (/\s/.test(content.toString("latin1", at, at + 1))) at++;
  } while (at < content.length);
  return lists;
}

/** The tags of version, algorithm, issuer, one or two times, entries and extensions. */
const LIST_FIELDS = /^(02)?3030(1[78]){1,2}(30)?(a0)?$/;

/** Lists have up to millions of entries, so only the serials are decoded. */
function serialsIn(list: Opaque): bigint[] {
  const [body, , signature] = partsOf(list, MALFORMED);
  const fields = [...partsOf(body, MALFORMED)];
  const tags = Buffer.from(fields.map(({ tag }) => tag)).toString("hex");
  if (signature?.tag !== Tag.BitString || !LIST_FIELDS.test(tags)) malformed(0, MALFORMED);
  const [, , entries] = fields.filter(({ tag }) => tag === Tag.Sequence);
  return Array.from(entries === undefined ? [] : partsOf(entries, MALFORMED), (entry) => {
    const [number] = partsOf(entry, MALFORMED);
    if (number?.tag !== Tag.Integer || number.content.length === 0) malformed(0, MALFORMED);
    const serial = BigInt.asIntN(8 * number.content.length, BigInt(`0x${number.content.toString("hex")}`));
    // etcd compares serials without their signs.
    return serial < 0n ? -serial : serial;
  });
}
