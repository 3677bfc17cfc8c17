// Logs slow and rejected requests and a slow disk, with etcd's messages, because people and tools search for these
// lines. Also counts slow requests.

import type { EtcdError } from "../../base/errors.ts";
import { goDuration } from "../../base/go/duration.ts";
import type { Applied } from "../../core/apply/applier.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Entry } from "../../storage/log/contract.ts";
import {
  type DeleteRangeResponse,
  type PutResponse,
  sizeDeleteRangeResponse,
  sizePutResponse,
  sizeTxnResponse,
  type TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { forgetSizes } from "../../wire/nested-writer.ts";
import type { Counters } from "./counters.ts";
import { describeEntry } from "./describe-request.ts";

/** etcd's warnSyncDuration. */
const FLUSH_WARNING_MILLIS = 1000;

const COLD_WARNING_INTERVAL_MILLIS = 10_000;

export class SlowLog {
  readonly warningMillis: number;
  #isStalled = false;
  #coldLoggedAt = Number.NEGATIVE_INFINITY;
  readonly #logger: Logger;
  readonly #counters: Counters;

  constructor(warningMillis: number, logger: Logger, counters: Counters) {
    this.warningMillis = warningMillis;
    this.#logger = logger;
    this.#counters = counters;
  }

  /** Logs an entry that took longer to apply than the warning threshold. */
  slowEntry(entry: Entry, result: Applied, millis: number): void {
    this.#slow(millis, "", describeEntry(entry.data), responseSize(result), result.error);
  }

  /** Logs a read that took longer than the warning threshold, including its wait for a read index. */
  slowRead(kind: string, millis: number, request: string, response: string, error?: EtcdError): void {
    this.#slow(millis, `read-only ${kind} `, request, response, error);
  }

  /** Logs a committed entry whose request was rejected. */
  refused(entry: Entry, error: EtcdError, millis: number): void {
    this.#logger.warn("failed to apply request", {
      took: goDuration(millis),
      request: describeEntry(entry.data),
      response: "",
      error: error.message,
    });
  }

  /** Called after each fsync of the log, to report slow ones. */
  flushed(millis: number): void {
    if (millis <= FLUSH_WARNING_MILLIS) return;
    this.#logger.warn("slow fdatasync", {
      took: goDuration(millis),
      "expected-duration": goDuration(FLUSH_WARNING_MILLIS),
    });
  }

  /** Called after each wait for cold values. */
  coldRead(millis: number, values: number, now: number): void {
    if (millis <= this.warningMillis || now - this.#coldLoggedAt < COLD_WARNING_INTERVAL_MILLIS) return;
    this.#coldLoggedAt = now;
    this.#logger.warn("waited for values that were not in the page cache", {
      took: goDuration(millis),
      "expected-duration": goDuration(this.warningMillis),
      values,
      advice:
        "this is normal after a restart; if it goes on, give the member more memory, see docs/sizing.md",
    });
  }

  /** `millis` is how long the current disk write has been stalled, or 0. Call regularly. Logs once per stall. */
  stalled(millis: number): void {
    if (millis > 0 && !this.#isStalled)
      this.#logger.warn("a disk write is stalled; this member acknowledges nothing until it completes", {
        "under-way": goDuration(millis),
      });
    this.#isStalled = millis > 0;
  }

  #slow(
    millis: number,
    prefix: string,
    request: string,
    response: string,
    error: EtcdError | undefined,
  ): void {
    this.#counters.slowApplies++;
    this.#logger.warn("apply request took too long", {
      took: goDuration(millis),
      "expected-duration": goDuration(this.warningMillis),
      prefix,
      request,
      response,
      ...(error === undefined ? {} : { error: error.message }),
    });
  }
}

function responseSize({ op, response }: Applied): string {
  if (response === undefined) return "";
  switch (op) {
    case "Put":
      return `size:${sizePutResponse(response as PutResponse)}`;
    case "DeleteRange":
      return `size:${sizeDeleteRangeResponse(response as DeleteRangeResponse)}`;
    case "Txn": {
      const size = sizeTxnResponse(response as TxnResponse);
      forgetSizes();
      return `size:${size}`;
    }
    default:
      return "";
  }
}
