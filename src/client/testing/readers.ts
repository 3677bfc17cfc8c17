// The watches and the informer of a chaos test. They record what they receive, which is compared with the true history
// at the end. Only a compaction that was requested may excuse a gap, and only if the client has reported the gap.
import assert from "node:assert/strict";
import { latin1FromBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import { EventType } from "../../wire/generated/mvccpb.ts";
import { type Client, CompactedError, type Informer, type RpcError } from "../index.ts";
import type { ServiceClient } from "../services/service-client.ts";
import { type Change, DATA, type Step } from "./ledger.ts";

type Received = Omit<Step, "state">;

/** What one watch has received, from its first revision until a compaction or the end of the test. */
type Run = { readonly start: number; readonly received: Received[] };

class WatchRecord {
  readonly #name: string;
  readonly #runs: Run[] = [{ start: 1, received: [] }];

  constructor(name: string) {
    this.#name = name;
  }

  get compactions(): number {
    return this.#runs.length - 1;
  }

  /** The first revision that has neither arrived nor been reported as compacted. */
  get next(): number {
    const { start, received } = this.#runs.at(-1)!;
    return received.length === 0 ? start : received.at(-1)!.revision + 1;
  }

  /** The events of one revision must arrive in one call. */
  add(events: readonly (Change & { readonly revision: number })[]): void {
    for (const revision of new Set(events.map((event) => event.revision))) {
      const changes = events
        .filter((each) => each.revision === revision)
        .map(({ type, key }) => ({ type, key }));
      this.#runs.at(-1)!.received.push({ revision, changes });
    }
  }

  compacted(revision: number, requested: number): void {
    assert.ok(revision > this.next, `${this.#name} ended although it needs no compacted revision`);
    assert.ok(revision <= requested, `${this.#name} reported a compaction that nobody has requested`);
    this.#runs.push({ start: revision, received: [] });
  }

  check(history: readonly Step[]): void {
    for (const { start, received } of this.#runs) {
      const steps = history.filter(({ revision }) => revision >= start);
      for (const [at, actual] of received.entries()) {
        const expected = { revision: steps[at]?.revision, changes: steps[at]?.changes };
        assert.deepEqual(
          actual,
          expected,
          `${this.#name} got ${JSON.stringify(actual)}, not ${JSON.stringify(expected)}`,
        );
      }
    }
  }
}

/** What an informer showed to its listener at one revision, and the events that it reported for it. */
type View = Step & { readonly changes: Change[]; readonly isListed: boolean };

export class Readers {
  /** The highest revision at which a compaction was requested. */
  compactionRequested = 0;
  /** Called after each response with events that the watch of the service layer gets. */
  onEvents: (() => void) | undefined;
  interruptions = 0;
  readonly #watch = new WatchRecord("the watch");
  readonly #serviceWatch = new WatchRecord("the watch of the service layer");
  readonly #views: View[] = [];
  #informer: Informer | undefined;
  #listings = 0;
  /** The first reason to list again that no compaction explains. */
  #unfounded: RpcError | undefined;

  /** How often each reader has reported a compaction. */
  get compactions(): number[] {
    return [this.#watch.compactions, this.#serviceWatch.compactions, this.#listings];
  }

  /** Whether each watch has received this revision. */
  haveReached(revision: number): boolean[] {
    return [this.#watch.next > revision, this.#serviceWatch.next > revision];
  }

  async syncInformer(revision: number): Promise<void> {
    await this.#informer!.sync();
    assert.ok(this.#informer!.revision >= revision, "the informer lacks a write after its sync");
  }

  /** Ends when the client is closed. */
  async watch(client: Client): Promise<void> {
    const record = this.#watch;
    const options = { prefix: true, timeoutMillis: 0, onInterrupted: () => this.interruptions++ };
    for (;;) {
      try {
        const watcher = await client.watch(DATA, { ...options, revision: record.next });
        for await (const events of watcher.revisions()) record.add(events);
        return;
      } catch (error) {
        if (!(error instanceof CompactedError && isCompaction(error))) throw error;
        record.compacted(error.compactRevision, this.compactionRequested);
      }
    }
  }

  /** Like `watch`, for the command-line tools, whose watches are resumed by the stream itself. */
  async watchService(client: ServiceClient): Promise<void> {
    const record = this.#serviceWatch;
    for (;;) {
      const watcher = client.watch(DATA, { prefix: true, revision: record.next, fragment: true });
      for await (const { events, compactRevision } of watcher) {
        if (compactRevision !== 0) record.compacted(compactRevision, this.compactionRequested);
        record.add(
          events.map(({ type, kv }) => ({
            type: type === EventType.DELETE ? "delete" : "put",
            key: latin1FromBytes(kv!.key),
            revision: kv!.modRevision,
          })),
        );
        if (events.length > 0) this.onEvents?.();
      }
      if (watcher.error === undefined) return;
      if (!isCompaction(watcher.error)) throw watcher.error;
    }
  }

  /** Must complete before the first write. */
  async inform(client: Client): Promise<Informer> {
    let isListed = false;
    const onInterrupted = (error: RpcError): void => {
      if (!error.is(errors.compacted)) return;
      this.#listings++;
      isListed = true;
      if (!isCompaction(error) || informer.revision > this.compactionRequested) this.#unfounded ??= error;
    };
    const informer = await client.informer(DATA, { onInterrupted });
    informer.on("change", ({ type, key }) => {
      const { revision } = informer;
      if (this.#views.at(-1)?.revision !== revision) {
        const state = new Map(informer.list().map((entry) => [entry.key, entry.modRevision]));
        this.#views.push({ revision, state, changes: [], isListed });
        isListed = false;
      }
      this.#views.at(-1)!.changes.push({ type, key });
    });
    this.#informer = informer;
    return informer;
  }

  check(history: readonly Step[]): void {
    this.#watch.check(history);
    this.#serviceWatch.check(history);
    assert.ifError(this.#unfounded);
    let before: Step = { revision: 0, changes: [], state: new Map() };
    for (const view of this.#views) {
      const name = `the informer at revision ${view.revision}, after ${before.revision}`;
      const steps = history.filter(({ revision }) => revision > before.revision && revision <= view.revision);
      assert.ok(
        view.isListed ? steps.length > 0 : steps.length === 1,
        `${name} has ${steps.length} revisions`,
      );
      assert.deepEqual(view.state, steps.at(-1)!.state, `${name} has other keys than the cluster`);
      const events = view.changes.map(({ type, key }) => `${type} ${key}`).sort();
      assert.deepEqual(events, differences(before.state, view.state), `${name} reported ${events}`);
      before = view;
    }
  }
}

/** False for the report of a restore, which has the same code. No chaos test restores its cluster. */
function isCompaction(error: RpcError): boolean {
  return error.message === errors.compacted.message;
}

function differences(before: Step["state"], after: Step["state"]): string[] {
  const deleted = [...before.keys()].filter((key) => !after.has(key));
  const written = [...after.keys()].filter((key) => after.get(key) !== before.get(key));
  return [...deleted.map((key) => `delete ${key}`), ...written.map((key) => `put ${key}`)].sort();
}
