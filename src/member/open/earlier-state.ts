// A start that serves less than its files prove was acknowledged is a restore: it raises the revision and marks it as
// compacted, so that no revision is given out twice, and every watcher lists again. The restore note must be durable
// before the log's start removes that proof.
import { type Index, revision, type Term } from "../../base/brand.ts";
import { copyBytes } from "../../base/bytes.ts";
import { EMPTY_CONF_STATE } from "../../core/raft/message.ts";
import type { LogSource } from "../../storage/log/contract.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import type { Log } from "../../storage/log/log.ts";
import { isSkipped, type SkippedEntry } from "../apply/skipped-entries.ts";
import { confStateToBytes } from "../checkpoint/conf-state.ts";
import { encodeTables } from "../checkpoint/tables.ts";
import { type RestoreNote, restoreNoteName, restoreNotesIn } from "../directory/restore-note.ts";
import { revisionAbove, revisionByClock } from "../membership/restored-revision.ts";
import { replayer } from "../snapshot/replayer.ts";
import { reclaimStore } from "../upkeep/reclaim-store.ts";
import type { World } from "../world.ts";
import type { OpenedLog, RecoveredState } from "./assembly.ts";

/** The member from which the files were copied may have gone on to further terms, and none must equal the new one. */
const TERM_STEP = 100;

/** `finish` is called when the log has started. */
type Restore = { finish(): Promise<RecoveredState> };

/** Returns undefined for an ordinary start. Otherwise it applies the whole log to `state`. */
export async function beginRestore(
  { log, directory }: OpenedLog,
  state: RecoveredState,
  skipped: readonly SkippedEntry[],
  { disk, clock, logger }: World,
): Promise<Restore | undefined> {
  const notes = restoreNotesIn(await disk.list(directory));
  const [note] = notes;
  const unfinished = note?.raisedTo === undefined ? note : undefined;
  // A checkpoint below the revision of a note is that of a copy from before that restore.
  const isBehindNote = state.store.currentRevision < (note?.raisedTo ?? 0);
  if (unfinished === undefined && !isBehindNote && !log.damageAtOpen.isEarlierCopy) return undefined;
  await applyAll(log, state, skipped);
  if (!state.membership.isSingle)
    throw new CorruptionError(
      directory,
      0,
      "the log lacks acknowledged writes, which another member may have",
    );
  const pathOf = (note: RestoreNote): string => `${directory}/${restoreNoteName(note)}`;
  const known = state.store.currentRevision;
  const begun = unfinished ?? { endedAt: known, raisedTo: undefined };
  await (await disk.open(pathOf(begun), "write")).close();
  await disk.syncDirectory(directory);
  return {
    async finish() {
      const millis = Math.floor(clock.wall());
      const highest = Math.max(known, ...notes.map(({ raisedTo = 0 }) => raisedTo));
      const raisedTo = revision(revisionByClock(highest, millis) ?? revisionAbove(highest, millis));
      state.store.raise(raisedTo);
      const raised = await install(log, state);
      await disk.rename(pathOf(begun), pathOf({ ...begun, raisedTo }));
      await disk.syncDirectory(directory);
      logger.warn("this member has started without some acknowledged writes, and has raised its revision", {
        path: directory,
        "last-revision": begun.endedAt,
        revision: raisedTo,
        "next-step": "if this directory is not a copy, check the disk. Then run cairn doctor",
      });
      return raised;
    },
  };
}

/** A single member commits every entry of its log. */
function applyAll(log: Log, state: RecoveredState, skipped: readonly SkippedEntry[]): Promise<void> {
  const apply = replayer(state, state.store, log.values);
  return log.replay(
    (state.applied + 1) as Index,
    log.raft.lastIndex(),
    (index, term, type, data, file, offset) => {
      // A compare reads through the same cache, and may overwrite these bytes.
      const entry = { index, term, type, data: copyBytes(data) };
      if (!isSkipped(skipped, entry)) apply(entry, file, offset);
    },
  );
}

/**
 * No entry leads to the raised state, so it replaces the log as a snapshot of a new term. No later start then falls back
 * to an earlier checkpoint, and a new member gets the snapshot instead of the entries.
 */
async function install(log: Log, state: RecoveredState): Promise<RecoveredState> {
  const index = (log.raft.lastIndex() + 1) as Index;
  const term = ((log.hardState?.term ?? 0) + TERM_STEP) as Term;
  const confState = { ...EMPTY_CONF_STATE, voters: [state.membership.localId] };
  const source: LogSource = {
    store: reclaimStore(state.store),
    appliedIndex: index,
    checkpoint: () => ({
      appliedIndex: index,
      appliedTerm: term,
      confState: confStateToBytes(confState),
      tables: encodeTables(state),
      image: state.store.checkpoint(),
    }),
  };
  await log.installSnapshot({ index, term, runs: [] }, source);
  log.writer.append([], { term, vote: 0n, commit: index });
  log.writer.flushSync();
  return { ...state, confState, applied: index };
}
