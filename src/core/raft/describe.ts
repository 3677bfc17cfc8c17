// Formats raft's data exactly as etcd's raft prints it, because log lines are compared with etcd's.
// Never used on a hot path.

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
import { type ConfState, type Entry, EntryType, MessageType } from "./message.ts";

/** Formats the data of an application's entries. */
export type EntryFormatter = (data: Uint8Array) => string;

const MESSAGE_NAMES: readonly string[] = Object.keys(MessageType);
const ENTRY_NAMES = ["EntryNormal", "EntryConfChange", "EntryConfChangeV2"] as const;

export function describeMessageType(type: MessageType): string {
  return MESSAGE_NAMES[type] ?? String(type);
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
