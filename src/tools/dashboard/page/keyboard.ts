// Keyboard shortcuts. Each control declares its shortcut in aria-keyshortcuts, so a shortcut works only while its
// control exists.

export const SHORTCUTS = [
  ["1 – 5", "Overview, keys, usage, leases, access"],
  ["/", "Search"],
  ["p", "Go to a prefix"],
  ["j k", "Next and previous row; also ↓ ↑"],
  ["Enter", "Open the row"],
  ["u", "Go up one folder"],
  ["[ ]", "Previous and next page"],
  ["f", "Switch between folders and a flat list"],
  ["c", "Pause or continue a scan"],
  ["v h", "Value, history"],
  ["m", "Show or hide managed fields"],
  ["s", "Show a Secret"],
  ["n e r d", "New key, edit, restore, delete"],
  ["g", "Choose the cluster"],
  ["t", "Switch between dark and light mode"],
  ["Esc", "Leave a field, close a key or a dialog"],
] as const;

const FIELDS = "input:not([type=checkbox]), textarea, select";

export function onKey(event: KeyboardEvent): void {
  const { key, ctrlKey, metaKey, altKey } = event;
  const target = event.target as HTMLElement;
  // Many layouts need AltGr for brackets, and browsers may report it as Ctrl+Alt.
  if (metaKey || ctrlKey !== altKey || document.querySelector("dialog[open]")) return;
  if (target.matches(FIELDS)) {
    if (key === "Escape") target.blur();
    return;
  }
  const step = { j: 1, k: -1, ...(target.matches(".row") && { ArrowDown: 1, ArrowUp: -1 }) }[key];
  const control = step
    ? nextRow(target, step)
    : document.querySelector<HTMLElement>(`[aria-keyshortcuts="${CSS.escape(key)}"]`);
  if (!control) return;
  event.preventDefault();
  control.focus();
  if (!step && !control.matches(FIELDS)) control.click();
}

function nextRow(from: HTMLElement, step: number): HTMLElement | undefined {
  const scope = from.closest(".detail:has(.row)") ?? document;
  const rows = [...scope.querySelectorAll<HTMLElement>("a.row, button.row, summary.row")];
  const at = rows.includes(from) ? rows.indexOf(from) : rows.findIndex((row) => row.ariaCurrent === "true");
  return rows[Math.max(0, at + step)];
}
