// What fills the database: the largest folders below a prefix, and the largest keys.
import type { Share } from "./api.ts";
import { useScan } from "./calls.ts";
import { counted, size } from "./format.ts";
import { Permitted } from "./inventory.tsx";
import { Bar, Card, Crumbs, ScanStatus } from "./parts.tsx";
import { keyLink, link, type Route } from "./route.ts";
import { addUsage, GROUPS_SHOWN, type Tally } from "./shares.ts";

const EMPTY: Tally = { groups: [], largest: [], bytes: 0 };

export function UsageView({ route }: { route: Route }) {
  const { prefix = "" } = route;
  const scan = useScan(
    "usage",
    { prefix },
    { empty: EMPTY, add: (tally, step) => addUsage(prefix, tally, step) },
  );
  const { groups, largest, bytes } = scan.result;
  const shown = groups.slice(0, GROUPS_SHOWN);
  const rest = shown.reduce((left, group) => left - group.bytes, bytes);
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
          <b>{size(bytes)}</b>
        </header>
        <ScanStatus scan={scan} />
        {shown.map((group) => (
          <Group key={group.key} group={group} prefix={prefix} total={bytes} />
        ))}
        <footer class="quiet">
          {rest > 0 && `Smaller folders hold ${size(rest)}. `}Sizes include only current keys and values.
          History takes additional space until it is compacted.
        </footer>
      </section>
      <Card title="Largest keys" note={scan.state !== "done" && "so far"}>
        {largest.map(({ key, bytes }) => (
          <a class="row" key={key} title={key} href={keyLink(key)}>
            <code class="name">{key}</code>
            <span class="quiet">{size(bytes)}</span>
          </a>
        ))}
      </Card>
    </div>
  );
}

function Group({
  group: { key, keys, bytes },
  prefix,
  total,
}: {
  group: Share;
  prefix: string;
  total: number;
}) {
  return (
    <a class="row share" href={link({ view: key === prefix ? "keys" : "usage", prefix: key })}>
      {key === prefix ? (
        <span class="name">Top-level keys</span>
      ) : (
        <code class="name">{key.slice(prefix.length)}</code>
      )}
      <span class="quiet">
        {counted(keys, "key")} · {((100 * bytes) / total).toFixed(1)} %
      </span>
      <b>{size(bytes)}</b>
      <Bar share={bytes / total} />
    </a>
  );
}
