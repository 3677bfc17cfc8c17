// Opens a member on its data directory: from the newest checkpoint and the log after it, or as a first start. Invalid
// directories are rejected before anything in them is changed.

import { utf8ToBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { newLineage, Origin } from "../../core/cluster/lineage.ts";
import { type ClusterMember, Membership } from "../../core/cluster/membership.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Logger } from "../../ports/logger.ts";
import { encodeMember } from "../../storage/etcdfile/member-json.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import type { Log } from "../../storage/log/log.ts";
import { RaftEngine } from "../consensus/raft-engine.ts";
import { forkReporter, newReceiver } from "../consensus/receiver.ts";
import { rootToken } from "../grant-token.ts";
import type { Member, MemberParts } from "../member.ts";
import { rejoiningOf } from "../membership/advice.ts";
import { forceNewCluster, votersBeforeForce } from "../membership/force-new-cluster.ts";
import { type InitialCluster, newCluster } from "../membership/initial-cluster.ts";
import { hasNeverHadLeader, initialLineage, LineageFile } from "../membership/lineage-file.ts";
import { proposeMemberChange, raftChanges } from "../membership/member-change.ts";
import { Reconfiguration } from "../membership/reconfiguration.ts";
import { refuseSecondCluster } from "../membership/second-cluster.ts";
import { LONE_NETWORK } from "../network/network.ts";
import { type MemberOptions, requestTimeoutMillis } from "../options.ts";
import { RepairHistory } from "../repair/history.ts";
import type { Replica } from "../replica.ts";
import { etcdRequestId } from "../request.ts";
import { moveOldSkipFile, readSkipped } from "../skipped-entries.ts";
import { importEtcdDirectory } from "../snapshot/import-etcd.ts";
import { PeerSnapshots } from "../snapshot/peer-snapshots.ts";
import { refuseGardenerVolume, refuseIncomplete, refuseReplica } from "../start-check.ts";
import { stampStart } from "../start-stamp.ts";
import type { World } from "../world.ts";
import { newMember, openOnLog, type RecoveredState, recoverState } from "./assembly.ts";
import { refuseNewerFormats } from "./formats.ts";
import { openJournalMember } from "./open-journal.ts";
import { MemberPeerService } from "./peer-service.ts";

/** Thrown when the directory exists but has no durable data, because an earlier first start was interrupted. */
export class NoDataError extends Error {
  override readonly name = "NoDataError";
}

/** Opens, recovers and starts a member. A single member is the leader when this resolves. */
export async function openMember(options: MemberOptions, world: World): Promise<Member> {
  await refuseNewerFormats(options, world);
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
  await importEtcdDirectory(directory, options, world);
  return openOnLog(options, world, (log) => openOn(log, directory, options, world));
}

async function openOn(log: Log, directory: string, options: MemberOptions, world: World): Promise<Member> {
  const { clock, digest, logger } = world;
  await moveOldSkipFile(world.disk, options.dataDirectory);
  const skippedEntries = await readSkipped(world.disk, options.dataDirectory);
  const initial = initialCluster(options, digest);
  const identity = log.identity ?? { memberId: initial.localId, clusterId: initial.clusterId };
  const fresh = log.hardState === undefined && log.checkpointMeta === undefined;
  if (fresh && options.initialCluster === undefined && options.mayBeginAlone === false) {
    throw new NoDataError(`${directory} contains no data yet`);
  }
  const state = await recoverState(
    log,
    new Membership(identity.clusterId, identity.memberId, options.learnersMax),
    options,
    world,
  );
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
  const firstRequestId = etcdRequestId(identity.memberId, clock.wall());
  const member = newMember(state, world, {
    options,
    log,
    lineage,
    skippedEntries,
    firstRequestId,
    onFatal: world.onFatal,
    takeCopy: (why) => world.onFatal(new Error(why)),
    repairHistory: await RepairHistory.read(options.dataDirectory, world.disk, world.clock),
  });
  const { replica } = member;
  const engine = newEngine(member, state, options, world);
  if (fresh && initial.kind === "new") bootstrap(engine, initial.members);
  const snapshots = newSnapshots(replica, engine, directory, world);
  const receiver = newReceiver(replica, engine, snapshots, member.lineage);
  const network = world.connect?.(receiver, new MemberPeerService(member)) ?? LONE_NETWORK;
  const requests = new Reconfiguration(
    replica,
    (change, waiter) => proposeMemberChange(replica, change, waiter),
    () => rootToken(member),
  );
  member.start({
    startEngine: () => engine.start(network.transport, snapshots),
    engine,
    network,
    changes: raftChanges(replica, engine),
    requests,
    initial: initial.members,
  });
  return member;
}

type Opened = {
  readonly log: Log;
  readonly directory: string;
  readonly state: RecoveredState;
  readonly start: InitialCluster["kind"] | "restart";
};

/**
 * Refuses to start a new cluster history while the old cluster is still running. Returns the lineage once it is
 * durable.
 */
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

/** Logs a restart with etcd's messages. With --force-new-cluster, modifies the log first. */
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
      history: {
        state: replica.membership,
        crc32: (bytes) => world.digest.crc32(bytes),
        onFork: forkReporter(replica),
      },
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
      confState: () => engine.confState,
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
