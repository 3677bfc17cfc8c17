// The text that `cairn audit` prints. Clients choose most of it, so nothing reaches the terminal unescaped.
import { latin1ToBytes } from "../../base/bytes.ts";
import { countOf } from "../../base/count-of.ts";
import { goQuote } from "../../base/go/quote.ts";
import { quotedKey } from "../../base/key-escape.ts";
import { endOfPrefix, NO_END } from "../../base/key-range.ts";
import { beginningOf, type KeyUse, type RequestLine, UNLISTED } from "../../service/audit/line.ts";
import { type Found, isPeerStream, type Match } from "./search.ts";
import { isDeletion, isEndOfLease, type Restore, undoCommand } from "./undo.ts";

const KEYS_SHOWN_MAX = 10;
const VIA_NAMES = new Map([
  ["websocket", "gateway's WebSocket"],
  ["peer", "peer port"],
]);

function plain(value: unknown): string {
  return goQuote(String(value)).slice(1, -1);
}

export function lineText({ line, end }: Match, grants: Found["grants"], restore: Restore): string {
  const { keys = [], details = {} } = line;
  const grant = line.deleted === undefined ? undefined : grants.get(String(details["lease"]));
  // The same lease id can be granted again later.
  const isGrant = grant !== undefined && grant.time <= line.time;
  const beginning = new Date(beginningOf(line)).toISOString();
  const parts = [
    `by ${authorText(line)}, on member ${plain(line.member)}`,
    ...keys.slice(0, KEYS_SHOWN_MAX).map(useText),
    keys.length > KEYS_SHOWN_MAX ? `and ${keys.length - KEYS_SHOWN_MAX} more; --output json lists them` : "",
    Object.entries(details)
      .map(([name, value]) => `${plain(name)} ${plain(value)}`)
      .join(", "),
    line.watch === undefined ? "" : endText(end),
    isPeerStream(line) ? "its end is not recorded, so it may still be open" : "",
    line.count === undefined ? "" : `${countOf(Number(line.count), "more request")} since ${beginning}`,
    isGrant ? `the lease was granted at ${plain(grant.time)} to ${authorText(grant)}` : "",
    isDeletion(line) ? `undo: ${undoCommand([line], restore)}` : "",
    isDeletion(line) && isEndOfLease(line)
      ? "its keys had a lease, so they return only with --with-leased"
      : "",
  ];
  const head = `${line.stillOpen === true ? beginning : plain(line.time)}  ${plain(line.method)}  ${resultText(line)}`;
  return [head, ...parts.filter((part) => part !== "")].join("\n    ");
}

function endText(end: Match["end"]): string {
  if (end === undefined) return "still open where the member's files end";
  return `open until ${end.isRestart ? "the member went down, before its start at " : ""}${plain(end.time)}`;
}

function authorText({ method, user, certificate, address, userAgent, via }: RequestLine): string {
  if (address === undefined && method !== UNLISTED) return "the leader";
  const names = [
    user === undefined ? "" : `user ${goQuote(String(user))}`,
    certificate === undefined ? "" : `certificate ${goQuote(String(certificate))}`,
  ].filter((name) => name !== "");
  if (address === undefined) return names.join(" with ") || "various clients";
  const how = [via && `through the ${VIA_NAMES.get(via) ?? via}`, userAgent].filter(Boolean);
  const who = names.join(" with ") || `a ${via === "peer" ? "peer" : "client"} without a name`;
  return `${who} from ${plain(address)}${how.length === 0 ? "" : ` (${plain(how.join(", "))})`}`;
}

function resultText({ kind, result, error, undecided, revision, deleted, succeeded }: RequestLine): string {
  return [
    error === undefined ? plain(result) : `${plain(result)}: ${plain(error)}`,
    undecided === true && kind !== "read" ? "but it may have been applied later" : "",
    succeeded === false ? "the compare failed" : "",
    revision === undefined ? "" : `revision ${revision}`,
    deleted === undefined ? "" : `deleted ${countOf(Number(deleted), "key")}`,
  ]
    .filter((part) => part !== "")
    .join(", ");
}

function useText({ op, key, end, lease, prevKv, widened }: KeyUse): string {
  const quoted = (text: string): string => quotedKey(latin1ToBytes(text));
  let range = `from ${quoted(key)} ${end === NO_END ? "on" : `to before ${quoted(end ?? "")}`}`;
  if (end === undefined) range = quoted(key);
  else if (end === NO_END && key <= "\0") range = "all keys";
  else if (end === endOfPrefix(key)) range = `prefix ${quoted(key)}`;
  const more = `${lease === undefined ? "" : `, with lease ${plain(lease)}`}${prevKv ? ", and read what was there" : ""}`;
  if (widened) range = range === "all keys" ? "keys that are not listed" : `some keys of: ${range}`;
  return `${plain(op)} ${range}${more}`;
}

/** Says what may be missing from the result. */
export function notes(
  { members, gaps, problems, revisions, omitted, unlisted }: Found,
  withCoverage: boolean,
): string[] {
  const spans = [...members].map(([name, { first, last }]) => `\n  ${plain(`${name}: ${first} to ${last}`)}`);
  const coverage = `The files cover these members. Requests that another member received are in its own files.${spans.sort().join("")}`;
  return [
    omitted === 0
      ? ""
      : `Not shown: ${countOf(omitted, "earlier request")}. Narrow the search, or add --limit 0.`,
    ...[...gaps.values()].map(({ member, dropped, since, time }) =>
      plain(`Warning: member ${member} dropped ${countOf(dropped, "line")} between ${since} and ${time}.`),
    ),
    unlisted === 0
      ? ""
      : `Warning: the log has only a count for ${countOf(unlisted, "request")} that had no login or got an error.`,
    ...problems.map((problem) => `Warning: ${plain(problem)}`),
    revisions.report().map(plain).join("\n"),
    withCoverage ? coverage : "",
  ].filter((note) => note !== "");
}
