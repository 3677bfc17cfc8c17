// All methods of the client port, by their full path.
import { HeldMemory } from "../base/held-memory.ts";
import { mayOvershoot } from "../core/apply/quota.ts";
import { requestTimeoutMillis } from "../member/options.ts";
import { isBacklogged } from "../member/replica.ts";
import type { AlarmRaiser } from "../member/upkeep/alarm-raiser.ts";
import type { Method, MethodTable } from "../ports/call.ts";
import { LOAD_PATH } from "../wire/load.ts";
import { identifying } from "./admission/caller-gate.ts";
import { CostlyWrites } from "./admission/costly-writes.ts";
import { Divert } from "./admission/divert.ts";
import { FairQueue, type FairQueueOptions } from "./admission/fair-queue.ts";
import { Gate } from "./admission/gate.ts";
import { gaugesOf } from "./admission/gauges.ts";
import { LoadCounter } from "./admission/load.ts";
import { Overload } from "./admission/overload.ts";
import { FLOWS } from "./admission/request-flow.ts";
import { settling } from "./admission/settle.ts";
import { TimeoutReasons } from "./admission/timeout-reasons.ts";
import { type AuthParts, AuthService } from "./auth.ts";
import { type ClusterParts, ClusterService } from "./cluster.ts";
import { electionMethods } from "./concurrency/election.ts";
import { lockMethods } from "./concurrency/lock.ts";
import type { Handler } from "./handler.ts";
import { Headers } from "./headers.ts";
import type { HealthService } from "./health.ts";
import { type KvParts, KvService } from "./kv.ts";
import { type LeaseParts, LeaseService } from "./lease.ts";
import { type MaintenanceParts, MaintenanceService } from "./maintenance.ts";
import { Pipeline, type Stages } from "./pipeline.ts";
import { type WatchParts, watchMethods } from "./watch.ts";

/** The parts of a member that the services need. */
export type ServedParts = AuthParts &
  ClusterParts &
  KvParts &
  LeaseParts &
  MaintenanceParts &
  WatchParts & { readonly alarms: Pick<AlarmRaiser, "growth"> };

/** `memory` tracks the memory that the gRPC server holds for its clients. The `given` stages replace the usual ones. */
export function methodTable(
  parts: ServedParts,
  health: HealthService,
  memory: HeldMemory = new HeldMemory(),
  given: Stages = {},
): MethodTable {
  const { trace, audit } = given;
  const { replica } = parts;
  const headers = new Headers(replica);
  const table = new Map<string, Method>();
  const inner = new Map<string, Method>();
  const load = new LoadCounter(replica.clock);
  const writes = new CostlyWrites(replica, parts.callers);
  const sharing: FairQueueOptions = {
    clock: replica.clock,
    rules: FLOWS,
    // Stays below half of the request memory limit. Above half, the transport delays and rejects requests per
    // connection, without regard to flows.
    get bytesMax() {
      return (memory.limits.requestBytesMax * 3) / 8;
    },
    admitsWrites: () => !isBacklogged(replica, "others") && !mayOvershoot(replica),
    onLimit: memory.onLimit,
  };
  const [queue, reads] = [new FairQueue(sharing), new FairQueue(sharing)];
  const handlers: [string, Handler][] = [
    ...new KvService(parts, headers, { writes, reads }, memory).methods(),
    ...watchMethods(parts, headers),
    ...new LeaseService(parts, headers, writes).methods(),
    ...new ClusterService(parts, headers).methods(),
    ...new MaintenanceService(parts, headers, writes).methods(),
    ...new AuthService(parts, headers, writes).methods(),
    ...lockMethods(inner),
    ...electionMethods(inner),
  ];
  // The internal requests of locks and elections use a queue that never rejects. If the deletion of a lock key were
  // rejected, a disconnected client would hold the lock until its lease expired.
  const innerQueue = new FairQueue({
    clock: replica.clock,
    rules: FLOWS,
    bytesMax: Number.POSITIVE_INFINITY,
    admitsWrites: () => !isBacklogged(replica, "locks"),
    onLimit: memory.onLimit,
  });
  const { clock, ownDamage, options } = replica;
  const add = (to: Map<string, Method>, served: [string, Handler][], stages: Stages): void => {
    const pipeline = new Pipeline({ clock, ownDamage, timeoutMillis: requestTimeoutMillis(options) }, stages);
    for (const [path, handler] of served) to.set(path, pipeline.method(path, handler));
  };
  const identify = identifying(parts.callers);
  const divert = new Divert(replica);
  const { conditions } = replica;
  const report = (): void => health.setServing(conditions.refusal === undefined, "diversion");
  conditions.changed.add(report);
  report();
  const gate = new Gate(replica);
  const explain = new TimeoutReasons(replica);
  const settle = settling(replica, explain);
  const gauges = gaugesOf(replica, memory, { requests: queue, reads, writes });
  const overload = new Overload({
    clock,
    gauges,
    // Together with the fair queue, this is half of the request memory limit.
    heldBytesMax: () => sharing.bytesMax / 3,
    coldCalls: options.coldCalls,
    onLimit: memory.onLimit,
  });
  add(table, handlers, {
    divert,
    settle,
    overload,
    queue,
    divertAgain: divert,
    identify,
    gate,
    explain,
    count: load,
    ...given,
  });
  // An internal request is traced and audited as a part of the call that has caused it.
  add(inner, handlers, { divert, queue: innerQueue, identify, gate, explain, count: load });
  // A health check needs no credentials, and a member reports its load even while it sends its clients away.
  add(table, health.methods(), { trace, audit, gate });
  add(table, [[LOAD_PATH, load.method(parts.callers, replica, parts.alarms.growth)]], {
    trace,
    audit,
    settle,
    identify,
  });
  return table;
}
