// Reads JSON and YAML of unknown shape: a missing or strange value is an empty one, and nothing throws.
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";

export type Fields = Readonly<Record<string, unknown>>;

export function asFields(value: unknown): Fields {
  return typeof value === "object" && value !== null ? (value as Fields) : {};
}

/** The value that a path of field names leads to. */
export function valueAt(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce((outer, name) => asFields(outer)[name], value);
}

export function asList(value: unknown, ...path: readonly string[]): readonly unknown[] {
  const list = valueAt(value, ...path);
  return Array.isArray(list) ? list : [];
}

/** In YAML, a name of digits is a number. */
export function textOf(value: unknown, ...path: readonly string[]): string {
  const text = valueAt(value, ...path);
  return typeof text === "string" || typeof text === "number" ? String(text) : "";
}

/** Undefined if the text is not JSON. */
export function fieldsIn(json: string): Fields | undefined {
  return unlessRefused(() => asFields(JSON.parse(json)));
}
