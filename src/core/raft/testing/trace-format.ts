// The formats of etcd's raft that only its traces use. Those of log lines are in describe.ts.

import type { MemberId } from "../../../base/brand.ts";
import { type ConfChangeSingle, TYPE_LETTERS } from "../conf-change.ts";
import { describeConfState, describeEntry, describeMessageType, type EntryFormatter } from "../describe.ts";
import {
  type Entry,
  type HardState,
  isEmptyHardState,
  isEmptySnapshot,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  NONE,
  type Snapshot,
} from "../message.ts";
import { type AckedIndexer, type MajorityConfig, VoteResult } from "../quorum/majority.ts";
import { describeState, type SoftState } from "../raft.ts";
import type { ReadState } from "../read-queue.ts";
import type { Ready } from "../ready.ts";
import type { ProgressMap } from "../tracker/progress.ts";

export function describeHardState(state: HardState): string {
  const vote = state.vote === NONE ? "" : ` Vote:${state.vote}`;
  return `Term:${state.term}${vote} Commit:${state.commit}`;
}

export function describeEntries(entries: readonly Entry[], format?: EntryFormatter): string {
  let text = "";
  for (const entry of entries) text += `${describeEntry(entry, format)}\n`;
  return text;
}

/** Example: `1->2 MsgApp Term:1 Log:1/3 Commit:3 Entries:[…]`. `indent` is put before every line. */
export function describeMessage(message: Message, format?: EntryFormatter, indent = ""): string {
  let text =
    `${indent}${describeTarget(message.from)}->${describeTarget(message.to)} ${describeMessageType(message.type)} ` +
    `Term:${message.term} Log:${message.logTerm}/${message.index}`;
  if (message.reject) text += ` Rejected (Hint: ${message.rejectHint})`;
  if (message.commit !== 0) text += ` Commit:${message.commit}`;
  if (message.vote !== NONE) text += ` Vote:${message.vote}`;
  if (message.leaderFlushed !== 0) text += ` LeaderFlushed:${message.leaderFlushed}`;
  if (message.earlyCommitVersion !== 0) text += ` EarlyCommitVersion:${message.earlyCommitVersion}`;
  if (message.receivedIndex !== 0) text += ` ReceivedIndex:${message.receivedIndex}`;
  text += describeMessageEntries(message.entries, format, indent);
  if (message.snapshot !== undefined && !isEmptySnapshot(message.snapshot)) {
    text += `\n${indent}  Snapshot: ${describeSnapshot(message.snapshot)}`;
  }
  if (message.responses.length > 0) {
    text += " Responses:[";
    for (const response of message.responses) {
      text += `\n${describeMessage(response, format, `${indent}  `)}`;
    }
    text += `\n${indent}]`;
  }
  return text;
}

function describeMessageEntries(
  entries: readonly Entry[],
  format: EntryFormatter | undefined,
  indent: string,
): string {
  if (entries.length === 0) return "";
  if (entries.length === 1) return ` Entries:[${describeEntry(entries[0]!, format)}]`;
  let text = " Entries:[";
  for (const entry of entries) text += `\n${indent}  ${describeEntry(entry, format)}`;
  return `${text}\n${indent}]`;
}

function describeTarget(id: MemberId): string {
  switch (id) {
    case NONE:
      return "None";
    case LOCAL_APPEND_THREAD:
      return "AppendThread";
    case LOCAL_APPLY_THREAD:
      return "ApplyThread";
    default:
      return id.toString(16);
  }
}

export function describeSoftState(state: SoftState): string {
  return `Lead:${state.lead} State:${describeState(state.state)}`;
}

export function describeReady(ready: Ready, format?: EntryFormatter): string {
  let text = "";
  if (ready.softState !== undefined) text += `${describeSoftState(ready.softState)}\n`;
  if (ready.hardState !== undefined && !isEmptyHardState(ready.hardState)) {
    text += `HardState ${describeHardState(ready.hardState)}\n`;
  }
  if (ready.readStates.length > 0)
    text += `ReadStates [${ready.readStates.map(describeReadState).join(" ")}]\n`;
  if (ready.entries.length > 0) text += `Entries:\n${describeEntries(ready.entries, format)}`;
  if (ready.snapshot !== undefined && !isEmptySnapshot(ready.snapshot)) {
    text += `Snapshot ${describeSnapshot(ready.snapshot)}\n`;
  }
  if (ready.committedEntries.length > 0) {
    text += `CommittedEntries:\n${describeEntries(ready.committedEntries, format)}`;
  }
  if (ready.messages.length > 0) {
    text += `Messages:\n${ready.messages.map((message) => `${describeMessage(message, format)}\n`).join("")}`;
  }
  return text === "" ? "<empty Ready>" : `Ready MustSync=${ready.mustSync}:\n${text}`;
}

function describeReadState(state: ReadState): string {
  return `{${state.index} [${state.requestContext.join(" ")}]}`;
}

export function describeIndex(index: number): string {
  return index === Number.POSITIVE_INFINITY ? "∞" : String(index);
}

export function describeVoteResult(result: VoteResult): string {
  switch (result) {
    case VoteResult.Pending:
      return "VotePending";
    case VoteResult.Lost:
      return "VoteLost";
    default:
      return "VoteWon";
  }
}

/**
 * Draws a bar for each voter, whose length reflects its acknowledged index. Equal indexes have equal bars; "?" marks
 * voters that have not reported.
 */
export function describeAcknowledged(config: MajorityConfig, acked: AckedIndexer): string {
  if (config.length === 0) return "<empty majority quorum>";
  const n = config.length;
  const rows = config.map((id) => ({ id, index: acked.ackedIndex(id) }));
  const byIndex = rows.map((row) => row.index ?? 0).sort((a, b) => a - b);
  let text = `${" ".repeat(n)}    idx\n`;
  for (const row of rows) {
    const bar = byIndex.indexOf(row.index ?? 0);
    const picture =
      row.index === undefined ? `?${" ".repeat(n)}` : `${"x".repeat(bar)}>${" ".repeat(n - bar)}`;
    text += `${picture} ${describeIndex(row.index ?? 0).padStart(5)}    (id=${row.id.toString(16)})\n`;
  }
  return text;
}

/** One line per member, sorted by id, with ids in decimal. */
export function describeProgressMap(progress: ProgressMap): string {
  return [...progress.values()]
    .sort((a, b) => (a.id < b.id ? -1 : 1))
    .map((one) => `${one.id}: ${one.describe()}\n`)
    .join("");
}

/** Parses the output of confChangesToString(). Returns an error message when the input is invalid. */
export function confChangesFromString(text: string): ConfChangeSingle[] | string {
  const changes: ConfChangeSingle[] = [];
  for (const token of text.trim().split(" ")) {
    if (token === "" && changes.length === 0) continue;
    if (token.length < 2) return `unknown token ${token}`;
    const type = TYPE_LETTERS.indexOf(token.charAt(0));
    if (type < 0) return `unknown input: ${token}`;
    if (!/^[0-9]+$/.test(token.slice(1)))
      return `strconv.ParseUint: parsing "${token.slice(1)}": invalid syntax`;
    changes.push({ type, nodeId: BigInt(token.slice(1)) as MemberId });
  }
  return changes;
}

function describeSnapshot(snapshot: Snapshot): string {
  const { index, term, confState } = snapshot.metadata;
  return `Index:${index} Term:${term} ConfState:${describeConfState(confState)}`;
}
