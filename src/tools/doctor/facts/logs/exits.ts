// Finds the line with which each run of a member exited, by its form, and quotes it even if its reason is unknown.

import { REASONS, reasonIn } from "../../model/exit-reasons.ts";
import type { StartFault } from "../../model/observation.ts";
import { READY, STARTING } from "../../model/signatures.ts";
import { messageOf, redacted, unwrapped } from "./lines.ts";
import { ownText } from "./own-text.ts";

const EXITS_MAX = 3;
const QUOTE_CHARACTERS_MAX = 8000;
const STACK_LINES_MAX = 12;
const CRASH =
  /(^|: )(panic: |fatal error: |unexpected fault address|FATAL ERROR|\s*# +(Check failed|Assertion failed|Fatal (process|JavaScript)))/;
/** Lines that end a run, the most informative first. etcd also exits after some warnings, and without its logger. */
const ENDS = [
  /"level": ?"(fatal|panic)"|\t(fatal|panic)\t| C \| |provided but not defined|invalid (boolean )?value .{0,4000} for |flag needs an|bad flag syntax|failed to verify flags|"failed to start"|failed to bootstrap; discovery|"server error".{0,1000}permanently removed|Refusing to run etcd/,
  CRASH,
  /level=fatal|^FATA\[|oom-kill|OOM ?[kK]ill|of memory: Killed|20[03]\/(EXEC|CHDIR)|217\/USER|Failed to load environment|Dependency failed for|exec format error|executable file not found|ErrImagePull|ImagePullBackOff|flocked by another/,
  /code=(killed|dumped), status=\d+\/(SYS|SEGV|BUS|ILL|TRAP)/,
  REASONS["journal-unreachable"].texts!,
  REASONS.waiting.texts!,
  /failed (liveness|startup) probe|start operation timed out/,
  /status=9\/KILL|received signal; shutting down|code=(exited|dumped), status=[1-9]|code=killed, status=\d+\/(?!TERM|INT)/,
];
/** Fatal, but only because the server has already stopped for another reason. */
const AFTERMATH = /"listener failed".{0,1000}server (is |has been )?(stopp|closed)/i;
const BEGINS = /"msg":"Running: ?"|provided but not defined|Scheduled restart job|msg="Starting (k3s|rke2) /;
/** A program that dies before its first log line leaves only systemd's line to separate its run from the previous one. */
const UNIT_BEGINS = /(^|systemd\[1\]: )Start(ing|ed) .{1,300}\.$/;

type Line = { readonly text: string; readonly own: string };

/** The exits since the member last served, newest first. */
export function exitsOf(raw: readonly string[]): StartFault[] {
  const lines = raw.map(unwrapped).map((text) => ({ text, own: ownText(text) }));
  const served = lines.findLastIndex(({ own }) => READY.test(own));
  const runs: Line[][] = [[]];
  for (const line of lines.slice(served + 1)) {
    if ([BEGINS, UNIT_BEGINS, STARTING].some((form) => form.test(line.own))) runs.push([]);
    runs.at(-1)!.push(line);
  }
  // A clean stop that was followed by another start does not explain why the member is down.
  return runs
    .reverse()
    .flatMap((run, age) => exitOf(run).filter(({ reason }) => age === 0 || reason !== "stopped"))
    .slice(0, EXITS_MAX);
}

function exitOf(lines: readonly Line[]): StartFault[] {
  const at = [
    ...ENDS.map((end) => lines.findLastIndex(({ own }) => end.test(own) && !AFTERMATH.test(own))),
    lines.findLastIndex(({ own }) => AFTERMATH.test(own)),
  ].find((index) => index >= 0);
  if (at === undefined) return [];
  const run = lines.map(({ text }) => redacted(text));
  const line = run[at]!;
  const isCrash = CRASH.test(line) && !line.includes('"msg"');
  // An exit status explains nothing, so the program's error is taken from the lines before it.
  const from = /code=(exited|dumped), status=\d\d?\b/.test(line) ? Math.max(0, at - 3) : at;
  const quote = run
    .slice(from, at + (isCrash ? STACK_LINES_MAX : 1))
    .join("\n")
    .slice(0, QUOTE_CHARACTERS_MAX);
  // In the journal, the fatal lines of etcd 3.4 have no level.
  const previous = messageOf(run[at - 1] ?? "");
  const isUnmarked =
    from < at &&
    !/"level"|systemd|\.service/.test(run[at - 1]!) &&
    reasonIn(messageOf(lines[at - 1]!.own)) !== undefined;
  const text = (isUnmarked ? previous : messageOf(line)).slice(0, QUOTE_CHARACTERS_MAX);
  const reason = reasonIn(text) ?? (isCrash && quote.includes("go.etcd.io/bbolt") ? "database" : "unknown");
  return [{ reason, text, quote, isDamage: REASONS[reason].kind === "damage" }];
}
