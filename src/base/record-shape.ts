// Checks the fields of a JSON record that a tool reads back from a place where others can write. Unknown fields are
// allowed, because a later release may have added them.

export type Check = (value: unknown) => boolean;

export const isText: Check = (value) => typeof value === "string";
export const isNumber: Check = (value) => Number.isFinite(value);
export const isBoolean: Check = (value) => typeof value === "boolean";
/** Unix milliseconds, in the range that can be formatted. */
export const isTime: Check = (value) => typeof value === "number" && Math.abs(value) <= 8.64e15;
export const isHex: Check = matching(/^[0-9a-f]+$/);

export function matching(pattern: RegExp): Check {
  return (value) => typeof value === "string" && pattern.test(value);
}

export function optional(check: Check): Check {
  return (value) => value === undefined || check(value);
}

export function listOf(check: Check): Check {
  return (value) => Array.isArray(value) && value.every(check);
}

export function shape(fields: Readonly<Record<string, Check>>): Check {
  return (value) =>
    typeof value === "object" &&
    value !== null &&
    Object.entries(fields).every(([name, check]) => check((value as Record<string, unknown>)[name]));
}

/** Returns undefined if the text is not JSON, or fails the check. */
export function parseRecord<T>(text: string, check: Check): T | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return check(value) ? (value as T) : undefined;
  } catch {
    return undefined;
  }
}
