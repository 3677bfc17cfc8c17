// Reduces the lines of a log to what an observation stores: counts and samples of signatures, exit reasons, and errors
// that repeat. It must never store a key or a password.

import { withoutPort } from "../../../../base/host-port.ts";
import { isFalseDamage, signatureOf } from "../../model/exit-reasons.ts";
import type { LogView, Rejection } from "../../model/observation.ts";
import { READY, SIGNATURES, STARTING } from "../../model/signatures.ts";
import { exitsOf } from "./exits.ts";
import { isForeign, quoteOf, redacted, timeIn, unwrapped } from "./lines.ts";
import { ownText } from "./own-text.ts";
import { measuredText, responseBytes, SLOW_REQUEST, slowCauses } from "./slow-requests.ts";

/** Older lines are not read. For a member that exited long ago, the window ends with its last line. */
export const WINDOW_MILLIS: number = 10 * 60_000;
/** An older line no longer counts as current. etcd repeats its warnings about peers every 30 s. */
export const PRESENT_MILLIS = 60_000;
/** For this long after a start, connection errors to other members are normal. */
const START_MILLIS = 60_000;
/** Members log a cluster ID mismatch several times a second, so it is over if they have not done so for this long. */
const MISMATCH_MILLIS = 15_000;
/** Part of the key that the doctor reads. Log lines about the doctor's own requests contain it. */
export const DOCTOR_KEY = "cairn-doctor";
const SAMPLE_CHARACTERS_MAX = 1500;

const REJECTED =
  /"msg":"(embed: )?(rejected connection|invalid auth token|failed to parse a JWT|invalid password)/;
/** Port checks, connections that end early, and the doctor's own probe without a certificate. */
const HARMLESS = /EOF|reset by peer|broken pipe|i\/o timeout|closed network|didn't provide a certificate/;
const isRoutine = (line: string): boolean => (REJECTED.test(line) ? HARMLESS : /context canceled/).test(line);
const REJECTIONS_MIN = 4;
const ERROR =
  /"level": ?"(error|fatal|panic)"|^[EF]\d{4} |level=(error|fatal)|^(ERRO|FATA)\[|^[Ee]rror\b|^Unable to /;
/** A program that logs an error at the level info has handled it. */
const HANDLED = /"level": ?"(info|debug)"|\t(info|debug)\t/;
const isError = ({ text, own }: Line): boolean =>
  ERROR.test(own) || (/"error": ?"[^"]/.test(text) && !HANDLED.test(text));
const WARNING = /"level": ?"warn|^W\d{4} |level=warn|^WARN\[/;
/** etcd prints some warnings about its settings once or twice at every start. */
const WARNINGS_MIN = 3;

/** `own` is the line without the text of clients (own-text.ts). Only it decides what the line means. */
type Line = { readonly text: string; readonly own: string; readonly millis: number };

/** A live log. Lines before the last successful start are ignored, because their faults have been fixed. */
export function logView(raw: readonly string[], now: number, isRunning: boolean): LogView {
  const all = timed(raw);
  const end = isRunning ? now : (all.at(-1)?.millis ?? now);
  const start = all.findLastIndex(({ own }) => STARTING.test(own));
  const hasServed = start >= 0 && all.slice(start).some(({ own }) => READY.test(own));
  const lines = all.slice(hasServed ? start : 0).filter(({ millis }) => millis >= end - WINDOW_MILLIS);
  const startedAt = all[start]?.millis ?? Number.NEGATIVE_INFINITY;
  return viewOf(all, lines, end, (id, { millis }) =>
    id === "cluster-id-mismatch"
      ? isRunning && millis < end - MISMATCH_MILLIS
      : isStartNoise(id) && millis < startedAt + START_MILLIS,
  );
}

/** A saved log since the time `from`. A restart does not clear it, because it was saved to show a fault. */
export function savedLogView(raw: readonly string[], from: number): LogView {
  const all = timed(raw);
  const startedAt = all.findLast(({ own }) => STARTING.test(own))?.millis ?? Number.POSITIVE_INFINITY;
  const readyAt = all.findLast(({ own }) => READY.test(own))?.millis ?? Number.NEGATIVE_INFINITY;
  const lines = all.filter(({ millis }) => millis >= from);
  return viewOf(
    all,
    lines,
    all.at(-1)?.millis ?? 0,
    (id, { millis }) => isStartNoise(id) && millis >= startedAt && millis <= readyAt,
  );
}

/** The id of an unknown error is "". */
function isStartNoise(id: string): boolean {
  return id === "" || SIGNATURES[id]!.isStartNoise === true;
}

function viewOf(
  all: readonly Line[],
  window: readonly Line[],
  end: number,
  isIgnored: (id: string, line: Line) => boolean,
): LogView {
  // PostgreSQL's errors say nothing about this machine's disk or certificates.
  const lines = window.filter(
    ({ text, own }) => !text.includes(DOCTOR_KEY) && !/"msg": ?"[^"]*the journal/.test(own),
  );
  const counts: Record<string, number> = {};
  const samples: Record<string, string> = {};
  const details: Record<string, string> = {};
  const lastSeen: Record<string, string> = {};
  const add = (id: string, line: Line, count: number, detail: string | undefined): void => {
    if (isIgnored(id, line) || isFalseDamage(id, line.own)) return;
    counts[id] = (counts[id] ?? 0) + count;
    samples[id] = line.text;
    lastSeen[id] = isoOf(line.millis);
    if (detail !== undefined) details[id] = detail;
  };
  const unknown: Line[] = [];
  const signatures = Object.entries(SIGNATURES);
  for (const line of lines) {
    const { text, own } = line;
    const isAboutEtcd = !isForeign(own);
    const found = signatures.filter(
      ([, { texts, isKubernetes }]) => (isAboutEtcd || isKubernetes) && texts?.test(own),
    );
    for (const [id, { detail }] of found) add(id, line, 1, detail?.exec(text)?.slice(1).find(Boolean));
    // A slow request is only a warning. An error with the same words is about something else.
    const isSlowRequest = SLOW_REQUEST.test(own) && !ERROR.test(own);
    if (found.length === 0 && !isSlowRequest && !isIgnored("", line)) unknown.push(line);
  }
  for (const { id, at, count, detail } of slowCauses(lines.map(measuredText)))
    add(id, lines[at]!, count, detail);
  for (const [id, text] of Object.entries(samples))
    samples[id] = redacted(text).slice(0, SAMPLE_CHARACTERS_MAX);

  const endings = exitsOf(all.flatMap(({ text }) => (isForeign(text) ? [] : text)));
  // Only the newest exit reason counts: the last run has got past the faults of earlier runs, or exits for another reason.
  const [newest, ...earlier] = endings.map(signatureOf);
  for (const id of earlier) if (id !== newest) delete counts[id];
  const recent = lines.filter(({ millis }) => millis >= end - PRESENT_MILLIS);
  const largest = recent.reduce((most, line) => Math.max(most, responseBytes(measuredText(line))), 0);
  const rejection = repeats(lines.filter(({ text }) => REJECTED.test(text) && !HARMLESS.test(text)))
    .filter(({ count }) => count >= REJECTIONS_MIN)
    .at(-1);
  const [unknownError] = [
    ...repeats(unknown.filter(isError)),
    ...repeats(unknown.filter(({ own }) => WARNING.test(own))).filter(({ count }) => count >= WARNINGS_MIN),
  ].sort((a, b) => b.count - a.count);
  const errors = recent.filter((line) => isError(line) && !isForeign(line.own) && !isRoutine(line.text));
  const [commonError] = repeats(errors).sort((a, b) => b.count - a.count);
  return {
    lines: window.length,
    from: isoOf(window[0]?.millis ?? end),
    to: isoOf(window.at(-1)?.millis ?? end),
    counts,
    samples,
    details,
    lastSeen,
    ...(rejection && { rejection }),
    ...(unknownError && { unknownError }),
    ...(commonError && commonError.count >= WARNINGS_MIN && { commonError }),
    ...(endings.length > 0 && { endings }),
    ...(largest > 0 && { largestResponseBytes: largest }),
  };
}

/** Groups equal messages, the most recent last. */
function repeats(lines: readonly Line[]): Rejection[] {
  const groups = new Map<string, Rejection>();
  for (const { text: line, millis } of lines) {
    const text = quoteOf(redacted(line).replace(/"remote-addr":"[^"]*"/, ""));
    const caller = withoutPort(/"remote-addr":"([^"]*:\d+)"/.exec(line)?.[1] ?? "");
    // Errors quote times, ports and ids.
    const kind = caller + text.replace(/[\da-f]{8,}|\d/g, "");
    const count = (groups.get(kind)?.count ?? 0) + 1;
    groups.delete(kind);
    groups.set(kind, { text, caller, count, last: isoOf(millis) });
  }
  return [...groups.values()];
}

function isoOf(millis: number): string {
  return new Date(millis).toISOString();
}

/** A line without a time has that of the line before it. */
function timed(lines: readonly string[]): Line[] {
  let millis = 0;
  return lines.map((line) => {
    millis = timeIn(line) ?? millis;
    const text = unwrapped(line);
    return { text, own: ownText(text), millis };
  });
}
