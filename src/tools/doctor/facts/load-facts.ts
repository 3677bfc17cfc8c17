// How much is written, and by which client. The doctor and the dashboard both take these values from here, so that they
// never contradict each other.
import type { Growth, LoadReport, LoadRow } from "../../../wire/load.ts";
import type { LoadShare, LoadView, MemberView } from "../model/observation.ts";
import { gauge, rate } from "./metrics-view.ts";

/**
 * The entries that the cluster applies per second. The leader's count is preferred, because a follower that lags or
 * catches up has a different one.
 */
export function writeRate(members: readonly MemberView[]): number | undefined {
  const highest = (some: readonly MemberView[]): number | undefined =>
    some
      .flatMap(({ metrics }) => rate(metrics, "etcd_server_proposals_applied_total") ?? [])
      .sort((a, b) => b - a)[0];
  return (
    highest(members.filter(({ metrics }) => gauge(metrics, "etcd_server_is_leader") === 1)) ??
    highest(members)
  );
}

/** The busiest prefixes and callers among the rows that Cairn's members report. */
export function loadViewOf(prefixes: readonly LoadRow[], callers: readonly LoadRow[]): LoadView {
  const listers: Amounts = callers.map(({ name, lists }) => [name, lists]);
  return {
    written: largest(prefixes.map(({ name, bytes }) => [name, bytes])),
    listed: largest(prefixes.map(({ name, lists }) => [name, lists])),
    writers: largest(callers.map(({ name, bytes }) => [name, bytes])),
    // Members count lists but not their bytes. A client needs a large majority, because an API server sends many small
    // lists.
    readers: largest(listers, { shareMin: 0.8 }),
  };
}

/** The report with the most growth, because a member that has restarted has seen only a part. `text` decodes a name. */
export function growthIn(
  reports: readonly (LoadReport | undefined)[],
  text: (name: Buffer) => string,
): Growth | undefined {
  const total = ({ prefixes }: Growth): number => prefixes.reduce((sum, { share }) => sum + share, 0);
  const [most] = reports.flatMap((report) => report?.growth ?? []).sort((a, b) => total(b) - total(a));
  const shown = (name: string): string => text(Buffer.from(name, "latin1"));
  const prefixes = most?.prefixes.map(({ prefix, share, key }) => ({
    prefix: shown(prefix),
    share,
    key: key && shown(key),
  }));
  return most && prefixes && { seconds: most.seconds, prefixes };
}

type Amounts = readonly (readonly [name: string, amount: number])[];

/** `total` is the whole load, if the rows may be only a part of it. */
export function largest(rows: Amounts, { total = 0, shareMin = 0 } = {}): LoadShare | undefined {
  const sums = new Map<string, number>();
  for (const [name, amount] of rows) sums.set(name, (sums.get(name) ?? 0) + amount);
  const [name, amount = 0] = [...sums].sort(([, a], [, b]) => b - a)[0] ?? [];
  const seen = rows.reduce((sum, [, each]) => sum + each, 0);
  const share = amount / Math.max(total, seen);
  return share > shareMin ? { name: name!, share } : undefined;
}

export const WRITTEN = "etcd_disk_wal_write_bytes_total";
export const SENT = "etcd_network_client_grpc_sent_bytes_total";
