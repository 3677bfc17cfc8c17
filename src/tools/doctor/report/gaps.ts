// Shortens the list of what the doctor could not read, because one fault usually fails many requests in the same way.
import type { Gap } from "../model/observation.ts";

const NAMED_MAX = 2;

/** Merges the gaps that have the same reason. The first of them supplies the explanation and the advice. */
export function onePerReason(gaps: readonly Gap[]): Gap[] {
  return [...new Set(gaps.map(reasonOf))].map((reason) => {
    const alike = gaps.filter((gap) => reasonOf(gap) === reason);
    const { why, advice } = alike[0]!;
    const names = [...new Set(alike.map(({ what }) => what))];
    const more = names.length > NAMED_MAX ? `, and ${names.length - NAMED_MAX} more` : "";
    const isMixed = reason === FORBIDDEN && alike.length > 1;
    return { what: names.slice(0, NAMED_MAX).join(", ") + more, why: isMixed ? reason : why, advice };
  });
}

const FORBIDDEN = "HTTP 403, Forbidden";

/**
 * RBAC names the resource in each refusal, a timeout its length, and a file error its path. These details do not make a
 * different reason.
 */
function reasonOf({ why, advice }: Gap): string {
  if (/^HTTP 403($|.{0,300} cannot )/.test(why)) return FORBIDDEN;
  return /^HTTP 401/.exec(why)?.[0] ?? `${why.replace(/within \d+ ms|, \w+ '\/.*/, "")} ${advice}`;
}
