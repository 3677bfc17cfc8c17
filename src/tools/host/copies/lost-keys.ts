// Words the keys that a repair would give up. Leases and events change all the time, and must never hide what people
// have made. Values are never printed.
import { latin1ToBytes } from "../../../base/bytes.ts";
import { countOf } from "../../../base/count-of.ts";
import { quotedKey } from "../../../base/key-escape.ts";
import { isLeasePrefix, prefixOf } from "../../../base/key-prefix.ts";

/** The keys of one kind in one namespace. They all begin with `prefix`. */
type Group = { readonly prefix: string; readonly rank: number; readonly keys: string[] };

const EXAMPLES_MAX = 3;
const EXAMPLE_BYTES_MAX = 100;
/** With these limits the list fits on a screen, together with its plan. */
const GROUPS_MAX = 20;
const NAMES_MAX = 5;
const MADE_BY_CONTROLLERS =
  /.\/(pods|replicasets|controllerrevisions|endpoints|endpointslices|minions|csinodes|ranges|ipaddresses)\/$/;
/** kube-apiserver writes this key at each compaction. */
const COMPACTION_KEY = "compact_rev_key";

/** A phrase with the number of keys, and the most important ones. */
export function examples(keys: readonly string[]): string {
  const shown = groupsOf(keys)
    .flatMap((group) => group.keys.slice(0, EXAMPLES_MAX))
    .slice(0, EXAMPLES_MAX);
  return `${countOf(keys.length, "key")}${keys.length > EXAMPLES_MAX ? ", such as" : ":"} ${shown.map(shortened).join(", ")}`;
}

/** One line for each kind and namespace. `allCommand` is named if anything is left out. */
export function* summaryLines(keys: readonly string[], allCommand: string): Generator<string> {
  const groups = groupsOf(keys);
  let [counted, named] = [0, 0];
  for (const group of groups.slice(0, GROUPS_MAX)) {
    const names = group.keys.slice(0, NAMES_MAX).map((key) => key.slice(group.prefix.length));
    const more = group.keys.length - names.length;
    yield `${heading(group)} ${names.map(shortened).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
    counted += group.keys.length;
    named += names.filter((name) => Math.max(name.length, group.prefix.length) <= EXAMPLE_BYTES_MAX).length;
  }
  if (counted < keys.length) yield `  ${countOf(keys.length - counted, "key")} in other places`;
  if (named < keys.length) yield `To see every key, run: ${allCommand}`;
}

export function* fullLines(keys: readonly string[]): Generator<string> {
  for (const group of groupsOf(keys)) {
    yield heading(group);
    for (const key of group.keys) yield `    ${quotedKey(latin1ToBytes(key))}`;
  }
}

function groupsOf(keys: readonly string[]): Group[] {
  const groups = new Map<string, Group>();
  for (const key of keys) {
    const kind = prefixOf(latin1ToBytes(key));
    const prefix = key.slice(0, Math.max(kind.length, key.indexOf("/", kind.length) + 1));
    const id = key === COMPACTION_KEY ? key : prefix;
    if (!groups.has(id)) groups.set(id, { prefix, rank: rankOf(key, kind), keys: [] });
    groups.get(id)!.keys.push(key);
  }
  return [...groups.values()].sort((a, b) => a.rank - b.rank || (a.prefix < b.prefix ? -1 : 1));
}

function rankOf(key: string, kind: string): number {
  if (isLeasePrefix(kind) || /.\/events\/$/.test(kind) || key === COMPACTION_KEY) return 2;
  return MADE_BY_CONTROLLERS.test(kind) ? 1 : 0;
}

function heading({ prefix, keys }: Group): string {
  return `  ${countOf(keys.length, "key")} ${prefix === "" ? "without a prefix" : `in ${shortened(prefix)}`}:`;
}

function shortened(key: string): string {
  return (
    quotedKey(latin1ToBytes(key.slice(0, EXAMPLE_BYTES_MAX))) + (key.length > EXAMPLE_BYTES_MAX ? "..." : "")
  );
}
