// Observations omit unknown values instead of storing undefined.

/** Returns the object without its undefined fields. */
export function known<T extends object>(fields: { readonly [Field in keyof T]: T[Field] | undefined }): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}
