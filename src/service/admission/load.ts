// Estimates which prefixes and callers cause a member's requests. The sampling rate drops as the load grows, so neither
// CPU time nor memory grows with the load (decision 203). Only root may see the names of keys and users.
import { utf8ToBytes } from "../../base/bytes.ts";
import type { Replica } from "../../member/replica.ts";
import type { Callers } from "../../member/requests/callers.ts";
import type { GrowthTracker } from "../../member/upkeep/growth-tracker.ts";
import { clientOf, type ServerCall } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import { busiestRows, type LoadReport, type LoadRow } from "../../wire/load.ts";
import type { Handler } from "../handler.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Request, Rpc } from "../request.ts";
import { FLOWS } from "./request-flow.ts";

const WINDOW_MILLIS = 10_000;
const REPORT_MILLIS = 60_000;
/** After this many samples in one time window, the sampling rate is halved. A million requests yield 1,700 samples. */
const SAMPLES_PER_RATE = 128;
/** More rows than the dashboard shows, because the dashboard merges the reports of several members. */
const ROWS_MAX = 50;
/** Counting this many rows of the store takes less than a millisecond. */
const UNCOUNTED_ROWS_MAX = 2048;
const CALLER_LENGTH_MAX = 200;

/** The estimated number of the requests of one caller in one flow, and the size of its writes. */
type Total = { readonly flow: string; readonly caller: string; bytes: number; requests: number };
/** Samples are summed at once, because objects that live for a minute would fill V8's old generation. */
type Window = { readonly start: number; readonly totals: Map<string, Total>; samples: number };

export class LoadCounter implements Stage {
  readonly #clock: Pick<Clock, "now">;
  readonly #started: number;
  /** The sampling time windows, oldest first. No window is created for a period without requests. */
  #windows: Window[] = [];
  #windowEnd = Number.NEGATIVE_INFINITY;
  /** One in this many requests is sampled; a power of two. */
  #weight = 1;
  /** The state of xorshift. Sampling at fixed steps could miss a caller that alternates with another. */
  #random = 0x2545f491;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
    this.#started = clock.now();
  }

  /** Counts the requests that read or write keys. */
  checkFor({ path }: Rpc): Check | undefined {
    const rule = FLOWS.get(path);
    if (rule === undefined) return undefined;
    return (request) => {
      if (!this.#isSampled(request.arrived)) return undefined;
      const read = rule.readFlowOf?.(request);
      const bytes = rule.writes && read === undefined ? request.bytes.length : 0;
      this.#add(request.call, read ?? rule.flowOf(request), bytes);
      return undefined;
    };
  }

  method(
    callers: Pick<Callers, "mayAdminister">,
    replica: Pick<Replica, "store" | "counters">,
    growth: Pick<GrowthTracker, "report">,
  ): Handler {
    const handle = ({ call }: Request): void => {
      const forbidden = callers.mayAdminister(call);
      if (forbidden !== undefined) {
        call.fail(forbidden);
        return;
      }
      const { prefixes } = replica.store;
      const sizes =
        prefixes.catchUp(UNCOUNTED_ROWS_MAX) || prefixes.isKnown ? prefixes.largest(ROWS_MAX) : undefined;
      const watches = watchesByCaller(replica.counters.watchStreams);
      call.send(utf8ToBytes(JSON.stringify({ ...this.report(), sizes, growth: growth.report(), watches })));
      call.end();
    };
    return { kind: "unary", handle };
  }

  /** Reports the load of the last minute. The period may be longer by up to one sampling window. */
  report(): LoadReport {
    const now = this.#clock.now();
    this.#expire(now);
    const since = Math.min(this.#windows[0]?.start ?? now, Math.max(this.#started, now - REPORT_MILLIS));
    const seconds = Math.max(1, (now - since) / 1000);
    const totals = this.#windows.flatMap((window) => [...window.totals.values()]);
    const rows = (nameOf: (total: Total) => string): LoadRow[] =>
      busiestRows(
        totals.map((total) => rowOf(nameOf(total), total, seconds)),
        ROWS_MAX,
      );
    return {
      prefixes: rows(({ flow }) => flow.slice(flow.indexOf(" ") + 1)),
      callers: rows(({ caller }) => caller),
    };
  }

  #isSampled(now: number): boolean {
    if (now >= this.#windowEnd) {
      this.#expire(now);
      this.#windows.push({ start: now, totals: new Map(), samples: 0 });
      this.#windowEnd = now + WINDOW_MILLIS;
      this.#weight = 1;
    }
    let random = this.#random;
    random ^= random << 13;
    random ^= random >>> 17;
    random ^= random << 5;
    this.#random = random;
    return (random & (this.#weight - 1)) === 0;
  }

  #add(call: ServerCall, flow: string, bytes: number): void {
    const window = this.#windows.at(-1)!;
    const client = callerOf(call);
    const name = `${flow.length} ${flow}${client}`;
    const total = window.totals.get(name) ?? { flow, caller: client, bytes: 0, requests: 0 };
    window.totals.set(name, total);
    total.requests += this.#weight;
    total.bytes += bytes * this.#weight;
    if (++window.samples % SAMPLES_PER_RATE === 0) this.#weight *= 2;
  }

  #expire(now: number): void {
    this.#windows = this.#windows.filter(({ start }) => start + WINDOW_MILLIS > now - REPORT_MILLIS);
  }
}

function callerOf({ caller, peer }: ServerCall): string {
  const commonName = caller?.name || peer.commonName;
  return clientOf({ remoteAddress: peer.remoteAddress, commonName }).slice(0, CALLER_LENGTH_MAX);
}

export function watchesByCaller(streams: Replica["counters"]["watchStreams"]): LoadReport["watches"] {
  const counts = new Map<string, number>();
  for (const { call, watchCount } of streams) {
    const name = callerOf(call);
    counts.set(name, (counts.get(name) ?? 0) + watchCount);
  }
  return [...counts]
    .sort(([, a], [, b]) => b - a)
    .slice(0, ROWS_MAX)
    .map(([name, count]) => ({ name, count }));
}

/** A request that cannot be decoded has an empty flow, and counts as a read. */
function rowOf(name: string, { flow, bytes, requests }: Total, seconds: number): LoadRow {
  const rate = requests / seconds;
  const row = { name, reads: 0, lists: 0, writes: 0, bytes: bytes / seconds };
  row[flow.startsWith("write") ? "writes" : flow.startsWith("list") ? "lists" : "reads"] = rate;
  return row;
}
