// Opens a member on its data directory: from the newest checkpoint and the log after it, or as a first start. Invalid
// directories are rejected before anything in them is changed. A member of a cluster rebuilds a damaged log instead.

import { utf8ToBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { newLineage, Origin } from "../../core/cluster/lineage.ts";
import { type ClusterMember, Membership } from "../../core/cluster/membership.ts";
import type { Store } from "../../core/mvcc/store.ts";
import type { Digest } from "../../ports/digest.ts";
import { encodeMember } from "../../storage/etcdfile/member-json.ts";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import { LogOpenError } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import type { Log } from "../../storage/log/log.ts";
import { asOpenError } from "../../storage/log/recovery/open-error.ts";
import { readSkipped, type SkippedEntry } from "../apply/skipped-entries.ts";
import { NO_MEMORY_PRESSURE } from "../consensus/engine.ts";
import { RaftEngine } from "../consensus/raft-engine.ts";
import { forkReporter, newReceiver } from "../consensus/receiver.ts";
import {
  abandonLog,
  isDamage,
  isOwner,
  logFiles,
  refuseUnrecordedRebuild,
  resumeRebuild,
  toleranceOf,
} from "../damage/rebuild/damaged-log.ts";
import { LogInventory } from "../damage/rebuild/log-inventory.ts";
import { Rebuilder } from "../damage/rebuild/rebuilder.ts";
import { VoteFile } from "../damage/rebuild/vote-file.ts";
import { type FoundVotes, keepVotes, type VoteKeeper } from "../damage/rebuild/vote-keeper.ts";
import { DirectoryGuard } from "../damage/repair/directory-guard.ts";
import { RepairHistory } from "../damage/repair/repair-history.ts";
import { refuseGardenerVolume, refuseIncomplete, refuseReplica } from "../directory/start-check.ts";
import { refuseEmptiedLog, stampStart } from "../directory/start-stamp.ts";
import { watchRestoreNote } from "../health/restore-notice.ts";
import { WriteProbe } from "../health/write-probe.ts";
import type { Member, MemberParts } from "../member.ts";
import { rejoiningOf } from "../membership/advice.ts";
import { forceNewCluster, votersBeforeForce } from "../membership/force-new-cluster.ts";
import { type InitialCluster, newCluster } from "../membership/initial-cluster.ts";
import { hasNeverHadLeader, initialLineage, LineageFile } from "../membership/lineage-file.ts";
import { proposeMemberChange, raftChanges } from "../membership/member-change.ts";
import { Reconfiguration } from "../membership/reconfiguration.ts";
import { findRestore } from "../membership/restored-cluster.ts";
import { refuseSecondCluster } from "../membership/second-cluster.ts";
import { LONE_NETWORK } from "../network/network.ts";
import { electionTicks, type MemberOptions, requestTimeoutMillis } from "../options.ts";
import { rootToken } from "../requests/grant-token.ts";
import { etcdRequestId } from "../requests/request.ts";
import { rulesOf } from "../rules.ts";
import { claimFromEtcd } from "../snapshot/etcd-claim.ts";
import { importEtcdDirectory } from "../snapshot/import-etcd.ts";
import { PeerSnapshots } from "../snapshot/peer-snapshots.ts";
import type { World } from "../world.ts";
import {
  diskBeside,
  newMember,
  type OpenedLog,
  openOnLog,
  type RecoveredState,
  recoverState,
} from "./assembly.ts";
import { beginRestore } from "./earlier-state.ts";
import { refuseOtherFormats } from "./formats.ts";
import { openJournalMember } from "./open-journal.ts";
import { MemberPeerService } from "./peer-service.ts";

/** A silent peer delays a restart by this long. If it responds later, the lineage guard finds the restore. */
const RESTORE_QUESTION_MILLIS = 500;
/** A member with a small memory limit runs less far ahead of its disk. */
const AHEAD_MEMORY_SHARE = 1 / 32;

/** Thrown when the directory exists but has no durable data, because an earlier first start was interrupted. */
export class NoDataError extends Error {
  override readonly name = "NoDataError";
}

/** Opens, recovers and starts a member. A single member is the leader when this resolves. */
export async function openMember(options: MemberOptions, world: World): Promise<Member> {
  await refuseOtherFormats(options, world);
  if (world.journal !== undefined) return openJournalMember(world.journal, options, world);
  const { logger } = world;
  const directory = logDirectory(options.dataDirectory, options.walDirectory);
  await refuseIncomplete(world.disk, options.dataDirectory, options.walDirectory);
  await refuseReplica(world.disk, options.dataDirectory);
  await refuseGardenerVolume(world.disk, options.dataDirectory);
  if (options.walDirectory !== "")
    logger.warn("unlike etcd, Cairn stores all data in --wal-dir, not only recent writes", {
      path: directory,
    });
  const open = async (imported?: Store): Promise<Member> => {
    const { hasOtherVoters } = await resumeRebuild(options, world);
    const tolerates = toleranceOf(hasOtherVoters && options.forceNewCluster !== true);
    return openOnLog(options, world, (opened) => openOn(opened, imported, options, world), tolerates);
  };
  const imported = await importEtcdDirectory(directory, options, world);
  try {
    return await open(imported);
  } catch (error) {
    if (!(error instanceof LogOpenError && (await isDamage(error, world.disk)))) throw error;
    await abandonLog(error, options, world);
    return open();
  }
}

function isEmpty(log: Log): boolean {
  return log.hardState === undefined && log.checkpointMeta === undefined;
}

/** Ignores the vote file of an interrupted first start, and that of another member. */
async function findVotes(log: Log, options: MemberOptions, world: World): Promise<FoundVotes> {
  const file = new VoteFile({ ...logFiles(options, world), disk: diskBeside(log, world.disk) });
  const stored = await file.read();
  if (stored?.lost !== undefined) return { file, stored };
  await refuseUnrecordedRebuild(logFiles(options, world));
  const isOwn = stored !== undefined && !isEmpty(log) && isOwner(stored, log.identity ?? stored);
  return { file, stored: isOwn ? stored : undefined };
}

/** A first start is "new" or "join". In a rebuild, the member has given up its log, and copies the leader's data. */
type Start = InitialCluster["kind"] | "rebuild" | "restart";

type Recovered = OpenedLog & {
  readonly start: Start;
  readonly state: RecoveredState;
  readonly votes: VoteKeeper;
  readonly skippedEntries: readonly SkippedEntry[];
  /** The members until the log provides them. */
  readonly expected: readonly ClusterMember[];
};

async function openOn(
  opened: OpenedLog,
  imported: Store | undefined,
  options: MemberOptions,
  world: World,
): Promise<Member> {
  const recovered = await recover(opened, imported, options, world);
  const lineage = await checkHistory(recovered, options, world);
  if (!isFirst(recovered.start)) await prepareRestart(recovered, options, world);
  return startMember(recovered, { options, lineage }, world);
}

function isFirst(start: Start): boolean {
  return start === "new" || start === "join";
}

function cannotOpen(directory: string): (error: unknown) => never {
  return (error) => {
    throw asOpenError(error, directory);
  };
}

/** Finds out what kind of start this is, reads the checkpoint, and starts the log. */
async function recover(
  opened: OpenedLog,
  imported: Store | undefined,
  options: MemberOptions,
  world: World,
): Promise<Recovered> {
  const { log, directory } = opened;
  const initial = initialCluster(options, world.digest);
  const found = await findVotes(log, options, world).catch(cannotOpen(directory));
  const rebuilding = found.stored?.lost === undefined ? undefined : found.stored;
  const expected = rebuilding?.members ?? initial.members;
  const identity = log.identity ?? rebuilding ?? { memberId: initial.localId, clusterId: initial.clusterId };
  const start = rebuilding !== undefined ? "rebuild" : isEmpty(log) ? initial.kind : "restart";
  if (isFirst(start)) {
    await refuseEmptiedLog(world.disk, directory).catch(cannotOpen(directory));
    if (options.initialCluster === undefined && options.mayBeginAlone === false)
      throw new NoDataError(`${directory} contains no data yet`);
  }
  const membership = new Membership(identity.clusterId, identity.memberId, options.learnersMax);
  const skippedEntries = await readSkipped(world.disk, options.dataDirectory);
  const checkpointed = await recoverState(log, membership, options, world, imported);
  if (isEmpty(log)) log.dropEntriesWithoutHardState();
  if (start !== "restart") membership.expect(expected);
  const restore =
    start === "restart"
      ? await beginRestore(opened, checkpointed, skippedEntries, world).catch(cannotOpen(directory))
      : undefined;
  await log.start(identity, () => membership.isSingle);
  const state = (await restore?.finish().catch(cannotOpen(directory))) ?? checkpointed;
  const votes = await keepVotes(found, log, membership, world.logger).catch(cannotOpen(directory));
  await stampStart(directory, options, world);
  return { ...opened, start, state, votes, expected, skippedEntries };
}

async function startMember(
  { log, directory, timeBudget, start, state, votes, expected, skippedEntries }: Recovered,
  parts: Pick<MemberParts, "options" | "lineage">,
  world: World,
): Promise<Member> {
  const { options } = parts;
  const { clock } = world;
  const fenced = { ...world, disk: diskBeside(log, world.disk) };
  const repairHistory = await RepairHistory.read(options.dataDirectory, fenced.disk, clock);
  const firstRequestId = etcdRequestId(state.membership.localId, clock.wall());
  const member = newMember(state, world, {
    ...parts,
    log,
    timeBudget,
    skippedEntries,
    firstRequestId,
    onFatal: world.onFatal,
    takeCopy: (why) => rebuilder.takeCopy(why),
    recovery: {
      beginsWithCopy: start === "rebuild",
      takeSmallerCopy: () => rebuilder.takeSmallerCopy(),
      remember: (members) => rebuilder.remember(members),
    },
    repairHistory,
  });
  const { replica } = member;
  replica.conditions.set("rebuilding", start === "rebuild");
  const notice = await watchRestoreNote(replica, world.disk, directory);
  votes.onFailure = (error) => replica.fatal(error);
  const guard = new DirectoryGuard(replica, {
    disk: world.disk,
    source: member.housekeeping.source,
    isRemoved: () => member.departure.begun,
    writeMarkers: async () => {
      await votes.update({});
      await member.lineage?.save();
      await claimFromEtcd(directory, options, fenced);
      await stampStart(directory, options, fenced);
    },
  });
  const engine = newEngine(member, state, { votes, guard }, world);
  const holder = new LogInventory(replica, fenced, votes.record.lost);
  const rebuilder: Rebuilder = new Rebuilder(member, {
    engine,
    votes,
    history: repairHistory,
    disk: fenced.disk,
    holder,
  });
  if (start === "new") bootstrap(engine, expected);
  const snapshots = newSnapshots(member, engine, directory, fenced);
  const receiver = newReceiver(replica, engine.inbox, snapshots, {
    lineage: member.lineage,
    tailLost: () => rebuilder.tailLost(),
  });
  const network = world.connect?.(receiver, new MemberPeerService(member, holder)) ?? LONE_NETWORK;
  const requests = new Reconfiguration(
    replica,
    (change, waiter, isChecked) => proposeMemberChange(replica, change, waiter, isChecked),
    world.replaced?.newWriteProbe(replica) ?? new WriteProbe(replica, () => member.health.report),
    () => rootToken(member),
  );
  member.start({
    startEngine: (metronome) => engine.start(network.transport, snapshots, metronome),
    engine,
    network,
    changes: raftChanges(replica, engine),
    requests,
    initial: expected,
    jobs: [rebuilder, notice],
    guard,
  });
  return member;
}

/**
 * Refuses to start a new cluster history while the old cluster is still running. Returns the lineage once it is
 * durable.
 */
async function checkHistory(
  { log, directory, state, start }: Recovered,
  options: MemberOptions,
  { peers, disk, digest, random }: World,
): Promise<MemberParts["lineage"]> {
  if (peers === undefined) return undefined;
  const { membership } = state;
  const asker = { peers, membership, self: rejoiningOf({ membership, options }) };
  if (start === "restart" && options.forceNewCluster === true)
    await refuseSecondCluster(asker, votersBeforeForce(log, state));
  const file = new LineageFile(directory, diskBeside(log, disk), digest);
  const stored = await file.read();
  if (stored !== undefined) return { file, known: stored };
  if (start === "restart" && !hasNeverHadLeader(log)) return { file, known: newLineage(Origin.Inherited) };
  const known =
    start === "join" || start === "rebuild"
      ? newLineage(Origin.Unknown)
      : initialLineage(log, state, digest, random);
  await file.write(known);
  return { file, known };
}

/** With --force-new-cluster, modifies the log. Otherwise rejects if the cluster has been restored without this member. */
async function prepareRestart(
  { log, directory, start, state, votes }: Recovered,
  options: MemberOptions,
  { logger, peers, digest }: World,
): Promise<void> {
  const { membership } = state;
  const isForced = options.forceNewCluster === true;
  if (isForced) {
    forceNewCluster(log, state, directory, logger);
    await votes.update({ members: [], membersIndex: log.raft.lastIndex() }).catch(cannotOpen(directory));
  } else
    logger.info("restarting local member", {
      "cluster-id": hexId(membership.clusterId),
      "local-member-id": hexId(membership.localId),
      "commit-index": log.hardState?.commit ?? 0,
    });
  if (start === "rebuild" || votes.record.membersIndex > state.applied)
    membership.remembered = votes.record.members;
  if (isForced || peers === undefined) return;
  const replaced = await findRestore(membership, { peers, digest }, RESTORE_QUESTION_MILLIS);
  if (replaced !== undefined) throw replaced;
}

function newEngine(
  member: Member,
  state: RecoveredState,
  { votes, guard }: { votes: VoteKeeper; guard: DirectoryGuard },
  world: World,
): RaftEngine {
  const { replica } = member;
  const { log, counters, options } = replica;
  const { lost, members } = votes.record;
  return new RaftEngine(
    {
      id: replica.localId,
      storage: log.raft,
      writer: log.writer,
      gate: guard,
      memory: member.health.memory ?? NO_MEMORY_PRESSURE,
      conditions: replica.conditions,
      counters,
      successor: () => member.health.succession.best(),
      entryBytesMax: () => replica.memory.limits.entryBytesMax,
      aheadBytesMax: () =>
        Math.min(
          (world.logLimits ?? LOG_LIMITS).aheadBytesMax,
          AHEAD_MEMORY_SHARE * (options.memory?.limitBytes ?? Number.POSITIVE_INFINITY),
        ),
      clock: world.clock,
      random: (bound) => world.random.below(bound),
      logger: world.raftLogger ?? world.logger,
      hardState: log.hardState,
      confState: state.confState,
      applied: state.applied,
      votes,
      lost: lost && {
        end: () => (replica.conditions.has("rebuilding") ? lost : undefined),
        voters: members.filter(({ isLearner }) => !isLearner).map(({ id }) => id),
      },
      history: {
        state: replica.membership,
        crc32: (bytes) => world.digest.crc32(bytes),
        onFork: forkReporter(replica),
      },
      heartbeatMillis: options.heartbeatMillis,
      electionTicks: electionTicks(options),
      preVote: options.preVote,
      initialTickAdvance: options.initialElectionTickAdvance,
      earlyCommit: options.earlyCommit,
      rules: rulesOf(options),
      replaced: world.replaced,
      requestTimeoutMillis: requestTimeoutMillis(options),
      nextId: () => replica.proposer.nextRequestId(),
      onPaused: (millis) => member.leases.paused(millis),
      onFlushed: (millis, writtenMillis) => {
        replica.timings.flushed(millis, writtenMillis);
        replica.slowLog.flushed(millis);
        member.health.flushed(millis);
      },
    },
    member,
  );
}

function newSnapshots(
  { replica, health }: Member,
  engine: RaftEngine,
  directory: string,
  { disk, digest, random }: World,
): PeerSnapshots {
  return new PeerSnapshots({
    replica,
    disk,
    digest,
    directory,
    admit: (from, index) => health.memory?.admitSnapshot(from, index) ?? Promise.resolve(),
    seed: () => random.below(2 ** 31),
    raft: {
      step(message) {
        if (replica.membership.isRemoved(message.from)) return "removed";
        engine.inbox.receive(message);
        return undefined;
      },
      confState: () => engine.confState,
      pendingSnapshotIndex: () => engine.pendingSnapshotIndex,
      reportSnapshot: (id, failed, sentIndex) => engine.inbox.reportSnapshot(id, failed, sentIndex),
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
