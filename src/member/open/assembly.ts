// The steps that both engines share when opening a member: open the log, load the checkpoint, and create the member's
// components.

import { type Index, index } from "../../base/brand.ts";
import { FormatError } from "../../base/format-error.ts";
import { HeldMemory, memoryShare } from "../../base/held-memory.ts";
import { keyFromBytes } from "../../base/key.ts";
import { noEntry } from "../../core/apply/applier.ts";
import type { ApplyContext } from "../../core/apply/context.ts";
import { OpCounts } from "../../core/apply/op-counts.ts";
import { ResponseBudget } from "../../core/apply/response-budget.ts";
import { AccessControl } from "../../core/auth/access-control.ts";
import { Alarms } from "../../core/cluster/alarms.ts";
import type { Membership } from "../../core/cluster/membership.ts";
import { Lessor } from "../../core/lease/lessor.ts";
import { Restorer } from "../../core/mvcc/restorer.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import { Store } from "../../core/mvcc/store.ts";
import { type ConfState, EMPTY_CONF_STATE } from "../../core/raft/message.ts";
import { WatchHub } from "../../core/watch/hub.ts";
import { silentMetrics } from "../../ports/metrics.ts";
import { Metronome } from "../../ports/metronome.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import { LogOpenError } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import { type Log, type LogOptions, openLog } from "../../storage/log/log.ts";
import { fencedDisk } from "../../storage/log/repair/file-names.ts";
import { confStateFromBytes } from "../checkpoint/conf-state.ts";
import { restoreTables, type Tables } from "../checkpoint/tables.ts";
import { setAsideDirectory } from "../damage/rebuild/set-aside.ts";
import { isOverlaid } from "../directory/start-stamp.ts";
import { Member, type MemberParts } from "../member.ts";
import { checkVersion } from "../membership/version-monitor.ts";
import { entryLimits, leaseSecondsMin, type MemberOptions } from "../options.ts";
import { claimFromEtcd } from "../snapshot/etcd-claim.ts";
import { eventEncoder } from "../watch/event-encoder.ts";
import type { World } from "../world.ts";

/** A member with a small memory limit holds fewer cold values. */
const COLD_MEMORY_SHARE = 1 / 16;
/** Small values leave several times their size as garbage, so this much of the limit counts only in part. */
const TIGHT_MEMORY_BYTES = 224 << 20;

/** The log and the member's other long jobs share the time budget. */
export type OpenedLog = { readonly log: Log; readonly directory: string; readonly timeBudget: TimeBudget };

/** Opens the log and builds a member on it. Closes the log if that fails. */
export async function openOnLog(
  options: MemberOptions,
  world: World,
  build: (opened: OpenedLog) => Promise<Member>,
  tolerates?: LogOptions["tolerates"],
): Promise<Member> {
  const { clock, digest, logger } = world;
  // Placeholders that are replaced by the member's handlers once the member exists.
  const handlers = { spaceChanged: (_full: boolean): void => {}, fatal: world.onFatal };
  const directory = logDirectory(options.dataDirectory, options.walDirectory);
  const limits = world.logLimits ?? LOG_LIMITS;
  const memoryBytes = (): number => options.memory?.limitBytes ?? Number.POSITIVE_INFINITY;
  const timeBudget = new TimeBudget(clock);
  const logOptions: LogOptions = {
    directory,
    disk: world.disk,
    clock,
    timeBudget,
    digest,
    logger,
    expected: undefined,
    tolerates,
    isOverlaid: await isOverlaid(world.disk, directory),
    setAside: world.journal === undefined ? setAsideDirectory(options) : undefined,
    cpu: world.cpu,
    limits: {
      ...limits,
      ...entryLimits(options),
      get cacheBytesMax() {
        return Math.min(limits.cacheBytesMax, LOG_LIMITS.cacheBytesMax * memoryShare(memoryBytes()));
      },
      get coldBytesMax() {
        const spare = Math.max(memoryBytes() - TIGHT_MEMORY_BYTES, memoryBytes() / 8);
        return Math.min(limits.coldBytesMax, COLD_MEMORY_SHARE * spare);
      },
    },
    onFatal: (error) => handlers.fatal(error),
    onSpace: (full) => handlers.spaceChanged(full),
  };
  const log = await openLog(logOptions, () => claimFromEtcd(directory, options, world));
  try {
    const member = await build({ log, directory, timeBudget });
    handlers.spaceChanged = (full) => member.health.disk.changed(full);
    handlers.fatal = (error) => member.replica.fatal(error);
    return member;
  } catch (error) {
    // Close the log to release the directory for the next attempt. Errors are ignored, so that the original error is
    // reported.
    await log.close().catch(() => undefined);
    throw error;
  }
}

/**
 * The disk for all files that a member writes after its log has started. No background job may bring a deleted directory
 * back, or change one that has taken its place.
 */
export function diskBeside(log: Log, disk: World["disk"]): World["disk"] {
  return fencedDisk(disk, () => log.repair.names.isOwnDirectory());
}

type GivenParts = Pick<
  MemberParts,
  | "options"
  | "log"
  | "timeBudget"
  | "lineage"
  | "skippedEntries"
  | "firstRequestId"
  | "onFatal"
  | "takeCopy"
  | "recovery"
  | "repairHistory"
>;

export function newMember(state: RecoveredState, world: World, given: GivenParts): Member {
  const { clock, digest, logger, passwords, signedTokens } = world;
  const clientMemory = world.clientMemory ?? new HeldMemory();
  return new Member({
    ...given,
    ...partsOf(state, given.options, given.log, clientMemory),
    clock,
    metronome: world.metronome ?? new Metronome(clock),
    digest,
    logger,
    passwords,
    signedTokens,
    clientMemory,
    auditExpiries: world.auditExpiries,
    leaseTime: world.replaced?.newLeaseTime(clock),
    cpu: world.cpu,
    hasJournal: world.journal !== undefined,
    hub: new WatchHub(state.store, eventEncoder(state.store, given.log.values), newSlotList(), clientMemory),
    random: (bound) => world.random.below(bound),
    metrics: world.metrics ?? silentMetrics,
  });
}

export type RecoveredState = Tables & {
  readonly store: Store;
  readonly confState: ConfState;
  readonly applied: Index;
};

/**
 * Reads the newest checkpoint, if any. The engine delivers later entries once they are known to be committed. `imported`
 * is the store from which this start has just written the checkpoint.
 */
export async function recoverState(
  log: Log,
  membership: Membership,
  options: MemberOptions,
  world: World,
  imported?: Store,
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
  // The next start depends on the image, so its checksums are verified even if the store is at hand.
  if (imported !== undefined) for await (const _ of log.imageChunks());
  const store = imported ?? (await readStore(log, seed, options));
  log.requireFilesOf(store);
  try {
    restoreTables(meta.tables, tables, world.clock.now());
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    unusableCheckpoint(options, `the last checkpoint cannot be used: ${error.message}`);
  }
  checkVersion(options.serverVersion, membership.version);
  store.forEachLeased((key, lease) => {
    if (lessor.lookup(lease) !== undefined) lessor.attach(lease, keyFromBytes(key));
  });
  return { ...tables, store, confState: confStateFromBytes(meta.confState), applied: meta.appliedIndex };
}

async function readStore(log: Log, seed: number, options: MemberOptions): Promise<Store> {
  const restorer = new Restorer({ seed });
  for await (const chunk of log.imageChunks()) if (!restorer.push(chunk)) break;
  const restored = restorer.finish();
  if (!restored.ok) unusableCheckpoint(options, restored.problem);
  return restored.store;
}

function unusableCheckpoint({ dataDirectory, walDirectory }: MemberOptions, problem: string): never {
  const path = logDirectory(dataDirectory, walDirectory);
  throw new LogOpenError("corrupt", path, `${path}: ${problem}; restore this member from a snapshot`);
}

function partsOf(
  state: RecoveredState,
  options: MemberOptions,
  log: Log,
  memory: HeldMemory,
): Pick<MemberParts, "store" | "lessor" | "membership" | "applyContext"> {
  const { store, lessor, membership, alarms, access } = state;
  const applyContext: ApplyContext = {
    store,
    reader: log.values,
    lessor,
    membership,
    alarms,
    access,
    quotaBytes: options.quotaBytes,
    changed: newSlotList(),
    counts: new OpCounts(),
    budget: new ResponseBudget(memory),
    scratch: newSlotList(),
    entry: noEntry(0),
  };
  return { store, lessor, membership, applyContext };
}
