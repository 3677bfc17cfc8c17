// Reads JSON and YAML of unknown shape: a missing or strange value is an empty one, and nothing throws.
import { unlessRefused } from "../../../../node/host/unless-refused.ts";

export type Fields = Readonly<Record<string, unknown>>;

export function asFields(value: unknown): Fields {
  return typeof value === "object" && value !== null ? (value as Fields) : {};
}

export function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** In YAML, a name of digits is a number. */
export function textOf(fields: Fields, name: string): string {
  const value = fields[name];
  return typeof value === "string" || typeof value === "number" ? String(value) : "";
}

/** Undefined if the text is not JSON. */
export function fieldsIn(json: string): Fields | undefined {
  return unlessRefused(() => asFields(JSON.parse(json)));
}
