// Parses --prefix-quota-bytes.
import { type Parsed, parsed, unparsed } from "../base/go/values.ts";
import { typedKey } from "../base/key-escape.ts";
import { PREFIX_BYTES_MAX } from "../base/key-prefix.ts";
import type { PrefixQuota } from "../member/options.ts";

/** Each write is compared with all of them. */
const QUOTAS_MAX = 256;

/** A prefix with one of these would match no key, and so limit nothing. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/=\s*\d/, "separate several quotas with commas"],
  [/[\s\p{C}]/u, "the prefix has a space or an invisible character"],
  [/["'`\u2018-\u201f]/, "write the prefix without quotes"],
  [/[*?]|^[\^[{]|\.\.\.$/, "a prefix covers all keys that begin with it, and takes no pattern or brackets"],
  [/^[;=]|=$/, "expected PREFIX=SIZE"],
];

/** `text` is a list such as `/registry/events/=500MiB,/tenant-a/=1G`. */
export function parsePrefixQuotas(text: string): Parsed<PrefixQuota[]> {
  const quotas: PrefixQuota[] = [];
  for (const item of text === "" ? [] : text.split(",")) {
    const invalid = (why: string): Parsed<never> =>
      unparsed(`invalid --prefix-quota-bytes ${JSON.stringify(item)}: ${why}`);
    const [, name, count, unit = " ", isBinary] =
      /^(.+)=(\d{1,15})(?:([kKMGT])(i)?)?B?$/.exec(item.trim()) ?? [];
    if (name === undefined || Number(count) === 0)
      return invalid("expected PREFIX=SIZE with a whole size above 0, such as /registry/events/=500MiB");
    const mistake = MISTAKES.find(([pattern]) => pattern.test(name));
    if (mistake !== undefined)
      return invalid(`${mistake[1]}. If the keys really have that character, write it as \\xNN`);
    const prefix = typedKey(name);
    if (prefix.length > PREFIX_BYTES_MAX)
      return invalid(`a prefix may have at most ${PREFIX_BYTES_MAX} bytes`);
    if (quotas.some((quota) => quota.prefix === prefix)) return invalid("this prefix has a quota already");
    if (quotas.length === QUOTAS_MAX) return invalid(`at most ${QUOTAS_MAX} prefixes can have a quota`);
    quotas.push({
      prefix,
      quotaBytes: Number(count) * (isBinary ? 1024 : 1000) ** " KMGT".indexOf(unit.toUpperCase()),
    });
  }
  return parsed(quotas);
}
