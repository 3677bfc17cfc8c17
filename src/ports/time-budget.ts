// Divides a member's thread between requests and long jobs (decision 351). All jobs of one kind share at most one slice
// per turn of the event loop, and under traffic a kind pauses until the requests have had their part of the time. No
// kind may ever wait for another, and nothing pauses on an idle thread. The budget sets no timers.
import { Fifo } from "../base/fifo.ts";
import type { Clock } from "./clock.ts";

/** The row of a long job. */
type Allowance = {
  /** Once the jobs of the kind have worked for this long, no further step begins before their next slice. */
  readonly sliceMillis: number;
  /**
   * The milliseconds that requests get for each millisecond of the kind's work. A kind with 0 runs in every turn, and
   * its time counts as that of requests.
   */
  readonly pause: number;
};

/** The row of a queue, which continues in every turn. Its slice is a time or a number of items. */
type Slice = { readonly sliceMillis: number } | { readonly sliceItems: number; readonly sliceBytes?: number };

/** The only table of slices. */
export const ALLOWANCES = {
  /** Requests whose wait has ended together with that of many others, such as the users of one token. */
  resumed: { sliceMillis: 4, pause: 0 },
  /** Long reads, large transactions and hashes. */
  calculation: { sliceMillis: 1, pause: 0 },
  /** The parts of long responses of the JSON gateway. */
  json: { sliceMillis: 2, pause: 0 },
  /** Events for the watchers that are behind. */
  pastEvents: { sliceMillis: 1, pause: 0 },
  /** A snapshot that this member receives or imports. */
  intake: { sliceMillis: 2, pause: 0 },
  /** Snapshots for other members and for the journal. They are a separate kind so that clients cannot crowd them out. */
  transfer: { sliceMillis: 1, pause: 1 },
  /** Snapshots for clients. */
  backup: { sliceMillis: 2, pause: 1 },
  /** Checkpoints and reclaim. */
  storage: { sliceMillis: 1, pause: 3 },
  /** The sizes by prefix. The count must keep up with the writes. */
  prefixes: { sliceMillis: 0.5, pause: 4 },
  compaction: { sliceMillis: 0.5, pause: 4 },
  /** The next compaction is already waiting, and they must not pile up. */
  lateCompaction: { sliceMillis: 0.5, pause: 1 },
  /**
   * Above the memory quota, compaction must outpace the applying of entries. Otherwise a replay of the log, which is
   * faster than the clients were, would need more memory than the member had before.
   */
  urgentCompaction: { sliceMillis: 20, pause: 0 },
  /** Reads and writes, at once or from the fair queue. */
  requests: { sliceMillis: 8 },
  /** New input of all connections, and as much again for queued input. */
  input: { sliceMillis: 5 },
  /** New and queued input together, while input keeps waiting. */
  floodInput: { sliceMillis: 50 },
  /** A little longer than a turn of the fair queue, so that reads which need more time reach that queue, and share it. */
  linearizableReads: { sliceMillis: 10 },
  /** Reads that have waited for a repair. Each may take a few milliseconds. */
  damagedReads: { sliceItems: 16 },
  /** Calls that are forwarded to the leader, whether they are sent or fail. */
  forwardedCalls: { sliceItems: 256 },
  /** Streams that require a leader. Canceling one ends its watches or renewals, and writes a response. */
  leaderlessStreams: { sliceItems: 256 },
  /** Messages for a new leader. They fill a small part of the queue of a peer's stream. */
  heldProposals: { sliceItems: 128, sliceBytes: 4 << 20 },
  /** One row or message of the journal, unless a single entry is larger. A row is applied in one turn. */
  journalProposals: { sliceItems: 2048, sliceBytes: 1 << 20 },
  /** The TLS handshakes of one listener. */
  handshakes: { sliceMillis: 5 },
  /** Committed entries. The engine then yields to network I/O. */
  entries: { sliceMillis: 4 },
  /** Committed rows of the journal. It is longer than with Raft, because the rows that are left may be read again. */
  journalRows: { sliceMillis: 50 },
} as const satisfies Record<string, Allowance | Slice>;

export type QueueKind = keyof typeof ALLOWANCES;
export type JobKind = {
  [Kind in QueueKind]: (typeof ALLOWANCES)[Kind] extends Allowance ? Kind : never;
}[QueueKind];

/** A turn in which requests took less than this counts as idle. */
const IDLE_TURN_MILLIS = 0.05;
/** A longer slice has met a stall of the process or the disk, which must not be multiplied into a longer pause. */
const CHARGE_MILLIS_MAX = 50;

type Account = Allowance & {
  /** Each job has at most one step here, so the limits on jobs bound the length. */
  readonly waiting: Fifo<() => void>;
  /** The time that the latest slice has taken so far. */
  usedMillis: number;
  /** The request time at which that slice began. */
  began: number;
};

export class TimeBudget {
  readonly #clock: Pick<Clock, "now" | "endOfTurn">;
  readonly #accounts = new Map<string, Account>();
  /** The total time of the kinds that pause. */
  #backgroundMillis = 0;
  /** The request time at which slices were last handed out. */
  #lastTurn = Number.NEGATIVE_INFINITY;
  #isScheduled = false;

  constructor(clock: Pick<Clock, "now" | "endOfTurn">) {
    this.#clock = clock;
    for (const [kind, row] of Object.entries(ALLOWANCES)) {
      if (!("pause" in row)) continue;
      const { sliceMillis, pause } = row;
      this.#accounts.set(kind, {
        sliceMillis,
        pause,
        waiting: new Fifo(),
        usedMillis: 0,
        began: clock.now(),
      });
    }
  }

  /** Calls `step` once, in a later slice of its kind. Steps of one kind run in the order of these calls. */
  schedule(kind: JobKind, step: () => void): void {
    this.#accounts.get(kind)!.waiting.push(step);
    this.#wake();
  }

  /**
   * Calls the synchronous `step` at once if the slice of its kind has time left, and otherwise in a later slice. Only
   * the step is charged, so a job may wait for the disk or the network between steps. Rejects if the step throws.
   */
  async run<T>(kind: JobKind, step: () => T): Promise<T> {
    const account = this.#accounts.get(kind)!;
    return account.usedMillis < account.sliceMillis
      ? this.#charge(account, step)
      : await this.runLater(kind, step);
  }

  /** Like `run`, but always waits for a later slice. */
  runLater<T>(kind: JobKind, step: () => T): Promise<T> {
    return new Promise((resolve, reject) =>
      this.schedule(kind, () => {
        try {
          resolve(step());
        } catch (error) {
          reject(error);
        }
      }),
    );
  }

  #wake(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(this.#turn);
  }

  readonly #turn = (): void => {
    // The request time stops during background work, so one job's slice never counts as the pause of another.
    const requestTime = this.#clock.now() - this.#backgroundMillis;
    const isIdle = requestTime - this.#lastTurn < IDLE_TURN_MILLIS;
    this.#lastTurn = requestTime;
    try {
      for (const account of this.#accounts.values()) {
        if (account.waiting.length === 0) continue;
        const pauseMillis = Math.min(account.usedMillis, CHARGE_MILLIS_MAX) * account.pause;
        if (isIdle || requestTime - account.began >= pauseMillis) this.#slice(account, requestTime);
      }
    } finally {
      this.#isScheduled = false;
      for (const { waiting } of this.#accounts.values()) if (waiting.length > 0) this.#wake();
    }
  };

  /** A step that finds nothing to do, such as one for a stalled client, leaves the slice to the next job. */
  #slice(account: Account, requestTime: number): void {
    account.usedMillis = 0;
    account.began = requestTime;
    for (let left = account.waiting.length; left > 0 && account.usedMillis < account.sliceMillis; left--)
      this.#charge(account, account.waiting.shift()!);
  }

  #charge<T>(account: Account, step: () => T): T {
    const began = this.#clock.now();
    const result = step();
    const millis = this.#clock.now() - began;
    account.usedMillis += millis;
    if (account.pause > 0) this.#backgroundMillis += millis;
    return result;
  }
}
