// Messages, entries and fake ports for the tests of single rules. Member 1 is under test, and member 2 is its peer.
import { EMPTY, utf8ToBytes } from "../../../base/bytes.ts";
import { type ColdCall, ColdDataError } from "../../../base/cold-data.ts";
import { encodeConfChange } from "../../../core/raft/conf-change-codec.ts";
import {
  type Entry,
  EntryType,
  type Message,
  type MessageType,
  newEntry,
  newMessage,
} from "../../../core/raft/message.ts";
import { id } from "../../../core/raft/testing/lone-node.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Fields, Logger } from "../../../ports/logger.ts";
import { ManualClock } from "../../../sim/manual-clock.ts";
import { type MemoryPressure, NO_MEMORY_PRESSURE } from "../engine.ts";

/** A message of term 2 from member 2 to member 1, unless `fields` say otherwise. */
export function message(type: MessageType, fields: Partial<Message> = {}): Message {
  return { ...newMessage(type, id(1)), from: id(2), term: 2, ...fields };
}

export function entry(term: number, index: number, data: string | Uint8Array = EMPTY): Entry {
  return newEntry(term, index, EntryType.Normal, typeof data === "string" ? utf8ToBytes(data) : data);
}

/** A membership change of term 2. `type` is a ConfChangeType. */
export function change(type: number, member: number, index = 0): Entry {
  const data = encodeConfChange({ version: 1, id: 0n, type, nodeId: id(member), context: EMPTY });
  return newEntry(2, index, EntryType.ConfChange, data);
}

export function manualClock(time = 0): ManualClock & Clock & { jumps?: boolean } {
  const clock = new ManualClock(time);
  return Object.assign(clock, { wall: (): number => clock.now(), yield: () => Promise.resolve() });
}

export function ampleMemory(): { -readonly [Name in keyof MemoryPressure]: MemoryPressure[Name] } {
  return { ...NO_MEMORY_PRESSURE };
}

export class RecordingLogger implements Logger {
  readonly debugEnabled = false;
  /** Each line begins with its level, as in "warn: …". */
  readonly lines: string[] = [];
  readonly fields: (Fields | undefined)[] = [];

  debug(): void {}

  info(text: string, fields?: Fields): void {
    this.#record(`info: ${text}`, fields);
  }

  warn(text: string, fields?: Fields): void {
    this.#record(`warn: ${text}`, fields);
  }

  error(text: string, fields?: Fields): void {
    this.#record(`error: ${text}`, fields);
  }

  #record(line: string, fields: Fields | undefined): void {
    this.lines.push(line);
    this.fields.push(fields);
  }
}

/** A read from the disk that ends when the test says so. */
export class ColdRead extends ColdDataError {
  readonly waiting: { readonly retry: () => void; readonly call: ColdCall | undefined }[] = [];

  override add(): boolean {
    return false;
  }

  override whenRead(retry: () => void, call?: ColdCall): boolean {
    this.waiting.push({ retry, call });
    return true;
  }

  finish(): void {
    for (const { retry } of this.waiting.splice(0)) retry();
  }
}
