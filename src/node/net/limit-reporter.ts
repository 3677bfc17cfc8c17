// Counts and logs each time a limit is enforced. Unauthenticated clients can trigger these log lines, so the lines are
// rate-limited. Each limit has its own rate, so that a flood against one limit cannot hide the others.
import { LIMIT_ADVICE, type OnLimit } from "../../base/limits.ts";
import type { Logger } from "../../ports/logger.ts";
import { type Metrics, silentMetrics } from "../../ports/metrics.ts";
import { boundedLogger } from "../logger/bounded.ts";

const HELP = "Requests, messages and connections that were rejected, dropped or closed because of a limit.";
const LABEL_LENGTH_MAX = 128;

/** Keys can contain any bytes, and labels are printed on terminals. */
export function printableLabel(text: string): string {
  return text.slice(0, LABEL_LENGTH_MAX).replace(/[^ -~]|["\\]/g, "?");
}

export function limitReporter(logger: Logger, metrics: Metrics = silentMetrics): OnLimit {
  const outputs = new Map(
    Object.keys(LIMIT_ADVICE).map((limit) => [
      limit,
      { counter: metrics.counter("cairn_limit_exceeded_total", HELP, { limit }), log: boundedLogger(logger) },
    ]),
  );
  return (limit, remoteAddress, shed) => {
    const { counter, log } = outputs.get(limit)!;
    counter.add(1);
    const whose = shed && { client: printableLabel(shed.client), flow: printableLabel(shed.flow) };
    log.warn("limit exceeded", {
      limit,
      "remote-addr": remoteAddress,
      ...whose,
      advice: LIMIT_ADVICE[limit],
    });
  };
}
