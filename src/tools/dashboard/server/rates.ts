// Keeps the recent readings of the members' metrics, from which rates and percentiles are computed. A reading must never
// be compared with one of another process, because a restart resets the counters.
import type { MemberView } from "../../doctor/model/observation.ts";

/** The window for rates and percentiles. It is extended if necessary, so that it includes the previous reading. */
const SPAN_MILLIS = 15_000;
/** A longer time without a reading is a gap in the plots: the process was stopped, or its host was suspended. */
export const GAP_MILLIS = 90_000;

export class Rates {
  #readings: { at: number; views: readonly MemberView[] }[] = [];

  /** Pairs each reading with the oldest reading of the same process within SPAN_MILLIS. */
  add(at: number, views: readonly MemberView[]): MemberView[] {
    const recent = this.#readings.filter((reading) => at - reading.at <= GAP_MILLIS);
    const inSpan = recent.filter((reading) => at - reading.at <= SPAN_MILLIS);
    this.#readings = [...(inSpan.length > 0 ? inSpan : recent.slice(-1)), { at, views }];
    const started = ({ metrics }: MemberView) => metrics?.last["process_start_time_seconds"];
    return views.map((view) => {
      for (const reading of this.#readings) {
        const first = reading.views.find((old) => old.id === view.id && started(old) === started(view))
          ?.metrics?.last;
        if (first !== undefined && view.metrics !== undefined)
          return { ...view, metrics: { first, last: view.metrics.last, seconds: (at - reading.at) / 1000 } };
      }
      return view;
    });
  }
}
