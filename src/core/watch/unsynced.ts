// The watchers that must catch up from the store, by stream. Streams take turns, so one with thousands of watchers never
// keeps another out of a slice, and one whose client does not read is skipped without looking at its watchers.

type Sink = { readonly full: boolean };

export class Unsynced<W extends { readonly sink: Sink }> {
  /** Starting with the stream that has waited longest. No set is empty. */
  readonly #bySink = new Map<Sink, Set<W>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(watcher: W): void {
    const watchers = this.#bySink.get(watcher.sink);
    if (watchers === undefined) this.#bySink.set(watcher.sink, new Set([watcher]));
    else watchers.add(watcher);
    this.#size++;
  }

  /** Also moves the watcher's stream to the end. */
  delete(watcher: W): void {
    const watchers = this.#bySink.get(watcher.sink);
    if (!watchers?.delete(watcher)) return;
    this.#size--;
    this.#bySink.delete(watcher.sink);
    if (watchers.size > 0) this.#bySink.set(watcher.sink, watchers);
  }

  /** Returns up to `max` watchers whose stream has room, one of each stream in turn. */
  first(max: number): W[] {
    const streams: Iterator<W>[] = [];
    for (const [sink, watchers] of this.#bySink)
      if (!sink.full && streams.push(watchers.values()) === max) break;
    const chosen: W[] = [];
    for (let at = 0; at < streams.length && chosen.length < max; at++) {
      const next = streams[at]!.next();
      if (next.done === true) continue;
      chosen.push(next.value);
      streams.push(streams[at]!);
    }
    return chosen;
  }
}
