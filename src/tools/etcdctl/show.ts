// Prints a response in the format of --write-out. Commands supply the text of the formats simple, fields and table;
// JSON and protobuf are encoded from the message. An unsupported format fails the command only after the request was
// made.
import { goQuoteBytes } from "../../base/go/quote.ts";
import type { Context, Format } from "../../cli/connection/context.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { type Chunk, type Chunks, hexBytes, hexLease, integer, packChunks } from "../../cli/format.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ResponseHeader } from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";

/** Copying a byte is faster than encoding a string. */
const NEWLINE = Uint8Array.of(0x0a);

export type Shown = {
  /** Full name of the message type, for JSON and protobuf. */
  readonly type: string;
  readonly message: object;
  simple?(): Chunks;
  /** A long text is given in parts, because a string holds only 512 MB. */
  fields?(): string | Iterable<string>;
  table?(): string;
  /** Replaces the JSON of the message. */
  json?(): string | Promise<string>;
  /** Replaces the protobuf of the message; returns undefined if the command has no protobuf output. */
  protobuf?(): { type: string; message: object } | undefined;
};

export async function show(context: Context, shown: Shown): Promise<void> {
  for (const bytes of packChunks(await render(context.format, shown))) context.invocation.output.out(bytes);
}

export function partsOf(text: string | Iterable<string>): Iterable<string> {
  return typeof text === "string" ? [text] : text;
}

async function render(format: Format, shown: Shown): Promise<Chunks> {
  switch (format) {
    case "simple":
      return shown.simple?.() ?? unsupported(format);
    case "fields":
      return partsOf(shown.fields?.() ?? unsupported(format));
    case "table":
      return [shown.table?.() ?? unsupported(format)];
    case "json": {
      const { jsonLine } = await import("./json.ts");
      return shown.json === undefined ? jsonLine(shown.type, shown.message) : [await shown.json(), "\n"];
    }
    case "protobuf": {
      const { codecs } = await import("../../wire/generated/codecs.ts");
      const source = shown.protobuf === undefined ? shown : (shown.protobuf() ?? unsupported(format));
      return [codecs.get(source.type)!.encode(source.message as Record<string, unknown>)];
    }
  }
}

function unsupported(format: Format): never {
  return fail(Exit.BadFeature, `${format} not supported as output format`);
}

/** Prints a key and its value on separate lines. */
export function simpleKv(context: Context, kv: KeyValue, valueOnly = false): Chunk[] {
  const value = context.hex ? hexBytes(kv.value) : kv.value;
  if (valueOnly) return [value, NEWLINE];
  return [context.hex ? hexBytes(kv.key) : kv.key, NEWLINE, value, NEWLINE];
}

export function fieldsHeader(context: Context, header: ResponseHeader | undefined): string {
  const id = (value: bigint): string => (context.hex ? hexId(value) : value.toString());
  const revision = header?.revision ?? 0;
  return (
    `"ClusterID" : ${id(header?.clusterId ?? 0n)}\n"MemberID" : ${id(header?.memberId ?? 0n)}\n` +
    (revision > 0 ? `"Revision" : ${integer(revision)}\n` : "") +
    `"RaftTerm" : ${integer(header?.raftTerm ?? 0)}\n`
  );
}

export function fieldsKv(context: Context, prefix: string, kv: KeyValue): string {
  return (
    `"${prefix}Key" : ${goQuoteBytes(kv.key)}\n` +
    `"${prefix}CreateRevision" : ${integer(kv.createRevision)}\n` +
    `"${prefix}ModRevision" : ${integer(kv.modRevision)}\n` +
    `"${prefix}Version" : ${integer(kv.version)}\n` +
    `"${prefix}Value" : ${goQuoteBytes(kv.value)}\n` +
    `"${prefix}Lease" : ${context.hex ? hexLease(kv.lease) : kv.lease.toString()}\n`
  );
}

/** A response that is printed as a single line of text. */
export function shownLine(
  context: Context,
  type: string,
  message: { readonly header: ResponseHeader | undefined },
  text: string,
): Shown {
  return {
    type,
    message,
    simple: () => [`${text}\n`],
    fields: () => fieldsHeader(context, message.header),
  };
}
