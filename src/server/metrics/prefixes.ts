// The sizes of the largest prefixes, and of those in --prefix-quota-bytes. Their labels follow key-labels.ts.
import { escapeKey } from "../../base/key-escape.ts";
import { memoryQuotaBytes } from "../../core/apply/memory-quota.ts";
import type { PrefixSize } from "../../core/mvcc/prefix-sizes.ts";
import type { Replica } from "../../member/replica.ts";
import type { GrowthTracker } from "../../member/upkeep/growth-tracker.ts";
import { labelList } from "../../node/metrics/format.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { HIDDEN, publicNames } from "./key-labels.ts";

const LARGEST = 10;
/** Prometheus keeps every series that it has seen. Half of the names are kept for prefixes that grow or are large. */
const NAMES_MAX = 128;

type Parts = Pick<Replica, "store" | "options" | "applyContext">;
type Read = (size: PrefixSize, at: number) => number;

export function registerPrefixes(
  metrics: MetricsRegistry,
  parts: Parts,
  growth: Pick<GrowthTracker, "report">,
): void {
  const { quotaBytes, memory, prefixQuotas = [] } = parts.options;
  const publicName = publicNames(parts.applyContext.access);
  const names = new Set<string>();
  const shareOf = ({ bytes, memoryBytes }: PrefixSize): number =>
    Math.max(bytes / quotaBytes, memory ? memoryBytes / memoryQuotaBytes(memory.limitBytes) : 0);
  const nameOf = (prefix: string, isNotable: boolean): string => {
    const name = publicName(prefix);
    if (name === undefined) return HIDDEN;
    if (names.size < (isNotable ? NAMES_MAX : NAMES_MAX / 2)) names.add(name);
    return names.has(name) ? name : HIDDEN;
  };
  const gauge = (name: string, help: string, read: Read, isChosen = false): void =>
    metrics.rendered({ name, type: "gauge", help }, () => {
      const { prefixes } = parts.store;
      const lines = new Map<string, string>();
      for (const [at, size] of (isChosen ? prefixes.chosen : prefixes.largest(LARGEST)).entries()) {
        const chosen = parts.applyContext.access.enabled ? `(quota ${at + 1})` : size.prefix;
        const labels = labelList({
          prefix: escapeKey(isChosen ? chosen : nameOf(size.prefix, shareOf(size) >= 0.1)),
        });
        if (!lines.has(labels)) lines.set(labels, `${name}{${labels}} ${read(size, at)}\n`);
      }
      return prefixes.isKnown ? [...lines.values()].join("") : "";
    });
  gauge("cairn_prefix_bytes", "The size of a large prefix, with its history.", (size) => size.bytes);
  gauge("cairn_prefix_keys", "The number of keys of a large prefix.", (size) => size.keys);
  gauge("cairn_prefix_fill_ratio", "A large prefix's share of the quota or of the memory quota.", shareOf);
  const grown = {
    name: "cairn_prefix_growth_ratio",
    help: "A prefix's latest growth, as a share of the quota.",
  };
  metrics.rendered({ ...grown, type: "gauge" }, () => {
    const lines = new Map<string, string>();
    const others = parts.store.prefixes.largest(LARGEST).map(({ prefix }) => ({ prefix, share: 0 }));
    for (const { prefix, share } of [...growth.report().prefixes, ...others]) {
      const labels = labelList({ prefix: escapeKey(nameOf(prefix, share > 0)) });
      if (!lines.has(labels)) lines.set(labels, `${grown.name}{${labels}} ${share}\n`);
    }
    return [...lines.values()].join("");
  });
  const quotaOf: Read = (_, at) => prefixQuotas[at]!.quotaBytes;
  gauge("cairn_prefix_quota_bytes", "A quota in --prefix-quota-bytes.", quotaOf, true);
  gauge("cairn_prefix_quota_used_bytes", "The size of a prefix with a quota.", (size) => size.bytes, true);
}
