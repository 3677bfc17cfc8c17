// The Maintenance service: status, alarms, hashes, snapshots, leadership transfer, downgrades and Defragment.

import { memberId, type Revision } from "../base/brand.ts";
import { Code, errors, etcdError, isEtcdError } from "../base/errors.ts";
import type { Steps } from "../base/pace.ts";
import type { Applied } from "../core/apply/applier.ts";
import { checkAlarmType } from "../core/apply/older-versions.ts";
import { databaseBytes } from "../core/apply/quota.ts";
import { alarmName } from "../core/cluster/alarms.ts";
import type { HashJob } from "../core/mvcc/hash-job.ts";
import type { KeyValueHash } from "../core/mvcc/key-value-hash.ts";
import { transferLeadership } from "../member/consensus/leadership.ts";
import { EFFECTS } from "../member/health/conditions.ts";
import type { Health } from "../member/health/health.ts";
import { listsAlarmsLocally, localProblems, shownAlarms, unhealthy } from "../member/health/problems.ts";
import {
  cancelDowngrade,
  type DowngradeWaiter,
  enableDowngrade,
  validateDowngrade,
} from "../member/membership/downgrade.ts";
import { storageVersionOf } from "../member/membership/version-monitor.ts";
import { requestTimeoutMillis } from "../member/options.ts";
import { READ_ABORTED } from "../member/reads/long-reads.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import { EtcdFault } from "../member/requests/fault.ts";
import type { Waiter } from "../member/requests/proposals.ts";
import { RequestField } from "../member/requests/request.ts";
import { BackendHash } from "../member/snapshot/backup.ts";
import { Defragmenter, type DefragmenterJobs } from "../member/upkeep/defragmenter.ts";
import { runHash } from "../member/upkeep/hash-run.ts";
import { cancelCall, type ServerCall } from "../ports/call.ts";
import type { Digest } from "../ports/digest.ts";
import type { Histogram } from "../ports/metrics.ts";
import {
  AlarmAction,
  type AlarmResponse,
  DowngradeAction,
  decodeAlarmRequest,
  decodeDowngradeRequest,
  decodeHashKVRequest,
  decodeMoveLeaderRequest,
  encodeAlarmRequest,
  encodeAlarmResponse,
  encodeDefragmentResponse,
  encodeDowngradeResponse,
  encodeHashKVResponse,
  encodeHashResponse,
  encodeMoveLeaderResponse,
  encodeStatusResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { CostlyWrites } from "./admission/costly-writes.ts";
import { type Handler, ReplyWaiter, type UnaryHandler, unary } from "./handler.ts";
import type { Headers } from "./headers.ts";
import type { Request } from "./request.ts";
import { Snapshots } from "./snapshot.ts";

const DOWNGRADE_ACTIONS: ReadonlySet<number> = new Set(Object.values(DowngradeAction));
const UNKNOWN_METHOD = etcdError(Code.Unknown, "etcdserver: unknown method");

/** The parts of a member that this service needs. */
export type MaintenanceParts = DefragmenterJobs & {
  readonly replica: Replica;
  readonly callers: Callers;
  readonly digest: Digest;
  readonly random: (bound: number) => number;
  readonly health: Pick<Health, "stalls">;
};

export class MaintenanceService {
  readonly #replica: Replica;
  readonly #snapshots: Snapshots;
  readonly #defragmenter: Defragmenter;
  readonly #parts: MaintenanceParts;
  readonly #headers: Headers;
  readonly #writes: CostlyWrites;

  constructor(parts: MaintenanceParts, headers: Headers, writes: CostlyWrites) {
    this.#replica = parts.replica;
    this.#parts = parts;
    this.#snapshots = new Snapshots(parts);
    this.#defragmenter = new Defragmenter(parts.replica, parts);
    this.#headers = headers;
    this.#writes = writes;
  }

  methods(): [string, Handler][] {
    const path = (name: string): string => `/etcdserverpb.Maintenance/${name}`;
    return [
      [path("Alarm"), unary((request) => this.alarm(request))],
      [path("Status"), unary(({ call }) => this.status(call))],
      [path("Defragment"), this.#forRoot(({ call }) => this.defragment(call))],
      [path("Hash"), this.#forRoot(({ call }) => this.#inOwnTurn(call, () => this.hash(call)))],
      [path("HashKV"), this.#forRoot((request) => this.hashKv(request))],
      [
        path("Snapshot"),
        {
          ...this.#forRoot(({ call }) => this.#inOwnTurn(call, () => this.#snapshots.send(call))),
          kind: "server-stream",
        },
      ],
      [path("MoveLeader"), this.#forRoot((request) => this.moveLeader(request))],
      [path("Downgrade"), this.#forRoot((request) => this.downgrade(request))],
    ];
  }

  /** A method that needs the root role. */
  #forRoot(handle: UnaryHandler["handle"]): UnaryHandler {
    return unary((request) => {
      const { call } = request;
      const refused = this.#parts.callers.mayAdminister(call);
      if (refused === undefined) handle(request);
      else call.fail(refused);
    });
  }

  /**
   * A backend hash or a snapshot starts by copying all leases, users and roles, so at most one of them starts per turn.
   */
  #inOwnTurn(call: ServerCall, begin: () => void): void {
    const { pacedWork, longReads } = this.#replica;
    function* steps(): Steps<void> {
      yield;
      begin();
      pacedWork.pace.left = 0;
    }
    longReads.admit(call, () =>
      pacedWork.run(steps, { done: () => {}, failed: (error) => call.fail(error) }, { call }),
    );
  }

  alarm(request: Request): void {
    const { call } = request;
    const { callers } = this.#parts;
    const message = request.decode(decodeAlarmRequest);
    const { action, alarm } = message;
    const forbidden = action === AlarmAction.GET ? callers.requireUser(call) : callers.mayAdminister(call);
    const refused = forbidden ?? checkAlarmType(this.#replica.membership, message);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    if (action === AlarmAction.GET && listsAlarmsLocally(this.#replica)) {
      const alarms = [...shownAlarms(this.#replica, alarm)];
      call.send(encodeAlarmResponse({ header: this.#headers.current(), alarms }));
      call.end();
      return;
    }
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as AlarmResponse;
      response.header = this.#headers.fill(response.header);
      return encodeAlarmResponse(response);
    };
    const waiter = new ReplyWaiter(call, reply);
    this.#writes.propose(request, {
      field: RequestField.Alarm,
      body: encodeAlarmRequest(message),
      waiter: action === AlarmAction.GET ? this.#afterOwnFlush(waiter) : waiter,
    });
  }

  /** `etcdctl endpoint health` lists the alarms. On etcd that proves that the member can flush, even in an idle cluster. */
  #afterOwnFlush(waiter: Waiter): Waiter {
    return {
      applied: (result) =>
        this.#parts.health.stalls.ruleOut("diskStalled", (hasPassed) => {
          if (hasPassed) waiter.applied(result);
          else waiter.failed(unhealthy(EFFECTS.diskStalled.summary));
        }),
      failed: (error) => waiter.failed(error),
    };
  }

  status(call: ServerCall): void {
    const refused = this.#parts.callers.requireUser(call);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    const replica = this.#replica;
    const { engine, membership, options } = replica;
    const { enabled, targetVersion } = membership.downgrade;
    call.send(
      encodeStatusResponse({
        header: this.#headers.current(),
        version: options.serverVersion,
        dbSize: databaseBytes(replica),
        leader: engine.leader,
        raftIndex: engine.committedIndex,
        raftTerm: engine.term,
        raftAppliedIndex: engine.appliedIndex,
        errors: this.#problems(),
        dbSizeInUse: databaseBytes(replica),
        isLearner: membership.local?.isLearner ?? false,
        storageVersion: storageVersionOf(replica) ?? "",
        dbSizeQuota: Number.isFinite(options.quotaBytes) ? options.quotaBytes : 0,
        downgradeInfo: { enabled, targetVersion },
      }),
    );
    call.end();
  }

  /** Space is reclaimed continuously, without blocking requests; this call only starts it immediately. */
  defragment(call: ServerCall): void {
    this.#replica.logger.info("starting defragment");
    this.#defragmenter.run().then(
      () => {
        this.#replica.logger.info("finished defragment");
        call.send(encodeDefragmentResponse({ header: undefined }));
        call.end();
      },
      (error: unknown) => {
        if (error instanceof EtcdFault) call.fail(error.etcdError);
        else this.#replica.fatal(error);
      },
    );
  }

  hashKv(request: Request): void {
    const { call } = request;
    const { revision } = request.decode(decodeHashKVRequest);
    this.#replica.longReads.admit(call, () => this.#hashKvAt(call, revision));
  }

  #hashKvAt(call: ServerCall, revision: number): void {
    const job = this.#replica.store.hashKv(revision as Revision);
    if (isEtcdError(job)) {
      call.fail(job);
      return;
    }
    const current = this.#replica.store.currentRevision;
    this.#runHash(call, job, this.#replica.timings.hashKv, ({ hash, compactRevision, revision: hashed }) => {
      const header = this.#headers.at(current);
      call.send(encodeHashKVResponse({ header, hash, compactRevision, hashRevision: hashed }));
    });
  }

  hash(call: ServerCall): void {
    const { store } = this.#replica;
    const job = new BackendHash(this.#replica);
    const revision = store.currentRevision;
    this.#runHash(call, job, this.#replica.timings.hash, ({ hash }) => {
      call.send(encodeHashResponse({ header: this.#headers.at(revision), hash }));
    });
  }

  moveLeader(request: Request): void {
    const { call } = request;
    const { targetId } = request.decode(decodeMoveLeaderRequest);
    const { engine, clock, options } = this.#replica;
    if (!engine.isLeader) {
      call.fail(errors.notLeader);
      return;
    }
    const timeout = Math.min(call.deadline - clock.now(), requestTimeoutMillis(options));
    transferLeadership(this.#replica, memberId(targetId), timeout).then(
      (error) => {
        if (error !== undefined) {
          call.fail(error);
          return;
        }
        call.send(encodeMoveLeaderResponse({ header: undefined }));
        call.end();
      },
      (error: unknown) => this.#replica.fatal(error),
    );
  }

  downgrade(request: Request): void {
    const { call } = request;
    const { action, version } = request.decode(decodeDowngradeRequest);
    if (!DOWNGRADE_ACTIONS.has(action)) call.fail(UNKNOWN_METHOD);
    else if (action === DowngradeAction.CANCEL) cancelDowngrade(this.#replica, this.#downgraded(call));
    else if (action === DowngradeAction.ENABLE)
      enableDowngrade(this.#replica, version, this.#downgraded(call));
    else validateDowngrade(this.#replica, version, this.#downgraded(call));
  }

  #downgraded(call: ServerCall): DowngradeWaiter {
    return {
      done: (version) => {
        call.send(encodeDowngradeResponse({ header: this.#headers.current(), version }));
        call.end();
      },
      failed: (error) => call.fail(error),
    };
  }

  #problems(): string[] {
    const alarms = shownAlarms(this.#replica).map(
      ({ memberId, alarm }) => `memberID:${memberId} alarm:${alarmName(alarm)} `,
    );
    return [...localProblems(this.#replica), ...alarms];
  }

  #runHash(call: ServerCall, job: HashJob, durations: Histogram, reply: (hash: KeyValueHash) => void): void {
    const { longReads, store } = this.#replica;
    const untrack = longReads.add({
      store,
      remoteAddress: call.peer.remoteAddress,
      abort: () => {
        job.cancel();
        cancelCall(call, READ_ABORTED);
      },
    });
    runHash(this.#replica, job, durations, {
      cancellation: call.cancellation,
      done: (hash) => {
        untrack();
        reply(hash);
        call.end();
      },
      failed: (error) => {
        untrack();
        call.fail(error);
      },
    });
  }
}
