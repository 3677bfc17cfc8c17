// Formats raft's data exactly as etcd's raft prints it, because traces and log lines are compared with
// etcd's. Never used on a hot path.

import type { MemberId } from "../../base/brand.ts";
import { goQuoteBytes } from "../../base/go/quote.ts";
import {
  type ConfChange,
  type ConfChangeV2,
  confChangeAsV2,
  confChangesToString,
  describeConfChangeType,
  describeTransition,
} from "./conf-change.ts";
import { decodeConfChangeEntry } from "./conf-change-codec.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  type HardState,
  isEmptySnapshot,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  MessageType,
  NONE,
  type Snapshot,
} from "./message.ts";

/** Formats the data of an application's entries. */
export type EntryFormatter = (data: Uint8Array) => string;

const MESSAGE_NAMES: readonly string[] = Object.keys(MessageType);
const ENTRY_NAMES = ["EntryNormal", "EntryConfChange", "EntryConfChangeV2"] as const;

export function describeMessageType(type: MessageType): string {
  return MESSAGE_NAMES[type] ?? String(type);
}

export function describeHardState(state: HardState): string {
  const vote = state.vote === NONE ? "" : ` Vote:${state.vote}`;
  return `Term:${state.term}${vote} Commit:${state.commit}`;
}

export function describeConfState(state: ConfState): string {
  const list = (ids: readonly MemberId[]): string => `[${ids.join(" ")}]`;
  return (
    `Voters:${list(state.voters)} VotersOutgoing:${list(state.votersOutgoing)} ` +
    `Learners:${list(state.learners)} LearnersNext:${list(state.learnersNext)} AutoLeave:${state.autoLeave}`
  );
}

/** Protobuf's text form, which one of etcd's warnings uses. */
export function describeConfStateProto(state: ConfState): string {
  const fields = [
    ...state.voters.map((id) => `voters:${id}`),
    ...state.learners.map((id) => `learners:${id}`),
    ...state.votersOutgoing.map((id) => `voters_outgoing:${id}`),
    ...state.learnersNext.map((id) => `learners_next:${id}`),
    `auto_leave:${state.autoLeave}`,
  ];
  return fields.join(" ");
}

export function describeSnapshot(snapshot: Snapshot): string {
  const { index, term, confState } = snapshot.metadata;
  return `Index:${index} Term:${term} ConfState:${describeConfState(confState)}`;
}

export function describeConfChange(change: ConfChange | ConfChangeV2): string {
  const { transition, changes, context } = confChangeAsV2(change);
  let text = `transition:${describeTransition(transition)}`;
  for (const single of changes) {
    text += ` changes:{type:${describeConfChangeType(single.type)} node_id:${single.nodeId}}`;
  }
  return context.length > 0 ? `${text} context:${goQuoteBytes(context)}` : text;
}

/** Example: `1/4 EntryNormal "foo"`. */
export function describeEntry(entry: Entry, format: EntryFormatter = goQuoteBytes): string {
  const shown = describeData(entry, format);
  return `${entry.term}/${entry.index} ${ENTRY_NAMES[entry.type]}${shown === "" ? "" : ` ${shown}`}`;
}

function describeData(entry: Entry, format: EntryFormatter): string {
  if (entry.type === EntryType.Normal) return format(entry.data);
  const change = decodeConfChangeEntry(entry.type, entry.data);
  if (change === undefined) return "proto: cannot parse invalid wire-format data";
  return confChangesToString(confChangeAsV2(change).changes);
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
