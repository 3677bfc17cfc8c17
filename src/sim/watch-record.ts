// What a simulated watcher requested and received, for the checks.
import type { Change, Row } from "./history.ts";

export type WatchOptions = {
  readonly key: string;
  readonly end: string;
  /** 0 means from now on. */
  readonly startRevision: number;
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly weight: number;
};

/** One delivered change; `previous` is undefined when none was sent. */
export type Delivered = {
  readonly revision: number;
  readonly change: Change;
  readonly previous: Row | undefined;
  /** The newest compaction that had been requested when it arrived. */
  readonly compacted: number;
};

export type WatchRecord = {
  readonly options: WatchOptions;
  /** Complete responses, in order. */
  readonly deliveries: Delivered[][];
  /** The first revision that must be delivered; 0 until the first "created" response. */
  from: number;
  /** The server has reported the events up to this revision as compacted. */
  skippedTo: number;
  /** Progress notifications: all events up to `revision` were sent before delivery number `after`. */
  readonly progress: { readonly revision: number; readonly after: number }[];
  /** The client closed the watch, so the last events need not have arrived. */
  closed: boolean;
};
