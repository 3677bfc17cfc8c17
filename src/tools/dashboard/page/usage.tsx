// What fills the database: the largest folders below a prefix and the largest keys, both with their history. What cannot
// be assigned to a folder is shown as such, so that no small folder gets the blame for it.
import { useState } from "preact/hooks";
import type { Overview, Share } from "./api.ts";
import { useResponse, useScan } from "./calls.ts";
import { counted, size } from "./format.ts";
import { Permitted } from "./inventory.tsx";
import { LargestPrefixes } from "./load.tsx";
import { Bar, Card, Crumbs, Pending, QuotaBar, ScanStatus } from "./parts.tsx";
import { keyLink, link, type Route } from "./route.ts";
import { addUsage, GROUPS_SHOWN, type Tally, totalOf } from "./shares.ts";

const EMPTY: Tally = { groups: [], largest: [], bytes: 0 };

export function UsageView({ route }: { route: Route }) {
  const fetched = useResponse("overview", {}, true);
  if (fetched.response === undefined) return <Pending of={fetched} />;
  return (
    <div class="stack">
      <Database {...fetched.response} />
      <Scanned key={link(route)} route={route} overview={fetched.response} />
    </div>
  );
}

function Database({ totals, alarms, load: { grown } }: Overview) {
  const { bytes, quota } = totals;
  if (bytes === null) return null;
  return (
    <section class="card scan database">
      <p>
        The database has <b>{size(bytes)}</b>
        {quota ? ` of ${size(quota)}` : ""}.{" "}
        {alarms?.map((alarm) => (
          <span key={alarm} class="pill critical">
            {alarm}
          </span>
        ))}
      </p>
      <QuotaBar totals={totals} alarms={alarms} />
      {grown.map(({ name, isKey, share }) => (
        <p key={name} class="quiet">
          <a href={isKey ? keyLink(name) : link({ view: "usage", prefix: name })}>
            <code>{name || "Top-level keys"}</code>
          </a>{" "}
          has recently grown by {Math.round(100 * share)} % of the quota.
        </p>
      ))}
    </section>
  );
}

function Scanned({ route, overview }: { route: Route; overview: Overview }) {
  const { prefix = "", start, end } = route;
  // A later compaction must not restart the scan. Without the metrics, no history is counted.
  const [compacted] = useState(overview.totals.compacted ?? Number.MAX_SAFE_INTEGER);
  const scan = useScan(
    "usage",
    { prefix, start, end, compacted },
    { empty: EMPTY, add: (tally, step) => addUsage(prefix, tally, step) },
  );
  const { groups, largest, bytes } = scan.result;
  const shown = groups.slice(0, GROUPS_SHOWN);
  const rest = shown.reduce((left, group) => left - totalOf(group), bytes);
  const isWhole = scan.state === "done" && prefix === "" && !start && !end;
  const total = Math.max(bytes, (isWhole && overview.totals.bytes) || 0);
  const other = total > bytes && (
    <div class="row share">
      <span class="name">Not in these folders: deleted keys, larger old values, overhead and free space</span>
      <span class="quiet">{percent((total - bytes) / total)}</span>
      <b>{size(total - bytes)}</b>
      <Bar share={(total - bytes) / total} tone="quiet" />
    </div>
  );
  const isOtherFirst = total - bytes > totalOf(shown[0] ?? { bytes: 0, history: 0 });
  if (scan.problem?.kind === "denied")
    return (
      <div class="card">
        <Permitted view="usage" />
      </div>
    );
  return (
    <div class="split usage">
      <section class="card">
        <header>
          <Crumbs route={route} />
          <b>{size(total)}</b>
        </header>
        <ScanStatus scan={scan} />
        {isOtherFirst && other}
        {shown.map((group) => (
          <Group key={group.key} group={group} route={route} total={total} />
        ))}
        {!isOtherFirst && other}
        <footer class="quiet">
          {rest > 0 && `Smaller folders hold ${size(rest)}. `}History is estimated as if each older version
          had the current size. A compaction frees it.
        </footer>
      </section>
      <div class="stack">
        {overview.load.sizes.length > 0 && <LargestPrefixes {...overview} />}
        <Card title="Largest keys" note={scan.state === "done" ? "with their history" : "so far"}>
          {largest.map((share) => (
            <a class="row" key={share.key} title={share.key} href={keyLink(share.key)}>
              <code class="name">{share.key}</code>
              <span class="quiet">{size(totalOf(share))}</span>
            </a>
          ))}
        </Card>
      </div>
    </div>
  );
}

const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;

function Group({ group, route, total }: { group: Share; route: Route; total: number }) {
  const { key, keys, history } = group;
  const { prefix = "" } = route;
  return (
    <a class="row share" href={link({ ...route, view: key === prefix ? "keys" : "usage", prefix: key })}>
      {key === prefix ? (
        <span class="name">Top-level keys</span>
      ) : (
        <code class="name">{key.slice(prefix.length)}</code>
      )}
      <span class="quiet">
        {counted(keys, "key")} · {history > 0 && `${size(history)} of history · `}
        {percent(totalOf(group) / total)}
      </span>
      <b>{size(totalOf(group))}</b>
      <Bar share={totalOf(group) / total} />
    </a>
  );
}
