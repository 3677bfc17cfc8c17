// Finds why any program last exited, and the error that it keeps logging. Lines are recognized by their form, never by
// their meaning, so that an error which nobody has seen before is quoted too.

import type { Exit, LoggedError } from "../../model/observation.ts";
import { quoteOf, redacted, timeIn, unwrapped } from "./lines.ts";
import { ownText } from "./own-text.ts";

export type Line = { readonly text: string; readonly at: string | undefined; readonly isSystemd: boolean };

/** The prefix of `journalctl -o short-iso`. */
const JOURNAL = /^\d{4}-\S+ \S+ ([^\s[:]+)(?:\[\d+\])?: /;
/** The forms in which Go programs, HAProxy and nginx report the error with which they exit. */
const FATAL =
  /^(Error|error|panic|fatal error|containerd|Incorrect Usage):? |"command failed"|^F\d{4} |level=(fatal|panic)|^FATA\[|"level":"(fatal|panic)"|^\[ALERT\]|\[emerg\]|provided but not defined/;
/** HAProxy logs these summary lines after the real reason. */
const SUMMARY =
  /Fatal errors found|Error\(s\) found in|Some protocols failed|exit-on-failure|worker \S+ exited/;
const ERROR =
  /^[EW]\d{4} |level=(error|warn)|"level":"(error|warn)"|^\[(ALERT|WARNING)\]|\[error\]|msg="(Failed|Unable) /;
/** Port checks cause these, and a healthy API server logs its canceled connections to etcd. */
const HARMLESS =
  /handshake error|operation was canceled|context canceled|Skipping API|is deprecated|Sending HTTP\S* 503/;
/** "protocol" is an exit with code 0 before the program was ready, and "resources" a start that never ran it. */
const ENDED =
  /Main process exited|Control process exited|Deactivated successfully|Succeeded\.$|Failed with result '(protocol|resources)'/;
/** A program prints its usage or the stacks of its threads after its error. */
const TAIL_LINES = 2000;
/** After its error, k3s logs the shutdown of each of its controllers. */
const SHUTDOWN_LINES = 200;
const RECENT_MILLIS = 60_000;

export function linesOf(raw: readonly string[]): Line[] {
  let at: string | undefined;
  return raw.map((line) => {
    const millis = timeIn(line);
    if (millis !== undefined) at = new Date(millis).toISOString();
    const [prefix = "", writer] = JOURNAL.exec(line) ?? [];
    const text = unwrapped(line.slice(prefix.length));
    const isSystemd =
      writer === undefined
        ? /^\S+\.service: |^St(opp|art)(ing|ed) \S+\.service/.test(text)
        : writer === "systemd";
    return { text, at, isSystemd };
  });
}

/** The error with which a run has ended. Undefined if it logged none, as after a SIGKILL. */
export function fatalIn(run: readonly Line[]): Exit | undefined {
  const fatal = run.slice(-TAIL_LINES).filter(({ text, isSystemd }) => !isSystemd && says(text, FATAL));
  const line = fatal.findLast(({ text }) => !SUMMARY.test(text)) ?? fatal.at(-1);
  if (line === undefined) return undefined;
  // The kubelet logs that its certificate has expired, and then exits because its fallback is missing.
  const before = run[run.indexOf(line) - 1]?.text ?? "";
  const isCause = /^E\d{4} /.test(before) && !HARMLESS.test(before) && !FATAL.test(before);
  return { ...exitWith("error", line), ...(isCause && { after: quote(before) }) };
}

/** The end of a unit's last run. A log without systemd's lines counts as one run. */
export function exitOfUnit(lines: readonly Line[]): Exit | undefined {
  const isEnd = ({ text, isSystemd }: Line): boolean => isSystemd && ENDED.test(text);
  const end = lines.findLastIndex(isEnd);
  const refused = lines.slice(end + 1).findLast(({ text }) => says(text, /Dependency failed for/));
  if (refused !== undefined) return exitWith("not-started", refused);
  if (end < 0) return fatalIn(lines);
  const run = lines.slice(lines.slice(0, end).findLastIndex(isEnd) + 1, end + 1);
  const bySystemd = (pattern: RegExp): Line | undefined =>
    [...run, ...lines.slice(end + 1, end + 3)].findLast(
      ({ text, isSystemd }) => isSystemd && pattern.test(text),
    );
  const [memory, stop, kill] = [/OOM killer|oom-kill/, /^Stopping /, /code=killed/].map(bySystemd);
  // "Stopping" counts only within the run, because an operator may also stop a unit between two failed starts.
  if (stop !== undefined && run.includes(stop)) return exitWith("stopped", stop);
  if (memory !== undefined) return exitWith("memory", memory);
  if (kill !== undefined) return exitWith("killed", kill);
  if (lines[end]!.text.includes("'resources'"))
    return exitWith("not-started", run.find(({ text }) => /: Failed to /.test(text)) ?? lines[end]!);
  const own = run.filter(({ isSystemd }) => !isSystemd);
  const last =
    own.slice(-SHUTDOWN_LINES).findLast(({ text }) => says(text, ERROR) && !HARMLESS.test(text)) ??
    own.at(-1);
  const hasFailed = /process exited|Failed with/.test(lines[end]!.text);
  return fatalIn(run) ?? exitWith(hasFailed ? "error" : "unknown", (hasFailed && last) || lines[end]!);
}

/** The lines since systemd last started the unit. */
export function currentRun(lines: readonly Line[]): readonly Line[] {
  return lines.slice(lines.findLastIndex(({ text, isSystemd }) => isSystemd && /^Starting /.test(text)) + 1);
}

/**
 * The most frequent error of the last minute of a run. Of equally frequent ones, it is the latest. An error of k3s
 * itself comes before those of the components inside it, which follow from it and repeat.
 */
export function lastErrorIn(run: readonly Line[], now: number): LoggedError | undefined {
  const errors = new Map<string, LoggedError>();
  const own = new Set<string>();
  for (const { text: line, at, isSystemd } of run.slice(-TAIL_LINES)) {
    if (isSystemd || !says(line, ERROR) || HARMLESS.test(line)) continue;
    if (at !== undefined && Date.parse(at) < now - RECENT_MILLIS) continue;
    const text = quote(line);
    // Errors quote times, ports and ids.
    const kind = text.replace(/[\da-f]{8,}|\d/g, "");
    const count = (errors.get(kind)?.count ?? 0) + 1;
    errors.delete(kind);
    errors.set(kind, { text, count });
    if (says(line, / level=error |msg="(Failed|Unable) /)) own.add(kind);
  }
  const candidates = [...errors]
    .filter(([kind]) => own.size === 0 || own.has(kind))
    .map(([, error]) => error);
  return candidates.sort((a, b) => a.count - b.count).at(-1);
}

export function exitWith(kind: Exit["kind"], { text, at }: Pick<Line, "text" | "at">): Exit {
  return { kind, text: quote(text), ...(at && { at }) };
}

export function quote(line: string): string {
  const logrus = /^time="[^"]*" level=\w+ msg="((?:[^"\\]|\\.)*)"(.*)/.exec(line);
  const text = logrus === null ? line : logrus[1]! + logrus[2]!;
  return quoteOf(redacted(text))
    .replace(/\\{1,8}"/g, '"')
    .replace(/^"command failed" err="(.*)"$/, "$1");
}

/** The first test is only an optimization, because `ownText` is slower. */
function says(line: string, form: RegExp): boolean {
  return form.test(line) && form.test(ownText(line));
}
