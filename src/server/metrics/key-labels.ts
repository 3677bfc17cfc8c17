// Decides which part of a key prefix a metric may show. /metrics needs no user, and every user of the monitoring system
// sees its labels, so a label must never show a name from the keys, which may be a token (docs/monitoring.md).

const RESOURCE_TYPE = /\/registry\/(?:[a-z\d.-]+\/){1,2}$/;

export const HIDDEN = "(hidden)";

/** Returns undefined if no part of the prefix may be shown. Call it at each scrape, because users can be enabled at any time. */
export type PublicName = (prefix: string) => string | undefined;

export function publicNames(access: { readonly enabled: boolean }): PublicName {
  return (prefix) => (access.enabled ? undefined : RESOURCE_TYPE.exec(prefix)?.[0]);
}
