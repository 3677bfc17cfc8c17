// Formats log lines for a person at a terminal: time, level, message and important fields, optionally with
// colours. Lines about etcd's internal steps are omitted unless all lines are requested. It must never throw.
import { printable } from "../../base/printable.ts";
import type { Fields } from "../../ports/logger.ts";
import { type LevelName, levelNumber } from "./format.ts";

/** Messages below the warning level that are shown, with their fields. */
const SHOWN: ReadonlyMap<string, readonly string[]> = new Map([
  ["starting an etcd server", ["name", "data-dir", "etcd-version"]],
  ["added member", ["added-peer-peer-urls"]],
  ["removed member", ["removed-remote-peer-urls"]],
  ["promote member", ["promoted-member-id"]],
  ["cluster version is updated", ["cluster-version"]],
  ["serving client traffic insecurely; this is strongly discouraged!", ["address"]],
  ["serving client traffic securely", ["address"]],
  ["received signal; shutting down", ["signal"]],
  ["closed etcd server", []],
]);
const SHOWN_START = /^raft\.node: [0-9a-f]+ (elected|changed|lost) leader/;

/** Warnings that appear at every start with default flags. They are hidden. */
const USUAL = /^Running http and grpc server on single port|^it isn't recommended to use default name/;

/** Fields that are not listed as key=value, because they appear in the message or below it. */
const PLACED: ReadonlySet<string> = new Set(["error", "why", "next-steps"]);

/** Column of the message. */
const INDENT = 15;
const RESET = "\u001b[0m";
const DIM = "\u001b[2m";
const COLOURS: Readonly<Record<LevelName, string>> = {
  debug: DIM,
  info: "\u001b[36m",
  warn: "\u001b[33m",
  error: "\u001b[31m",
  dpanic: "\u001b[31m",
  panic: "\u001b[31m",
  fatal: "\u001b[1;31m",
};

export type TerminalStyle = {
  readonly colours: boolean;
  /** If true, show every line that passes the log level, with all fields. */
  readonly everything: boolean;
};

/** https://no-color.org: any non-empty value of NO_COLOR disables colours. */
export function wantsColours(environment: Readonly<Record<string, string | undefined>>): boolean {
  return (environment["NO_COLOR"] ?? "") === "" && environment["TERM"] !== "dumb";
}

/** `time` has the same form as in the other log formats. Returns an empty string if the line is not shown. */
export function terminalLine(
  style: TerminalStyle,
  level: LevelName,
  time: string,
  message: string,
  fields: Fields = {},
): string {
  const { everything } = style;
  const names = everything ? Object.keys(fields) : shownFields(level, message, fields);
  if (names === undefined) return "";
  const paint = (colour: string, text: string): string =>
    style.colours && text !== "" ? colour + text + RESET : text;
  const { error, why } = fields;
  const reasons = [error, why].filter((one) => one !== undefined).map((one) => `: ${valueText(one)}`);
  const pairs = names
    .filter(
      (name) => fields[name] !== undefined && !PLACED.has(name) && (everything || name !== "stacktrace"),
    )
    .map((name) => `${name}=${quoted(valueText(fields[name]))}`);
  const head = `${paint(DIM, time.slice(11, 19))} ${paint(COLOURS[level], level.toUpperCase().padEnd(5))}`;
  const tail = pairs.length === 0 ? "" : `  ${paint(DIM, printable(pairs.join(" ")))}`;
  const nextSteps = steps(fields).map((step) => `${" ".repeat(INDENT)}${printable(step)}\n`);
  return `${head} ${printable(message + reasons.join(""))}${tail}\n${nextSteps.join("")}`;
}

function shownFields(level: LevelName, message: string, fields: Fields): readonly string[] | undefined {
  if (levelNumber(level) >= levelNumber("warn")) return USUAL.test(message) ? undefined : Object.keys(fields);
  return SHOWN.get(message) ?? (SHOWN_START.test(message) ? [] : undefined);
}

function steps(fields: Fields): readonly string[] {
  const given = fields["next-steps"];
  return Array.isArray(given) ? given.map(String) : [];
}

function valueText(value: unknown): string {
  if (value instanceof Error) return value.message;
  if (Array.isArray(value)) return value.map(valueText).join(",");
  if (typeof value !== "object" || value === null) return String(value);
  try {
    return JSON.stringify(value);
  } catch {
    return "[object]";
  }
}

function quoted(text: string): string {
  return text === "" || /\s/.test(text) ? JSON.stringify(text) : text;
}
