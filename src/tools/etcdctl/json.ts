// Prints messages as Go's encoding/json prints etcd's structs: fields in declaration order, no zero values,
// bytes in base64, and 64-bit ids as numbers. JSON.stringify cannot print 64-bit numbers, so the text is
// built by hand.

import { integer } from "../../cli/format.ts";
import type { FieldDescriptor } from "../../wire/descriptor.ts";
import { fieldsOf } from "../../wire/descriptor.ts";

/** Quotes a string like encoding/json, which also escapes HTML characters. */
export function jsonString(text: string): string {
  return JSON.stringify(text)
    .replace(/[<>&\u2028\u2029]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`)
    .replace(/\\b|\\f|\\\\/g, (c) => (c === "\\b" ? "\\u0008" : c === "\\f" ? "\\u000c" : c));
}

export function jsonBytes(bytes: Uint8Array): string {
  return `"${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64")}"`;
}

export function jsonNumber(value: number | bigint): string {
  return typeof value === "bigint" ? value.toString() : integer(value);
}

/** Returns `{"name":value,…}` without the members that are undefined. The names must need no escapes. */
export function jsonObject(members: readonly (readonly [string, string | undefined])[]): string {
  let text = "";
  for (const [name, value] of members) if (value !== undefined) text += `${text && ","}"${name}":${value}`;
  return `{${text}}`;
}

export function jsonArray(values: readonly string[]): string {
  return `[${values.join(",")}]`;
}

function jsonValue(field: FieldDescriptor, value: unknown): string {
  switch (field.kind) {
    case "bool":
      return value === true ? "true" : "false";
    case "string":
      return jsonString(value as string);
    case "bytes":
      return jsonBytes(value as Uint8Array);
    case "message":
      return jsonMessage(field.typeName, value as object);
    default:
      return jsonNumber(value as number | bigint);
  }
}

function isZero(value: unknown): boolean {
  if (value instanceof Uint8Array || Array.isArray(value)) return value.length === 0;
  return value === undefined || value === 0 || value === 0n || value === false || value === "";
}

/** Cache of field descriptors, because lists look up the same type thousands of times. */
const known = new Map<string, readonly FieldDescriptor[]>();

function descriptorsOf(typeName: string): readonly FieldDescriptor[] {
  let fields = known.get(typeName);
  if (fields === undefined) {
    fields = fieldsOf(typeName) ?? [];
    known.set(typeName, fields);
  }
  return fields;
}

/** Returns the members of a message, for structs that embed it. */
export function jsonMembers(typeName: string, message: object): (readonly [string, string | undefined])[] {
  const values = message as Record<string, unknown>;
  return descriptorsOf(typeName).map((field) => {
    const value = values[field.property];
    if (isZero(value)) return [field.name, undefined];
    if (!field.repeated) return [field.name, jsonValue(field, value)];
    return [field.name, jsonArray((value as unknown[]).map((item) => jsonValue(field, item)))];
  });
}

export function jsonMessage(typeName: string, message: object): string {
  return jsonObject(jsonMembers(typeName, message));
}

/** Like `jsonMessage` with a newline, but with each item of a list as a part of its own, so that it can have any length. */
export function* jsonLine(typeName: string, message: object): Generator<string> {
  let separator = "";
  yield "{";
  for (const field of descriptorsOf(typeName)) {
    const value = (message as Record<string, unknown>)[field.property];
    if (isZero(value)) continue;
    yield `${separator}"${field.name}":${field.repeated ? "[" : jsonValue(field, value)}`;
    separator = ",";
    if (!field.repeated) continue;
    let comma = "";
    for (const item of value as Iterable<unknown>) {
      yield comma + jsonValue(field, item);
      comma = ",";
    }
    yield "]";
  }
  yield "}\n";
}
