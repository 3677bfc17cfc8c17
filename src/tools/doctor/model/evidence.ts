// Formats the measured values of findings: evidence, sizes, shares and times.
import { countOf } from "../../../base/count-of.ts";
import type { Evidence } from "./finding.ts";
import type { MemberView, ProcessView } from "./observation.ts";

export function evidence(what: string, value: string, threshold?: string, span = "now"): Evidence {
  return threshold === undefined ? { what, value, span } : { what, value, threshold, span };
}

/** A program's most frequent error, if it logs any. */
export function loggedError({ name, lastError }: Partial<ProcessView> = {}): Evidence[] {
  return lastError ? [evidence(`log of ${name}`, lastError.text, undefined, "last minute")] : [];
}

/** The time between the two readings of a member's metrics: "over 5 s". */
export function overReadings({ metrics }: MemberView): string {
  return `over ${Math.round(metrics?.seconds ?? 0)} s`;
}

const UNITS = ["bytes", "KiB", "MiB", "GiB", "TiB"] as const;

export function bytesText(bytes: number): string {
  const at = Math.min(UNITS.length - 1, Math.floor(Math.log2(Math.max(1, Math.abs(bytes))) / 10));
  const value = bytes / 1024 ** at;
  if (at === 0) return countOf(Math.round(value), "byte");
  return `${value < 10 ? value.toFixed(1) : Math.round(value)} ${UNITS[at]}`;
}

export function percentText(share: number): string {
  const percent = share * 100;
  return `${percent < 10 && percent > 0 ? percent.toFixed(1) : Math.round(percent)} %`;
}

export function secondsText(seconds: number): string {
  if (seconds < 0.0005) return "under 1 ms";
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 120) return `${seconds.toFixed(seconds < 10 ? 1 : 0)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

export function hoursText(hours: number): string {
  return hours < 48 ? countOf(Math.floor(hours), "hour") : `${Math.floor(hours / 24)} days`;
}
