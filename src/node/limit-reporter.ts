// Counts and logs the limits that act. Strangers cause these lines, so their rate is bounded, for each limit
// separately: a flood must not hide another limit.
import { LIMIT_ADVICE, type OnLimit } from "../base/limits.ts";
import type { Logger } from "../ports/logger.ts";
import { type Metrics, silentMetrics } from "../ports/metrics.ts";
import { boundedLogger } from "./logger/bounded.ts";

const HELP = "Requests, messages and connections that a limit has refused, dropped or closed.";

export function limitReporter(logger: Logger, metrics: Metrics = silentMetrics): OnLimit {
  const outputs = new Map(
    Object.keys(LIMIT_ADVICE).map((limit) => [
      limit,
      { counter: metrics.counter("cairn_limit_exceeded_total", HELP, { limit }), log: boundedLogger(logger) },
    ]),
  );
  return (limit, remoteAddress) => {
    const { counter, log } = outputs.get(limit)!;
    counter.add(1);
    log.warn("limit exceeded", { limit, "remote-addr": remoteAddress, advice: LIMIT_ADVICE[limit] });
  };
}
