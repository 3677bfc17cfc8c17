// Opens a member as a replica of a journal. A damaged directory is rebuilt instead of rejected.

import { type ClusterId, type MemberId, memberId } from "../../base/brand.ts";
import { utf8ToBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { Membership } from "../../core/cluster/membership.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Journal, JournalIdentity } from "../../ports/journal.ts";
import { CorruptionError, LogOpenError } from "../../storage/log/errors.ts";
import { readSkipped } from "../apply/skipped-entries.ts";
import { isDamage } from "../damage/rebuild/damaged-log.ts";
import { RepairHistory } from "../damage/repair/repair-history.ts";
import { stampStart } from "../directory/start-stamp.ts";
import { writeJournalFile } from "../journal/directory.ts";
import { joinJournal, random64, requireVerifiable, resetDirectory } from "../journal/first-contact.ts";
import { JournalEngine } from "../journal/journal-engine.ts";
import { Marks } from "../journal/marks.ts";
import { decodeEnvelope } from "../journal/messages.ts";
import { Registry, replicaRequests } from "../journal/registry.ts";
import { shortHash } from "../journal/row.ts";
import { JournalSnapshots } from "../journal/snapshots.ts";
import type { Member } from "../member.ts";
import { advice, CannotContinueError, ReopenError } from "../membership/advice.ts";
import { LONE_NETWORK } from "../network/network.ts";
import type { TransportReceiver } from "../network/transport.ts";
import type { MemberOptions } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { World } from "../world.ts";
import { diskBeside, newMember, type OpenedLog, openOnLog, recoverState } from "./assembly.ts";
import { MemberPeerService } from "./peer-service.ts";

/** Resolves before the replica has caught up. Rejects with a CannotContinueError or a LogOpenError. */
export async function openJournalMember(
  journal: Journal,
  options: MemberOptions,
  world: World,
): Promise<Member> {
  if (options.walDirectory !== "")
    throw new CannotContinueError("cannot use the journal", {
      error: "--wal-dir is not supported on a replica: use --data-dir",
    });
  const identity = await joinJournal(journal, options.dataDirectory, world, options.mayCreateJournal);
  const open = () =>
    openOnLog(options, world, (opened) => start(opened, { journal, identity }, options, world));
  try {
    return await open();
  } catch (error) {
    if (!(error instanceof LogOpenError && (await isDamage(error, world.disk)))) throw error;
    world.logger.warn("found damaged data", { path: error.path, reason: error.message });
    await resetDirectory(options.dataDirectory, identity, "damaged", world);
    return open();
  }
}

export function replicaId(clusterId: bigint, name: string, digest: Digest): MemberId {
  return memberId(shortHash({ hash: digest.sha256(utf8ToBytes(`${hexId(clusterId)} ${name}`)) }));
}

type Joined = { readonly journal: Journal; readonly identity: JournalIdentity };

async function start(
  { log, directory, timeBudget }: OpenedLog,
  { journal, identity }: Joined,
  options: MemberOptions,
  world: World,
): Promise<Member> {
  const { digest, random } = world;
  const disk = diskBeside(log, world.disk);
  const clusterId = identity.clusterId as ClusterId;
  const localId = replicaId(clusterId, options.name, digest);
  await requireVerifiable(log, { journal, identity }, options.dataDirectory, world);
  const state = await recoverState(log, new Membership(clusterId, localId, 0), options, world);
  if (log.hardState === undefined && log.checkpointMeta === undefined) log.dropEntriesWithoutHardState();
  await log.start({ clusterId, memberId: localId });
  await stampStart(directory, options, world);
  const onCorruption = (error: Error): void => endDamaged(member, identity, error, { ...world, disk });
  const member: Member = newMember(state, world, {
    options,
    log,
    timeBudget,
    lineage: undefined,
    skippedEntries: await readSkipped(disk, options.dataDirectory),
    // Use random request ids. etcd derives them from 16 bits of the member id and the time, and two processes can share
    // both.
    firstRequestId: random64(random) >> 1n,
    takeCopy: (why) => onCorruption(new Error(why)),
    recovery: undefined,
    repairHistory: await RepairHistory.read(options.dataDirectory, disk, world.clock),
    onFatal: (error) => {
      const cause = error.cause ?? error;
      if (cause instanceof CorruptionError) onCorruption(cause);
      else {
        member.stop();
        world.onFatal(error);
      }
    },
  });
  const { replica } = member;
  const marks = new Marks(random64(random), world.logger);
  const registry = new Registry(replica, marks.own);
  const seed = (): number => random.below(2 ** 31);
  const snapshots = new JournalSnapshots({
    replica,
    journal,
    disk,
    digest,
    directory,
    seed,
    logBytesMin: world.journalSnapshotBytes,
  });
  const engine = new JournalEngine(
    { replica, journal, identity, marks, hasher: digest, random, registry, snapshots },
    member,
  );
  const network =
    world.connect?.(newReceiver(replica, engine, marks), new MemberPeerService(member)) ?? LONE_NETWORK;
  member.start({
    startEngine: (metronome) => engine.start(metronome),
    engine,
    network,
    changes: registry,
    requests: replicaRequests(replica),
    initial: [],
    skippedUrls: options.peerUrls,
  });
  return member;
}

/** Damage on one replica's disk raises no cluster alarm, because the replica rebuilds its data when it is reopened. */
function endDamaged(
  member: Member,
  identity: JournalIdentity,
  error: Error,
  { disk, clock, onFatal }: World,
): void {
  const { stopped, options } = member.replica;
  if (stopped) return;
  member.stop();
  const why =
    error instanceof CorruptionError
      ? `${error.path}, offset ${error.offset}: ${error.reason}`
      : error.message;
  const end = (Kind: typeof CannotContinueError, step: string): void =>
    clock.endOfTurn(() => onFatal(new Kind("this replica's local data is damaged", advice(why, [step]))));
  writeJournalFile(disk, options.dataDirectory, { ...identity, isDamaged: true }).then(
    () => end(ReopenError, "restart the replica: it rebuilds from the journal"),
    () =>
      end(CannotContinueError, "start the replica with an empty --data-dir: it rebuilds from the journal"),
  );
}

function newReceiver(replica: Replica, engine: JournalEngine, marks: Marks): TransportReceiver {
  return {
    clusterId: replica.membership.clusterId,
    localId: replica.localId,
    serverVersion: replica.options.serverVersion,
    lineage: marks,
    isRemoved: () => false,
    receive(message) {
      try {
        const envelope = decodeEnvelope(message);
        if (envelope !== undefined) engine.receive(envelope);
      } catch (error) {
        // A row may be half applied, so closing the connection is not enough.
        replica.fatal(error);
      }
      return undefined;
    },
    receiveSnapshot: () => Promise.reject(new Error("a replica loads its snapshots from the journal")),
    reportConnected: (id) => engine.reportConnected(id),
    reportUnreachable: (id) => engine.reportUnreachable(id),
    reportSnapshot() {},
  };
}
