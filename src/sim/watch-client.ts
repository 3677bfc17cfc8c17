// A watcher that behaves like clientv3. If its stream is lost, it resumes after the last revision it has seen. If that
// revision was compacted, it resumes after the compacted revision. It can also read slowly. check/watch.ts checks what
// it records.
import { latin1ToBytes } from "../base/bytes.ts";
import { Code } from "../base/errors.ts";
import type { RequestStream } from "../ports/call.ts";
import { sleep } from "../ports/clock.ts";
import type { LocalCall } from "../service/local-call.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequest,
  type WatchResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { Event } from "../wire/generated/mvccpb.ts";
import type { SimContext } from "./context.ts";
import { type Change, changeOf, rowOf } from "./history.ts";
import type { Machine } from "./machine.ts";
import type { Delivered, WatchOptions, WatchRecord } from "./watch-record.ts";

const RETRY_MILLIS = 50;

export class WatchClient {
  readonly record: WatchRecord;
  onResponse: ((delivered: readonly Delivered[]) => void) | undefined;
  readonly #sim: SimContext;
  readonly #at: Machine | undefined;
  #call: LocalCall | undefined;
  #requests: RequestStream | undefined;
  #next: number;
  #partial: Delivered[] = [];
  #slow = false;

  /** `at` is the machine to prefer whenever it is up. */
  constructor(sim: SimContext, options: WatchOptions, at?: Machine) {
    this.#sim = sim;
    this.#at = at;
    this.#next = options.startRevision;
    this.record = {
      options,
      deliveries: [],
      from: options.startRevision,
      skippedTo: 0,
      progress: [],
      closed: false,
    };
    sim.watches.push(this.record);
  }

  /** The first revision that this watcher has not seen. */
  get next(): number {
    return this.#next;
  }

  /** Opens the watch, and reopens it until it is closed. */
  async run(): Promise<void> {
    while (!this.record.closed) {
      await new Promise<void>((resolve) => this.#open(resolve));
      await sleep(this.#sim.clock, RETRY_MILLIS);
    }
  }

  /** Stops or resumes reading. */
  set slow(slow: boolean) {
    this.#slow = slow;
    if (this.#call === undefined) return;
    this.#call.reading = !slow;
    if (!slow) this.#call.read();
  }

  askProgress(): void {
    this.#requests?.message(encodeWatchRequest({ requestUnion: { case: "progressRequest", value: {} } }));
  }

  close(): void {
    this.record.closed = true;
    this.#call?.cancel();
    this.#call = undefined;
  }

  /** `over` is called when the stream has ended or could not be opened. */
  #open(over: () => void): void {
    const { options } = this.record;
    const ended = (): void => {
      this.#lost();
      over();
    };
    const machine = this.#at?.up ? this.#at : this.#sim.serving();
    const opened = machine?.open("/etcdserverpb.Watch/Watch", { weight: options.weight }, ended);
    if (opened === undefined) {
      over();
      return;
    }
    void opened.call.ended.then(() => {
      if (this.#sim.damage !== undefined && opened.call.error?.code === Code.DataLoss)
        this.#sim.history.outage(`a watch on ${machine!.memberOptions.name} ended with DataLoss`);
      ended();
    });
    this.#call = opened.call;
    this.#requests = opened.requests;
    this.#partial = [];
    opened.call.reading = !this.#slow;
    opened.call.onMessage = (message) => this.#receive(decodeWatchResponse(message));
    this.#create();
  }

  #create(): void {
    const { options } = this.record;
    const filters = [...(options.noPut ? [0] : []), ...(options.noDelete ? [1] : [])];
    this.#requests!.message(
      encodeWatchRequest({
        requestUnion: {
          case: "createRequest",
          value: {
            ...createWatchCreateRequest(),
            key: latin1ToBytes(options.key),
            rangeEnd: latin1ToBytes(options.end),
            startRevision: this.#next,
            prevKv: options.prevKv,
            fragment: options.fragment,
            progressNotify: options.progressNotify,
            filters,
          },
        },
      }),
    );
  }

  #lost(): void {
    this.#call = undefined;
    this.#requests = undefined;
  }

  #receive(response: WatchResponse): void {
    if (this.record.closed) return;
    const revision = response.header?.revision ?? 0;
    if (response.created) {
      if (this.#next === 0) this.#next = revision + 1;
      if (this.record.from === 0) this.record.from = this.#next;
    } else if (response.canceled) this.#overtaken(response);
    else if (response.events.length > 0) this.#events(response);
    else if (revision >= this.#next) {
      this.record.progress.push({ revision, after: this.record.deliveries.length });
      // Like clientv3, resumes after the revision of a progress notification.
      this.#next = revision + 1;
    }
  }

  /** Resumes at the compacted revision, whose events must still be complete. */
  #overtaken(response: WatchResponse): void {
    if (response.compactRevision === 0) {
      this.#sim.history.outage(`a watch was canceled: ${response.cancelReason}`);
      return;
    }
    const { history } = this.#sim;
    if (response.compactRevision > history.compacted)
      history.violation(
        `a watch was canceled for a compaction at ${response.compactRevision} that nobody requested`,
      );
    this.record.skippedTo = Math.max(this.record.skippedTo, response.compactRevision - 1);
    this.#next = Math.max(this.#next, response.compactRevision);
    this.#create();
  }

  #events(response: WatchResponse): void {
    for (const event of response.events) this.#partial.push(delivered(event, this.#sim.history.compacted));
    if (response.fragment) return;
    const whole = this.#partial;
    this.#partial = [];
    this.record.deliveries.push(whole);
    this.#next = Math.max(this.#next, whole[whole.length - 1]!.revision + 1);
    this.onResponse?.(whole);
  }
}

function delivered(event: Event, compacted: number): Delivered {
  const { prevKv } = event;
  return {
    revision: event.kv!.modRevision,
    change: changeOf(event),
    previous: prevKv === undefined ? undefined : rowOf(prevKv),
    compacted,
  };
}

/** Groups the changes of a response by revision, in order. */
export function byRevision(response: readonly Delivered[]): Map<number, Change[]> {
  const revisions = new Map<number, Change[]>();
  for (const { revision, change } of response) {
    const list = revisions.get(revision);
    if (list === undefined) revisions.set(revision, [change]);
    else list.push(change);
  }
  return revisions;
}
