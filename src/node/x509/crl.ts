// Reads the serial numbers of certificate revocation lists (RFC 5280, 5.1), which is all that etcd uses.
// Every list of a file counts, and no part of a file that could be a list is ever skipped.
import { malformed } from "../../base/format-error.ts";
import { firstLength, Tag, Value } from "./asn1.ts";
import { pemBlocks } from "./pem.ts";

const MALFORMED = "x509: malformed crl";

/** Accepts one or more lists, as DER or as PEM. Throws a FormatError. */
export function revokedSerials(content: Buffer): ReadonlySet<bigint> {
  const lists = content[0] === Tag.Sequence ? derLists(content) : pemLists(content);
  if (lists.length === 0) malformed(0, MALFORMED);
  return new Set(lists.flatMap(serialsIn));
}

function pemLists(content: Buffer): Buffer[] {
  const text = content.toString("latin1");
  const blocks = pemBlocks(text);
  // Half a block, or a list as DER, would otherwise pass for a comment.
  const between = blocks.reduce(
    (rest, block) => rest.replace(block.text, " ".repeat(block.text.length)),
    text,
  );
  const stray = between.search(/^-|-----|[^\s -\xff]/m);
  if (stray >= 0) malformed(stray, MALFORMED);
  return blocks.filter(({ type }) => type !== "CERTIFICATE").flatMap(({ bytes }) => derLists(bytes));
}

function derLists(content: Buffer): Buffer[] {
  const lists: Buffer[] = [];
  let at = 0;
  do {
    const length = firstLength(content.subarray(at)) ?? malformed(at, MALFORMED);
    lists.push(content.subarray(at, at + length));
    at += length;
    while (/\s/.test(content.toString("latin1", at, at + 1))) at++;
  } while (at < content.length);
  return lists;
}

function serialsIn(der: Buffer): bigint[] {
  const outer = Value.decode(der, MALFORMED).fields();
  const list = outer.next().fields();
  list.optional(Tag.Integer); // version
  if (!list.next().raw.equals(outer.next().raw)) malformed(0, MALFORMED); // algorithm
  outer.next().bits();
  list.next().items(); // issuer
  list.next().time();
  list.optional(Tag.UtcTime, Tag.GeneralizedTime);
  const entries = list.optional(Tag.Sequence)?.items() ?? [];
  list.optional(Tag.Constructed); // extensions
  list.end();
  // etcd compares serials without their signs.
  return entries
    .map((entry) => entry.fields().next().integer())
    .map((serial) => (serial < 0n ? -serial : serial));
}
