// Formats numbers and values for display.
import type { Figure, Value } from "./api.ts";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
/** Deeper JSON is not indented further: the text would grow with the square of its depth. */
const DEPTH_MAX = 24;

const known =
  (format: (value: number) => string) =>
  (value: Figure | undefined): string =>
    value === null || value === undefined ? "–" : format(value);

export const count = known(WHOLE.format);
export const short = known(SHORT.format);
export const rate = known((value) => (value >= 100 ? count(value) : short(value)));
export const millis = known((value) =>
  value >= 1000
    ? `${short(value / 1000)} s`
    : `${short(value && Math.max(1, Math.round(value * 10)) / 10)} ms`,
);
export const size = known((bytes) => {
  const unit = Math.floor(Math.log2(Math.max(1, bytes)) / 10);
  return `${unit === 0 ? count(bytes) : short(bytes / 1024 ** unit)} ${UNITS[unit]}`;
});
export const counted = (number: number, noun: string): string =>
  `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** In etcd, a range that ends with a zero byte has no end. */
export function rangeText(start: string, end: string): string {
  return end === "\\x00" ? `${start} and all after it` : `${start} up to ${end}`;
}

export function duration(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${count(Math.floor(seconds / 3600))} h`;
}

export function clockTime(seconds: number): string {
  return new Date(seconds * 1000).toTimeString().slice(0, 8);
}

/** Indents JSON without parsing it, which would round large numbers and reorder keys. */
export function shownText({ format, text }: Pick<Value, "format" | "text">): string {
  if (format !== "json") return text;
  let depth = 0;
  const newLine = (change: number): string => {
    depth += change;
    return `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  };
  return text.replace(/(?<!\\)"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token.trim();
  });
}
