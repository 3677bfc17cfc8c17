// Opens a member on its data directory: from the newest checkpoint and the log after it, or as a first start.
// Invalid directories are refused before anything in them is changed.

import { type Index, index } from "../base/brand.ts";
import { utf8ToBytes } from "../base/bytes.ts";
import { FormatError } from "../base/format-error.ts";
import { keyFromBytes } from "../base/key.ts";
import { Answer } from "../core/apply/answer.ts";
import { noEntry } from "../core/apply/applier.ts";
import type { ApplyContext } from "../core/apply/context.ts";
import { OpCounts } from "../core/apply/op-counts.ts";
import { AccessControl } from "../core/auth/access-control.ts";
import { Alarms } from "../core/cluster/alarms.ts";
import { hexId } from "../core/cluster/ids.ts";
import { newLineage, Origin } from "../core/cluster/lineage.ts";
import { type ClusterMember, Membership } from "../core/cluster/membership.ts";
import { Lessor } from "../core/lease/lessor.ts";
import { Restorer } from "../core/mvcc/restorer.ts";
import { newSlotList } from "../core/mvcc/slot-list.ts";
import { Store } from "../core/mvcc/store.ts";
import { type ConfState, EMPTY_CONF_STATE } from "../core/raft/message.ts";
import { WatchHub } from "../core/watch/hub.ts";
import type { Digest } from "../ports/digest.ts";
import type { Logger } from "../ports/logger.ts";
import { silentMetrics } from "../ports/metrics.ts";
import { encodeMember } from "../storage/etcdfile/member-json.ts";
import { LOG_LIMITS } from "../storage/log/disk-budget.ts";
import { LogOpenError } from "../storage/log/errors.ts";
import { logDirectory } from "../storage/log/files/paths.ts";
import { type Log, openLog } from "../storage/log/log.ts";
import { confStateFromBytes } from "./conf-state.ts";
import { RaftEngine } from "./consensus/raft-engine.ts";
import { newReceiver } from "./consensus/receiver.ts";
import { eventEncoder } from "./event-encoder.ts";
import { Member, type MemberParts } from "./member.ts";
import { rejoiningOf } from "./membership/advice.ts";
import { forceNewCluster, votersBeforeForce } from "./membership/force-new-cluster.ts";
import { type InitialCluster, newCluster } from "./membership/initial-cluster.ts";
import { hasNeverHadLeader, initialLineage, LineageFile } from "./membership/lineage-file.ts";
import { refuseSecondCluster } from "./membership/second-cluster.ts";
import { checkVersion } from "./membership/version-monitor.ts";
import { LONE_NETWORK } from "./network/network.ts";
import { entryLimits, leaseSecondsMin, type MemberOptions, requestTimeoutMillis } from "./options.ts";
import { MemberPeerService } from "./peer-service.ts";
import type { Replica } from "./replica.ts";
import { moveOldSkipNote, readSkipped } from "./skipped-entries.ts";
import { claimFromEtcd } from "./snapshot/etcd-claim.ts";
import { importEtcdDirectory } from "./snapshot/import-etcd.ts";
import { PeerSnapshots } from "./snapshot/peer-snapshots.ts";
import { refuseGardenerVolume, refuseIncomplete } from "./start-check.ts";
import { stampStart } from "./start-stamp.ts";
import { restoreTables, type Tables } from "./tables.ts";
import type { World } from "./world.ts";

/** The directory exists but has no durable data: an earlier first start was interrupted. */
export class NoDataError extends Error {
  override readonly name = "NoDataError";
}

/** Opens, recovers and starts a member. A single member is the leader when this resolves. */
export async function openMember(options: MemberOptions, world: World): Promise<Member> {
  const { clock, digest, logger } = world;
  // Replaced by the member's handlers when it exists.
  const handlers = { spaceChanged: (_full: boolean): void => {}, fatal: world.onFatal };
  const directory = logDirectory(options.dataDirectory, options.walDirectory);
  await refuseIncomplete(world.disk, options.dataDirectory, options.walDirectory);
  await refuseGardenerVolume(world.disk, options.dataDirectory);
  if (options.walDirectory !== "")
    logger.warn("with --wal-dir all data of this member is in that directory, not only recent writes", {
      path: directory,
    });
  await importEtcdDirectory(directory, options, world);
  await claimFromEtcd(directory, options, world);
  const log = await openLog({
    directory,
    disk: world.disk,
    clock,
    digest,
    logger,
    expected: undefined,
    limits: { ...(world.logLimits ?? LOG_LIMITS), ...entryLimits(options) },
    onFatal: (error) => handlers.fatal(error),
    onSpace: (full) => handlers.spaceChanged(full),
  });
  try {
    const member = await openOn(log, directory, options, world);
    handlers.spaceChanged = (full) => member.fullDevice.changed(full);
    handlers.fatal = (error) => member.replica.fatal(error);
    return member;
  } catch (error) {
    // Frees the directory for the next attempt. An error here matters less than the one that prevented the
    // start.
    await log.close().catch(() => undefined);
    throw error;
  }
}

async function openOn(log: Log, directory: string, options: MemberOptions, world: World): Promise<Member> {
  const { clock, digest, logger } = world;
  await moveOldSkipNote(world.disk, options.dataDirectory);
  const skippedEntries = await readSkipped(world.disk, options.dataDirectory);
  const initial = initialCluster(options, digest);
  const identity = log.identity ?? { memberId: initial.localId, clusterId: initial.clusterId };
  const fresh = log.hardState === undefined && log.checkpointMeta === undefined;
  if (fresh && options.initialCluster === undefined && options.mayBeginAlone === false) {
    throw new NoDataError(`${directory} holds no data yet`);
  }
  const state = await recoverState(
    log,
    new Membership(identity.clusterId, identity.memberId, options.learnersMax),
    options,
    world,
  );
  checkVersion(options.serverVersion, state.membership.version);
  if (fresh) {
    log.dropEntriesWithoutHardState();
    state.membership.expect(initial.members);
  }
  await log.start(identity);
  await stampStart(directory, options, world);
  const lineage = await checkHistory(
    { log, directory, state, start: fresh ? initial.kind : "restart" },
    options,
    world,
  );
  if (!fresh) prepareRestart(log, state, options, directory, logger);
  const random = (bound: number): number => world.random.below(bound);
  const hub = new WatchHub(state.store, eventEncoder(state.store, log.values), newSlotList());
  const member = new Member({
    options,
    clock,
    digest,
    logger,
    log,
    hub,
    random,
    metrics: world.metrics ?? silentMetrics,
    onFatal: world.onFatal,
    skippedEntries,
    lineage,
    passwords: world.passwords,
    signedTokens: world.signedTokens,
    ...partsOf(state, options, log),
  });
  const engine = newEngine(member, state, options, world);
  if (fresh && initial.kind === "new") bootstrap(engine, initial.members);
  const snapshots = newSnapshots(member.replica, engine, directory, world);
  const receiver = newReceiver(member.replica, engine, snapshots, member.lineage);
  const network = world.connect?.(receiver, new MemberPeerService(member)) ?? LONE_NETWORK;
  member.start(engine, network, snapshots, initial.members);
  return member;
}

type Opened = {
  readonly log: Log;
  readonly directory: string;
  readonly state: RecoveredState;
  readonly start: InitialCluster["kind"] | "restart";
};

/** Refuses to begin a second history beside a running one. Returns the lineage, which is durable by then. */
async function checkHistory(
  { log, directory, state, start }: Opened,
  options: MemberOptions,
  { peers, disk, digest, random }: World,
): Promise<MemberParts["lineage"]> {
  if (peers === undefined) return undefined;
  const { membership } = state;
  const asker = { peers, membership, self: rejoiningOf({ membership, options }) };
  if (start === "restart" && options.forceNewCluster === true)
    await refuseSecondCluster(asker, votersBeforeForce(log, state));
  const file = new LineageFile(directory, disk, digest);
  const stored = await file.read();
  if (stored !== undefined) return { file, known: stored };
  if (start === "restart" && !hasNeverHadLeader(log)) return { file, known: newLineage(Origin.Inherited) };
  const known = start === "join" ? newLineage(Origin.Unknown) : initialLineage(log, state, digest, random);
  await file.write(known);
  return { file, known };
}

/** Logs a restart in etcd's words. With --force-new-cluster changes the log first. */
function prepareRestart(
  log: Log,
  state: RecoveredState,
  options: MemberOptions,
  directory: string,
  logger: Logger,
): void {
  if (options.forceNewCluster === true) {
    forceNewCluster(log, state, directory, logger);
    return;
  }
  const { clusterId, localId } = state.membership;
  logger.info("restarting local member", {
    "cluster-id": hexId(clusterId),
    "local-member-id": hexId(localId),
    "commit-index": log.hardState?.commit ?? 0,
  });
}

type RecoveredState = Tables & {
  readonly store: Store;
  readonly confState: ConfState;
  readonly applied: Index;
};

/**
 * Reads the newest checkpoint, if any. raft delivers the entries after it when it knows that they are
 * committed.
 */
async function recoverState(
  log: Log,
  membership: Membership,
  options: MemberOptions,
  world: World,
): Promise<RecoveredState> {
  const lessor = new Lessor(leaseSecondsMin(options), options.leaseCheckpoint);
  const alarms = new Alarms();
  const access = new AccessControl({
    logger: world.logger,
    tokenTtlMillis: options.authentication.tokenTtlMillis,
  });
  const tables: Tables = { lessor, membership, alarms, access };
  const seed = world.random.below(2 ** 31);
  const meta = log.checkpointMeta;
  if (meta === undefined) {
    return { ...tables, store: new Store({ seed }), confState: EMPTY_CONF_STATE, applied: index(0) };
  }
  const restorer = new Restorer({ seed });
  for await (const chunk of log.imageChunks()) if (!restorer.push(chunk)) break;
  const restored = restorer.finish();
  if (!restored.ok) unusableCheckpoint(options, restored.problem);
  const { store } = restored;
  try {
    restoreTables(meta.tables, tables, world.clock.now());
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    unusableCheckpoint(options, `the last checkpoint cannot be used: ${error.message}`);
  }
  store.forEachLeased((key, lease) => {
    if (lessor.lookup(lease) !== undefined) lessor.attach(lease, keyFromBytes(key));
  });
  return { ...tables, store, confState: confStateFromBytes(meta.confState), applied: meta.appliedIndex };
}

function unusableCheckpoint({ dataDirectory, walDirectory }: MemberOptions, problem: string): never {
  const path = logDirectory(dataDirectory, walDirectory);
  throw new LogOpenError("corrupt", path, `${path}: ${problem}; restore this member from a snapshot`);
}

function partsOf(
  state: RecoveredState,
  options: MemberOptions,
  log: Log,
): Pick<MemberParts, "store" | "lessor" | "membership" | "applyContext"> {
  const { store, lessor, membership, alarms, access } = state;
  const applyContext: ApplyContext = {
    store,
    reader: log.values,
    lessor,
    membership,
    alarms,
    access,
    localId: membership.localId,
    quotaBytes: options.quotaBytes,
    changed: newSlotList(),
    counts: new OpCounts(),
    answer: new Answer(),
    scratch: newSlotList(),
    entry: noEntry(0),
  };
  return { store, lessor, membership, applyContext };
}

function newEngine(member: Member, state: RecoveredState, options: MemberOptions, world: World): RaftEngine {
  const { replica } = member;
  const { log, counters } = replica;
  return new RaftEngine(
    {
      id: replica.localId,
      storage: log.raft,
      writer: log.writer,
      clock: world.clock,
      random: (bound) => world.random.below(bound),
      logger: world.raftLogger ?? world.logger,
      hardState: log.hardState,
      confState: state.confState,
      applied: state.applied,
      heartbeatMillis: options.heartbeatMillis,
      electionTicks: Math.floor(options.electionMillis / options.heartbeatMillis),
      preVote: options.preVote,
      requestTimeoutMillis: requestTimeoutMillis(options),
      nextId: () => replica.nextRequestId(),
      onLimit: (limit) => replica.counters.onLimit(limit),
      onReadSlow: () => {
        counters.slowReadIndexes++;
      },
      onReadFailed: () => {
        counters.readIndexesFailed++;
      },
      onHeartbeatLate: () => {
        counters.heartbeatsLate++;
      },
      onFlushed: (millis, writtenMillis) => {
        replica.timings.flushed(millis, writtenMillis);
        replica.slowLog.flushed(millis);
      },
    },
    member,
  );
}

function newSnapshots(
  replica: Replica,
  engine: RaftEngine,
  directory: string,
  { disk, digest, random }: World,
): PeerSnapshots {
  return new PeerSnapshots({
    replica,
    disk,
    digest,
    directory,
    seed: () => random.below(2 ** 31),
    raft: {
      step(message) {
        if (replica.membership.isRemoved(message.from)) return "removed";
        engine.receive(message);
        return undefined;
      },
      pendingSnapshotIndex: () => engine.pendingSnapshotIndex,
      reportSnapshot: (id, failed) => engine.reportSnapshot(id, failed),
    },
  });
}

function initialCluster(options: MemberOptions, digest: Digest): InitialCluster {
  if (options.initialCluster !== undefined) return options.initialCluster;
  const alone = new Map([[options.name, options.peerUrls]]);
  return newCluster(alone, options.name, options.clusterToken, digest.sha1);
}

function bootstrap(engine: RaftEngine, members: readonly ClusterMember[]): void {
  const peers = members.map((member) => ({ id: member.id, context: utf8ToBytes(encodeMember(member)) }));
  const problem = engine.bootstrap(peers);
  if (problem !== undefined) throw new Error(problem);
}
