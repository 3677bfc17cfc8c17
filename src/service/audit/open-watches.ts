// Keeps the recorded watches that are still open, so that the audit log says for how long each has delivered values.
// A watch gets an id in its first line and a line at its end, and it is listed again in each new file. An end must
// never be written while the watch can still receive events.
import type { Clock, Timer } from "../../ports/clock.ts";
import { type Details, detailsJson, type KeyUse, LineBuilder, textJson } from "./line.ts";

/** A listing is written in slices, so that it neither holds the thread nor fills the file's queue. */
const SLICE_BYTES = 64 << 10;
const PAUSE_MILLIS = 20;
/** At most one in this many lines belongs to a listing. Otherwise a long listing would cause the next, without end. */
const LISTING_SHARE = 4;

/** `client` has the client's fields for a line. */
type Watch = {
  readonly user: string;
  readonly client: Uint8Array;
  readonly method: string;
  readonly keys: readonly KeyUse[];
  readonly details: Details | undefined;
};
type Entry = { readonly watch: Watch; readonly number: number; readonly opened: number };
/** The member's limit on the memory of watchers also bounds these entries. */
type Stream = { readonly id: string; readonly entries: Map<string, Entry> };

export class OpenWatches {
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #sink: { write(line: LineBuilder): void };
  readonly #revision: () => number;
  readonly #run: string;
  readonly #line = new LineBuilder();
  readonly #streams = new Map<object, Stream>();
  #lastNumber = 0;
  #timer: Timer | undefined;
  /** The number of lines in the log from which the next listing is allowed. */
  #listingDue = 0;

  constructor(
    clock: Pick<Clock, "now" | "after" | "wall">,
    sink: { write(line: LineBuilder): void },
    revision: () => number,
  ) {
    this.#clock = clock;
    this.#sink = sink;
    this.#revision = revision;
    this.#run = Math.floor(clock.wall()).toString(36);
  }

  /** Writes the line of the member's start, which ends all watches of its earlier runs. */
  start(): void {
    this.#writeEvent("start", this.#run);
  }

  /** Returns the field for the watch's first line. `watcher` is its id within the call, which a client may reuse. */
  open(call: object, watcher: bigint, watch: Watch): string {
    const number = ++this.#lastNumber;
    const stream = this.#streams.get(call) ?? { id: `${this.#run}.${number}`, entries: new Map() };
    this.#streams.set(call, stream);
    stream.entries.set(String(watcher), { watch, number, opened: this.#clock.now() });
    return `,"watch":"${stream.id}.${number}"`;
  }

  end(call: object, watcher: bigint): void {
    const stream = this.#streams.get(call);
    const entry = stream?.entries.get(String(watcher));
    if (stream === undefined || entry === undefined) return;
    stream.entries.delete(String(watcher));
    this.#writeEvent("watchEnd", `${stream.id}.${entry.number}`);
  }

  /** One line ends all watches of a call, which may have half a million. */
  endAll(call: object): void {
    const stream = this.#streams.get(call);
    if (stream === undefined) return;
    this.#streams.delete(call);
    if (stream.entries.size > 0) this.#writeEvent("watchEnd", stream.id);
    stream.entries.clear();
  }

  /** Lists the open watches again. `lines` is the number of lines that the log has taken since the start. */
  list(lines: number): void {
    if (this.#timer !== undefined || lines < this.#listingDue) return;
    this.#listingDue = lines;
    const slices = this.#slices();
    const next = (): void => {
      this.#timer = slices.next().done ? undefined : this.#clock.after(PAUSE_MILLIS, next);
    };
    next();
  }

  close(): void {
    this.#timer?.cancel();
    for (const call of this.#streams.keys()) this.endAll(call);
  }

  *#slices(): Generator<void> {
    const [line, last] = [this.#line, this.#lastNumber];
    let bytes = 0;
    for (const { id, entries } of this.#streams.values())
      for (const { watch, number, opened } of entries.values()) {
        if (number > last) break;
        line.length = 0;
        if (watch.user !== "") line.text(`,"user":${textJson(watch.user)}`);
        line.encoded(watch.client).text(`,"method":"${watch.method}","kind":"read"`).keys(watch.keys);
        if (watch.details !== undefined) line.text(detailsJson(watch.details));
        line.text(
          `,"watch":"${id}.${number}","stillOpen":true,"result":"OK","atRevision":${this.#revision()}`,
        );
        this.#sink.write(line.text(`,"millis":${Math.ceil(this.#clock.now() - opened)}`));
        this.#listingDue += LISTING_SHARE;
        bytes += line.length;
        if (bytes < SLICE_BYTES) continue;
        bytes = 0;
        yield;
      }
  }

  #writeEvent(event: "start" | "watchEnd", id: string): void {
    this.#line.length = 0;
    this.#sink.write(this.#line.text(`,"event":"${event}","id":"${id}"`));
  }
}
