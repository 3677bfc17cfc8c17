// The sources of load: the busiest prefixes, callers and methods, and the largest prefixes. It shows which members are
// not counted, and why.
import type { Load, LoadRow, Overview } from "./api.ts";
import { counted, size } from "./format.ts";
import { Bar, Card } from "./parts.tsx";

const REASONS: Record<Load["missing"][number]["reason"], string> = {
  uncounted:
    "etcd does not track requests by prefix or caller. cairn doctor --count-keys estimates writes by prefix.",
  denied: "only a user with the root role may see prefixes and callers.",
  silent: "no response.",
};

type Entry = { name: string; share: number; detail?: string };

/** Rounds as the verdict does. */
const percent = (share: number): string =>
  `${share < 0.1 ? Math.max(0.1, 100 * share).toFixed(1) : Math.round(100 * share)}\u00a0%`;

function entryOf({ name, share, written, reads, lists }: LoadRow): Entry {
  const kinds = Object.entries({ "written bytes": written, reads, lists }).filter(([, part]) => part > 0);
  const detail = kinds.map(([kind, part]) => `${percent(part)} of ${kind}`).join(" · ");
  return { name: name || "Top-level keys", share, detail };
}

export function LargestPrefixes({ load, totals }: Overview) {
  const entries = load.sizes.map(({ name, bytes, keys }) => ({
    name: name || "Top-level keys",
    share: bytes / Math.max(1, bytes, totals.bytes ?? 0),
    detail: `${size(bytes)} with history · ${counted(keys, "key")}`,
  }));
  return <Busiest title="Largest prefixes" note="% of the database" entries={entries} empty="No data." />;
}

export function LoadView(overview: Overview) {
  const { load, methods, spanSeconds } = overview;
  const notes = Object.entries(REASONS).flatMap(([reason, text]) => {
    const names = load.missing.filter((each) => each.reason === reason).map(({ name }) => name);
    return names.length === 0 ? [] : `Excludes ${names.join(", ")}: ${text}`;
  });
  const empty = notes.length > 0 ? "No data." : "No requests.";
  const minute = "% of requests, last minute";
  return (
    <>
      <div class="plots">
        <Busiest title="Busiest prefixes" note={minute} entries={load.prefixes.map(entryOf)} empty={empty} />
        <Busiest title="Busiest callers" note={minute} entries={load.callers.map(entryOf)} empty={empty} />
        <Busiest
          title="Busiest methods"
          note={spanSeconds > 0 ? `% of requests, last ${spanSeconds} s` : ""}
          entries={methods}
          empty={spanSeconds > 0 ? "No requests." : "Measuring…"}
        />
        <LargestPrefixes {...overview} />
      </div>
      {notes.map((note) => (
        <p key={note} class="quiet">
          {note}
        </p>
      ))}
    </>
  );
}

function Busiest(props: { title: string; note: string; entries: Entry[]; empty: string }) {
  const { title, note, entries, empty } = props;
  return (
    <Card title={title} note={note}>
      {entries.length === 0 && <p class="empty">{empty}</p>}
      {entries.map(({ name, share, detail }) => (
        <div key={name} class="busy">
          <code title={name}>{name}</code>
          <b>{percent(share)}</b>
          {detail && <span class="quiet">{detail}</span>}
          <Bar share={share} />
        </div>
      ))}
    </Card>
  );
}
