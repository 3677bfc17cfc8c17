// Validates arguments from untyped JavaScript callers. The encoders trust their input: they would round an invalid
// value, or fail without naming the argument.
import { inspect } from "node:util";

export function wrongArgument(rule: string, value: unknown): TypeError {
  return new TypeError(`${rule}, not ${inspect(value, { depth: -1 })}`);
}

/** Returns the value if it is an integer. Otherwise throws a TypeError that mentions `name`. */
export function wholeNumber(name: string, value: number): number {
  if (!Number.isInteger(value)) throw wrongArgument(`${name} must be a whole number`, value);
  return value;
}

/**
 * Returns the id. Throws a TypeError unless the id is a bigint, because a number loses precision and a string could be
 * decimal or hexadecimal.
 */
export function leaseId(id: bigint): bigint {
  if (typeof id !== "bigint") throw wrongArgument("a lease must be a bigint, such as session.lease", id);
  return id;
}

/**
 * Every option of `T`, so that the type checker fails when a list lacks one. An internal option has the value false: it
 * is accepted, but no message names it.
 */
export type OptionNames<T> = { readonly [Name in keyof Required<NonNullable<T>>]: boolean };

/** Like NoInfer, which the declarations cannot use, because TypeScript has it only since 5.4. */
export type NotInferred<T> = [T][T extends unknown ? 0 : never];

/**
 * Returns the options, or throws a TypeError if `call` lacks one of them. An option that is ignored changes what a call
 * means: `put(key, value, { ttl: 5 })` would write a permanent key.
 */
export function knownOptions<T>(call: string, options: T, names: NotInferred<OptionNames<T>>): T {
  if (options === undefined || options === null) return options;
  const isObject = typeof options === "object" && !Array.isArray(options);
  const unknown = isObject ? Object.keys(options).find((name) => !Object.hasOwn(names, name)) : undefined;
  if (isObject && unknown === undefined) return options;
  const listed = Object.entries(names).flatMap(([name, isPublic]) => (isPublic ? [name] : []));
  if (!isObject)
    throw wrongArgument(`the options of ${call} must be an object with ${listed.join(", ")}`, options);
  throw new TypeError(`${call} has no option "${unknown}"; its options are ${listed.join(", ")}`);
}
