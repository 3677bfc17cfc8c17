// /health, /livez and /readyz with etcd's parameters, bodies, log lines and metrics. Every message must stay exactly as
// in etcd: kubelet, load balancers and operators' probes parse them.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { EtcdError } from "../../base/errors.ts";
import { CONDITION_NAMES, EFFECTS } from "../../member/health/conditions.ts";
import { checkMethod, type Handler, parseQuery, sendError, sendText } from "../../node/net/http-reply.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Counter, Metrics } from "../../ports/metrics.ts";
import type { HealthSource } from "./health-source.ts";

export type HealthOptions = {
  readonly source: HealthSource;
  readonly logger: Logger;
  readonly metrics: Metrics;
};

type CheckType = "livez" | "readyz";
type Check = {
  readonly name: string;
  /** True for a check that etcd does not have. Among the others, it is listed only when it fails. */
  readonly isOurs?: boolean;
  /** Calls `done` with the reason of a failure, or undefined. */
  run(source: HealthSource, done: (problem: string | undefined) => void): void;
};

const HEALTHY = `{"health":"true","reason":""}`;
const SERIALIZABLE_READ = readCheck("serializable_read", true);
const CONDITION_CHECKS = CONDITION_NAMES.flatMap((condition) => {
  const { check: name, isAlarm } = EFFECTS[condition];
  const run: Check["run"] = (source, done) => source.condition(condition, done);
  return name === undefined ? [] : { name, isOurs: true, isAlarm, run };
});

const CHECKS: Readonly<Record<CheckType, readonly Check[]>> = {
  livez: [SERIALIZABLE_READ],
  readyz: [
    {
      name: "data_corruption",
      run: (source, done) => {
        const corrupt = source.alarms().some((alarm) => alarm.name === "CORRUPT");
        done(corrupt ? "alarm activated: CORRUPT" : undefined);
      },
    },
    SERIALIZABLE_READ,
    readCheck("linearizable_read", false),
    {
      name: "non_learner",
      run: (source, done) => done(source.isLearner() ? "not supported for learner" : undefined),
    },
    ...CONDITION_CHECKS,
  ],
};

function readCheck(name: string, serializable: boolean): Check {
  return { name, run: (source, done) => source.probe(serializable, (error) => done(error?.message)) };
}

/** Handlers by path, for client and metrics listeners. */
export function healthHandlers(options: HealthOptions): Map<string, Handler> {
  const handlers = new Map<string, Handler>([["/health", healthHandler(options)]]);
  for (const type of ["livez", "readyz"] as const) {
    const checks = CHECKS[type];
    handlers.set(`/${type}`, checksHandler(options, type, `/${type}`, checks));
    for (const check of checks) {
      const path = `/${type}/${check.name}`;
      handlers.set(path, checksHandler(options, type, path, [check]));
    }
  }
  return handlers;
}

/**
 * Responds to a liveness probe before the member is open, because a restart would only make a slow start slower. Returns
 * false for any other request.
 */
export function answerWhileStarting(
  { method, url = "" }: IncomingMessage,
  response: ServerResponse,
): boolean {
  const [path, query] = url.split("?", 2);
  const isOldProbe = path === "/health" && parseQuery(query).get("serializable") === "true";
  if (method !== "GET" || (path !== "/livez" && !isOldProbe)) return false;
  sendText(response, isOldProbe ? HEALTHY : "ok\n");
  return true;
}

function healthHandler(options: HealthOptions): Handler {
  const { logger, metrics } = options;
  const success = metrics.counter(
    "etcd_server_health_success",
    "The total number of successful health checks",
  );
  const failures = metrics.counter("etcd_server_health_failures", "The total number of failed health checks");
  return (request, response, query) => {
    if (!checkMethod("GET", request, response)) {
      logger.warn("/health error", { "status-code": 405 });
      return;
    }
    const serializable = query.get("serializable") === "true";
    checkHealth(options, querySet(query, "exclude"), serializable, (reason) => {
      finishHealth(response, reason, logger, success, failures);
    });
  };
}

function finishHealth(
  response: ServerResponse,
  reason: string,
  logger: Logger,
  success: Counter,
  failures: Counter,
): void {
  if (reason === "") {
    success.add(1);
    sendText(response, HEALTHY);
    logger.debug("/health OK", { "status-code": 200 });
    return;
  }
  failures.add(1);
  const output = `{"health":"false","reason":${goJson(reason)}}`;
  sendError(response, 503, output);
  logger.warn("/health error", { output, "status-code": 503 });
}

/** Checks alarms, conditions, the leader and a read. Passes the first failure to `done`, or "" if healthy. */
function checkHealth(
  options: HealthOptions,
  excluded: ReadonlySet<string>,
  serializable: boolean,
  done: (reason: string) => void,
): void {
  const { source, logger } = options;
  for (const alarm of source.alarms()) {
    const text = `memberID:${BigInt(`0x${alarm.memberId}`)}  alarm:${alarm.name}`;
    if (excluded.has(alarm.name)) {
      logger.debug("/health excluded alarm", { alarm: text });
      continue;
    }
    logger.warn("serving /health false due to an alarm", { alarm: text });
    const known = alarm.name === "NOSPACE" || alarm.name === "CORRUPT";
    done(`ALARM ${known ? alarm.name : "UNKNOWN"}`);
    return;
  }
  // Liveness probes ask for the serializable check, and their restart could destroy the only copy of the data.
  const checks = serializable
    ? []
    : CONDITION_CHECKS.filter(({ name, isAlarm }) => !isAlarm && !excluded.has(name));
  const next = (at: number): void => {
    if (at === checks.length) checkRead(options, serializable, done);
    else checks[at]!.run(source, (problem) => (problem === undefined ? next(at + 1) : done(problem)));
  };
  next(0);
}

function checkRead(
  { source, logger }: HealthOptions,
  serializable: boolean,
  done: (reason: string) => void,
): void {
  if (!serializable && !source.hasLeader()) {
    logger.warn("serving /health false; no leader");
    done(source.journalProblem?.() ?? "RAFT NO LEADER");
    return;
  }
  source.probe(serializable, (error: EtcdError | undefined) => {
    if (error === undefined) {
      logger.debug("serving /health true");
      done("");
      return;
    }
    logger.warn("serving /health false; Range fails", { error: error.message });
    done(`RANGE ERROR:${error.message}`);
  });
}

function checksHandler(
  options: HealthOptions,
  type: CheckType,
  path: string,
  checks: readonly Check[],
): Handler {
  const { logger } = options;
  const record = recorder(options.metrics, type);
  const root = path === `/${type}`;
  return (request: IncomingMessage, response: ServerResponse, query: URLSearchParams) => {
    if (!checkMethod("GET", request, response)) {
      logger.warn("Health request error", { path, "status-code": 405 });
      return;
    }
    const chosen = root ? withoutExcluded(checks, querySet(query, "exclude"), logger) : checks;
    runChecks(options.source, chosen, record, (reason, failed) => {
      if (failed) {
        sendError(response, 503, reason);
        logger.error("Health check error", { path, reason, "status-code": 503 });
        return;
      }
      response.setHeader("X-Content-Type-Options", "nosniff");
      sendText(response, `${query.has("verbose") ? reason : ""}ok\n`);
      logger.debug("Health check OK", { path, reason, "status-code": 200 });
    });
  };
}

type RecordResult = (name: string, ok: boolean) => void;

function recorder(metrics: Metrics, type: CheckType): RecordResult {
  return (name, ok) => {
    const result = "The result of each kind of healthcheck.";
    metrics.gauge("etcd_server_healthcheck", result, { type, name }).set(ok ? 1 : 0);
    const labels = { type, name, status: ok ? "success" : "error" };
    metrics
      .counter("etcd_server_healthchecks_total", "The total number of each kind of healthcheck.", labels)
      .add(1);
  };
}

/** Runs the checks one after another, because the output has a line for each, in this order. */
function runChecks(
  source: HealthSource,
  checks: readonly Check[],
  record: RecordResult,
  done: (reason: string, failed: boolean) => void,
): void {
  let reason = "";
  let failed = false;
  const next = (at: number): void => {
    const check = checks[at];
    if (check === undefined) {
      done(reason, failed);
      return;
    }
    check.run(source, (problem) => {
      if (check.isOurs === true && problem === undefined && checks.length > 1) return next(at + 1);
      // cairn_member_condition has the results of our own checks.
      if (check.isOurs !== true) record(check.name, problem === undefined);
      failed ||= problem !== undefined;
      reason += problem === undefined ? `[+]${check.name} ok\n` : `[-]${check.name} failed: ${problem}\n`;
      next(at + 1);
    });
  };
  next(0);
}

/** An unknown name only logs a warning: the probe may be written for a newer etcd. */
function withoutExcluded(checks: readonly Check[], excluded: Set<string>, logger: Logger): readonly Check[] {
  const chosen = checks.filter((check) => !excluded.delete(check.name));
  if (excluded.size > 0) {
    const names = [...excluded].map((name) => JSON.stringify(name)).join(",");
    logger.warn("some health checks cannot be excluded", { "missing-health-checks": names });
  }
  return chosen;
}

function querySet(query: URLSearchParams, name: string): Set<string> {
  return new Set(query.getAll(name).filter((value) => value !== ""));
}

/** Like Go's encoding/json, which escapes HTML characters. */
function goJson(text: string): string {
  return JSON.stringify(text).replace(/[<>&]/g, (one) => `\\u00${one.charCodeAt(0).toString(16)}`);
}
