// Decides which part of a key prefix a metric may show. /metrics needs no user, so a label must never show a name from
// the keys to somebody who may not read them (docs/monitoring.md).

const RESOURCE_TYPE = /\/registry\/(?:[a-z\d.-]+\/){1,2}$/;

export const HIDDEN = "(hidden)";

/** Returns undefined if no part of the prefix may be shown. Call it at each scrape, because users can be enabled at any time. */
export type PublicName = (prefix: string) => string | undefined;

/** With `hasOwnPort`, a client that reaches the metrics may be unable to reach the keys. */
export function publicNames(access: { readonly enabled: boolean }, hasOwnPort: boolean): PublicName {
  return (prefix) => {
    if (access.enabled) return undefined;
    return hasOwnPort ? RESOURCE_TYPE.exec(prefix)?.[0] : prefix;
  };
}
