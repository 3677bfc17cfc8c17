// Finds the source of a heavy load: the key prefixes from a short watch, and the clients from the kernel's counters of
// the local member's connections or from Cairn's own report. Values are measured and dropped, never kept.

import { setTimeout as pause } from "node:timers/promises";
import { hostOfAddress } from "../../../../base/host-port.ts";
import { ZERO_BYTE } from "../../../../base/key-range.ts";
import type { ServiceClient } from "../../../../client/services/service-client.ts";
import { isCairn } from "../../facts/judge.ts";
import { prefixLength } from "../../facts/key-prefix.ts";
import { growthIn, largest, loadViewOf, SENT, WRITTEN } from "../../facts/load-facts.ts";
import type { SeriesName } from "../../facts/metric-catalog.ts";
import { rate } from "../../facts/metrics-view.ts";
import { portOf } from "../../model/addresses.ts";
import type { LoadShare, LoadView, MemberView, Observation } from "../../model/observation.ts";
import { type Connection, clientAt } from "./connection.ts";
import { readSockets, socketField, socketsIn } from "./peer-connections.ts";

/** The watch adds to the load, so it ends at the first of these limits. */
const WATCH = { millis: 2000, events: 1000, bytes: 8 << 20 };
/** The member is overloaded, so its report may wait behind the load that it describes. */
const REPORT_MILLIS = 6000;
const PREFIX_SHARE_MIN = 0.35;
const CONNECTED_MAX = 5;
const CLIENTS_MILLIS = 1000;

export async function withLoad(observation: Observation, connection: Connection): Promise<Observation> {
  const members = observation.members.filter(({ reachable }) => reachable);
  if (members.length === 0) return observation;
  const clients = members.map(({ endpoint }) => clientAt(endpoint, connection));
  const reports = clients
    .filter((_, at) => isCairn(members[at]!))
    .map((client) => client.maintenance.load({ timeoutMillis: REPORT_MILLIS }).catch(() => undefined));
  const [written, local, ...reported] = await Promise.all([
    writtenPrefixes(clients[0]!),
    localClients(observation),
    ...reports,
  ]);
  for (const client of clients) client.close();
  const rows = (part: "prefixes" | "callers") => reported.flatMap((report) => report?.[part] ?? []);
  const counted = loadViewOf(rows("prefixes"), rows("callers"));
  const load: LoadView = {
    // A full database refuses the writes, so the watch sees none.
    written: ifNotable(written ?? counted.written),
    listed: ifNotable(counted.listed),
    writers: counted.writers ?? local.writers,
    readers: local.readers ?? counted.readers,
    watchers: largest(
      reported.flatMap((report) => report?.watches?.map(({ name, count }) => [name, count] as const) ?? []),
      { shareMin: 0.5 },
    ),
    connected: local.connected,
    growth: growthIn(reported, String),
  };
  return { ...observation, load };
}

/** Among random keys, the busiest prefix says nothing about the client. */
function ifNotable(prefix: LoadShare | undefined): LoadShare | undefined {
  return prefix && prefix.share > PREFIX_SHARE_MIN ? prefix : undefined;
}

/** Undefined if the watch is refused. */
async function writtenPrefixes(client: ServiceClient): Promise<LoadShare | undefined> {
  const watcher = client.watch(ZERO_BYTE, { rangeEnd: ZERO_BYTE });
  const timer = setTimeout(() => watcher.cancel(), WATCH.millis);
  const sizes: [string, number][] = [];
  let bytes = 0;
  try {
    for await (const { events } of watcher) {
      for (const { key, value } of events.flatMap(({ kv }) => kv ?? [])) {
        sizes.push([Buffer.from(key.subarray(0, prefixLength(key))).toString(), key.length + value.length]);
        bytes += key.length + value.length;
      }
      if (sizes.length >= WATCH.events || bytes >= WATCH.bytes) watcher.cancel();
    }
  } catch {
    // The finding then prints a command that names the keys.
  }
  clearTimeout(timer);
  return largest(sizes);
}

/** The clients of the members on this machine, by the bytes that they send and receive. */
async function localClients({ node, members }: Observation): Promise<LoadView> {
  const first = node && (await readSockets(true));
  if (first === undefined) return {};
  await pause(CLIENTS_MILLIS);
  return busiestClients(first, (await readSockets(true)) ?? "", members);
}

/**
 * `first` and `last` are outputs of `ss -tinp`. A client on this machine is named by its process. The load may come through
 * another machine, so a client is only named if it explains a tenth of the bytes of the busiest member.
 */
export function busiestClients(first: string, last: string, members: readonly MemberView[]): LoadView {
  const ports = members.map(({ endpoint }) => portOf(endpoint));
  const bytesOf = (metric: SeriesName): number =>
    (Math.max(...members.map(({ metrics }) => rate(metrics, metric) ?? 0)) * CLIENTS_MILLIS) / 1000;
  const [before, after] = [socketsIn(first), socketsIn(last)];
  const clients = [...after].flatMap(([ends, info]) => {
    const [local = "", remote = ""] = ends.split(" ");
    if (!ports.includes(portOf(local))) return [];
    const other = after.get(`${remote} ${local}`);
    const [name, pid] = processIn(other);
    const isMember = pid !== undefined && pid === processIn(info)[1];
    return Number(pid) === process.pid
      ? []
      : [{ ends, info, isMember, name: name === undefined ? hostOfAddress(remote) : `${name} (PID ${pid})` }];
  });
  const by = (counter: RegExp, metric: SeriesName): LoadShare | undefined =>
    largest(
      clients.map(({ name, ends, info }) => [
        name,
        socketField(info, counter) - socketField(before.get(ends), counter),
      ]),
      { total: bytesOf(metric), shareMin: 0.1 },
    );
  // etcd connects to itself for its JSON gateway.
  const counts = new Map<string, number>();
  for (const { name, isMember } of clients) if (!isMember) counts.set(name, (counts.get(name) ?? 0) + 1);
  const connected = [...counts]
    .sort(([, a], [, b]) => b - a)
    .slice(0, CONNECTED_MAX)
    .map(([name, connections]) => ({ name, connections }));
  return { writers: by(/ bytes_received:(\d+)/, WRITTEN), readers: by(/ bytes_sent:(\d+)/, SENT), connected };
}

function processIn(info = ""): (string | undefined)[] {
  return /users:\(\("([^"]{1,64})",pid=(\d+)/.exec(info)?.slice(1) ?? [];
}
