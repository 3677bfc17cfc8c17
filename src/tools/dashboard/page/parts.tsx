// Small parts that several views share. Data only ever becomes text nodes, never markup.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Sample } from "./api.ts";
import type { Problem, Scan } from "./calls.ts";
import { count, counted, rangeText } from "./format.ts";
import { link, type Route } from "./route.ts";

type Children = { children?: ComponentChildren };

const ICONS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  keys: "M4 6h16M8 12h12M12 18h8",
  usage: "M5 20V10M12 20V4M19 20v-6",
  leases: "M12 7v5l3 2M3 12a9 9 0 1 0 18 0 9 9 0 0 0-18 0",
  access: "M12 3l8 3v6c0 4-3 8-8 9-5-1-8-5-8-9V6z",
  folder: "M3 6h6l2 2h10v11H3z",
  file: "M6 3h8l4 4v14H6zM10 12h4M10 16h4",
  healthy: "M5 13l5 5L19 7",
  warning: "M12 5v9M12 19v.1",
  critical: "M6 6l12 12M18 6L6 18",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
} as const;

export function Icon({ name }: { name: keyof typeof ICONS }) {
  return (
    <svg class={`icon ${name}-icon`} viewBox="0 0 24 24" aria-hidden="true">
      <path d={ICONS[name]} />
    </svg>
  );
}

/** `shortcut` is the keyboard shortcut that activates the button; see keyboard.ts. */
export function Button(
  props: Children & {
    press: (() => unknown) | undefined;
    shortcut?: string;
    kind?: string;
    disabled?: boolean;
    label?: string;
  },
) {
  const { press, shortcut, kind, disabled, label, children } = props;
  return (
    <button
      type="button"
      class={kind}
      disabled={disabled || !press}
      aria-label={label}
      aria-keyshortcuts={shortcut}
      onClick={() => void press?.()}
    >
      {children}
    </button>
  );
}

export function Form({
  submit,
  kind,
  children,
}: Children & { kind: string; submit(fields: Record<string, string>): unknown }) {
  return (
    <form
      class={kind}
      onSubmit={(event) => {
        event.preventDefault();
        submit(Object.fromEntries(new FormData(event.currentTarget)) as Record<string, string>);
      }}
    >
      {children}
    </form>
  );
}

export function Card({ title, note, children }: Children & { title: string; note?: ComponentChildren }) {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        <span class="quiet">{note}</span>
      </header>
      {children}
    </section>
  );
}

export function Notice({ problem }: { problem: Problem | undefined }) {
  return problem ? (
    <p class="notice" role="alert">
      {problem.error}
    </p>
  ) : null;
}

/** The placeholder for a response that is pending or has failed. */
export function Pending({ of }: { of: { response?: unknown; problem?: Problem | undefined } }) {
  return of.response || of.problem ? <Notice problem={of.problem} /> : <p class="empty">Loading…</p>;
}

export function Bar({ share, tone = "" }: { share: number; tone?: string }) {
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: `${Math.max(0, Math.min(1, share || 0)) * 100}%` }} />
    </span>
  );
}

/** The colours change at the limits of the doctor's finding db.quota. */
export function QuotaBar({ totals: { bytes, quota }, alarms }: Pick<Sample, "totals" | "alarms">) {
  if (bytes === null || !quota) return null;
  const share = bytes / quota;
  const isFull = share >= 0.85 || alarms?.some((alarm) => alarm.startsWith("NOSPACE"));
  return <Bar share={share} tone={isFull ? "critical" : share >= 0.75 ? "warning" : ""} />;
}

export function Dialog({ title, close, children }: Children & { title: string; close(): void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    dialog.current!.showModal();
    return () => queueMicrotask(() => opener?.focus());
  }, []);
  return (
    <dialog ref={dialog} onClose={close} aria-label={title}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}

export function Crumbs({ route }: { route: Route }) {
  const parts = ["", ...(route.prefix?.match(/^\/[^/]*\/?|[^/]*\/|[^/]+/g) ?? [])];
  return (
    <nav class="crumbs" aria-label="Prefix">
      {parts.map((part, at) => {
        const prefix = parts.slice(0, at + 1).join("");
        return (
          <a
            key={prefix}
            href={link({ ...route, prefix, key: "" })}
            aria-keyshortcuts={at === parts.length - 2 ? "u" : undefined}
          >
            {part || "All keys"}
          </a>
        );
      })}
      {route.end && (
        <a class="pill" title="Show all keys" href={link({ ...route, start: "", end: "" })}>
          only {rangeText(route.start ?? "", route.end)} ×
        </a>
      )}
    </nav>
  );
}

export function Pager({
  note,
  back,
  forward,
}: {
  note: string;
  back: false | (() => void);
  forward: false | (() => void);
}) {
  if (!back && !forward) return null;
  return (
    <footer class="line">
      <span class="quiet grow">{note}</span>
      <Button shortcut="[" press={back || undefined}>
        Previous
      </Button>
      <Button shortcut="]" press={forward || undefined}>
        Next
      </Button>
    </footer>
  );
}

/** Shows the progress of a scan, so that a partial result is never mistaken for a complete one. */
export function ScanStatus({ scan }: { scan: Scan<unknown> }) {
  const { state, scanned, remaining, revision, isMixed, problem } = scan;
  const total = counted(scanned + remaining, "key");
  const far =
    state === "done"
      ? `Read all ${total}`
      : `${state === "paused" ? "Incomplete: read" : "Reading:"} ${count(scanned)} of ${total}`;
  const resume = problem?.kind === "compacted" ? "Continue at the newest revision" : "Continue";
  return (
    <div class="scan">
      <div class="line">
        <span class="quiet grow" role="status">
          {revision === 0
            ? problem === undefined && "Starting…"
            : `${far} at ${isMixed ? "several revisions up to" : "revision"} ${count(revision)}`}
        </span>
        {state !== "done" && (
          <Button shortcut="c" press={scan.toggle}>
            {state === "running" ? "Pause" : resume}
          </Button>
        )}
      </div>
      {state !== "done" && <Bar share={scanned / (scanned + remaining)} />}
      <Notice problem={problem} />
    </div>
  );
}
