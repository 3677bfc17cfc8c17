// Builds requests of any RPC from the tables in src/wire, as protobuf or as the gateway's JSON. No message type is
// hard-coded, so new RPCs and fields are covered automatically.
import { type FieldDescriptor, fieldsOf } from "../../../src/wire/descriptor.ts";
import { numbered, SCRATCH_PREFIX, varint } from "./input.ts";

export type Encoding = {
  scalar(field: FieldDescriptor, value: string | number): string;
  /** Encodes a field with its values. Only a repeated field has more than one value. */
  field(field: FieldDescriptor, values: readonly string[]): string;
  message(fields: readonly string[]): string;
};

export const isText = ({ kind }: FieldDescriptor): boolean => kind === "bytes" || kind === "string";

export const PROTOBUF: Encoding = {
  scalar: (_field, value) => (typeof value === "number" ? varint(value) : value),
  field(field, values) {
    const isDelimited = isText(field) || field.kind === "message";
    const tag = varint(field.number * 8 + (isDelimited ? 2 : 0));
    return values.reduce((all, value) => all + tag + (isDelimited ? varint(value.length) : "") + value, "");
  },
  message: (fields) => fields.reduce((all, field) => all + field, ""),
};

// Array.join would copy the text at every level of a deep message.
const commas = (parts: readonly string[]): string =>
  parts.reduce((all, part) => (all === "" ? part : `${all},${part}`), "");

export const GATEWAY_JSON: Encoding = {
  scalar({ kind }, value) {
    if (typeof value === "number") return kind === "bool" ? String(value !== 0) : String(value);
    return kind === "bytes" ? `"${btoa(value)}"` : JSON.stringify(value);
  },
  field: ({ name, repeated }, values) => `"${name}":${repeated ? `[${commas(values)}]` : values[0]}`,
  message: (fields) => `{${commas(fields)}}`,
};

/** The fields that lead from a request to one of its fields, at any depth. */
export type FieldPath = readonly FieldDescriptor[];

const tables = new Map<string, readonly FieldDescriptor[]>();

function fields(type: string): readonly FieldDescriptor[] {
  if (!tables.has(type)) tables.set(type, fieldsOf(type) ?? []);
  return tables.get(type)!;
}

/** Returns the paths to every field of a type and of its nested messages. A path stops where a type would recurse. */
export function pathsOf(type: string, outer: readonly string[] = []): FieldPath[] {
  const seen = [...outer, type];
  return fields(type).flatMap((field) => {
    const inner = field.kind === "message" && !seen.includes(field.typeName);
    return [[field], ...(inner ? pathsOf(field.typeName, seen) : []).map((path) => [field, ...path])];
  });
}

export const pathName = (path: FieldPath): string => path.map(({ name }) => name).join(".");

let serial = 0;

/** A value that no earlier request has used, so that a repeated input starts from the same state. */
export function freshValue(field: FieldDescriptor): string | number {
  if (field.name.endsWith("URLs")) return `http://127.0.0.1:1/${++serial}`;
  if (isText(field)) return numbered(SCRATCH_PREFIX, ++serial);
  if (field.name === "TTL") return 1_000_000;
  return field.kind === "enum" ? 0 : field.kind === "bool" ? 1 : ++serial;
}

/** Without these fields, a request is rejected before it does any work. */
const REQUIRED = new Set(["key", "name", "role", "user", "TTL", "perm"]);

export class Messages {
  readonly encoding: Encoding;

  constructor(encoding: Encoding) {
    this.encoding = encoding;
  }

  /** An encoded field with one given value. */
  set(field: FieldDescriptor, value: string | number): string {
    return this.encoding.field(field, [this.encoding.scalar(field, value)]);
  }

  /** Returns a small valid value. If the message consists of a oneof, `turn` selects the alternative. */
  value(field: FieldDescriptor, turn = 0): string {
    if (field.kind !== "message") return this.encoding.scalar(field, freshValue(field));
    return this.plain(field.typeName, turn);
  }

  plain(type: string, turn = 0): string {
    const all = fields(type);
    if (all.length === 0 || all.some(({ oneof }) => oneof === "")) return this.#with(type, [], []);
    const choice = all[turn % all.length]!;
    return this.#with(type, [choice], [this.encoding.field(choice, [this.value(choice)])]);
  }

  /**
   * Returns a valid message in which the last field of `path` is set to `encoded`, with `siblings` next to that field.
   */
  around(type: string, path: FieldPath, encoded: readonly string[], siblings: FieldPath = []): string {
    const [first, ...rest] = path;
    if (rest.length === 0) return this.#with(type, [...path, ...siblings], encoded);
    const inner = this.around(first!.typeName, rest, encoded, siblings);
    return this.#with(type, [first!], [this.encoding.field(first!, [inner])]);
  }

  #with(type: string, given: readonly FieldDescriptor[], encoded: readonly string[]): string {
    const required = fields(type)
      .filter(({ name }) => REQUIRED.has(name) && !given.some((field) => field.name === name))
      .map((field) => this.encoding.field(field, [this.value(field)]));
    return this.encoding.message(required.concat(encoded));
  }
}
