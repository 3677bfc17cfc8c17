// A member without a quorum may be the last copy of acknowledged changes that it can no longer commit. For a client's
// snapshot, its whole log is applied to a copy of its state. The member's own state must never get those entries, because the
// other members may be alive, and replace them.
import { assert } from "../../base/assert.ts";
import type { Index } from "../../base/brand.ts";
import { Restorer } from "../../core/mvcc/restorer.ts";
import { leaseSecondsMin } from "../options.ts";
import { repeatWhileCold } from "../reads/retry-later.ts";
import type { Replica } from "../replica.ts";
import { backendTables, type StoppedState } from "./backup.ts";
import { replayer } from "./replayer.ts";
import { attachLeases, smallTables } from "./small-tables.ts";

type Parts = Pick<
  Replica,
  "engine" | "appliedWaits" | "log" | "store" | "applyContext" | "reader" | "clock" | "timeBudget" | "options"
>;

/** The last entry that a snapshot must include although the member cannot apply it; undefined if there is none. */
export function lastStrandedIndex({ engine, appliedWaits, log }: Parts): Index | undefined {
  const { raft } = engine;
  // A sole voter is its own quorum.
  if (raft === undefined || engine.canReadNow) return undefined;
  const { overdue } = appliedWaits;
  const lacksQuorum = engine.isLeader
    ? !engine.isActive || (overdue.term === engine.term && overdue.index > engine.committedIndex)
    : !raft.hasActiveLeader && !raft.isHandingOver;
  if (!lacksQuorum) return undefined;
  // A leader's snapshot is replacing the log.
  if (log.raft.firstIndex() > engine.appliedIndex + 1) return undefined;
  const last = log.raft.lastIndex();
  return last > engine.appliedIndex ? last : undefined;
}

/**
 * Returns the state after entry `lastIndex`, or undefined if the member finds a leader meanwhile. The caller must pin the
 * log's files first. Rejects if an entry cannot be read or applied. The state knows the client's simple `token`, unless an
 * entry has revoked it.
 */
export async function survivorState(
  parts: Parts,
  lastIndex: Index,
  seed: number,
  token: string | undefined,
): Promise<StoppedState | undefined> {
  const { engine, log, reader, timeBudget } = parts;
  const lastTerm = Number(log.raft.term(lastIndex));
  const first = engine.appliedIndex + 1;
  const { tables, store } = await copyState(parts, seed);
  if (token !== undefined) parts.applyContext.access.tokens.copyTo(tables.access.tokens, token);
  const apply = replayer(tables, store, reader);
  const step = (index: Index): boolean => {
    if (lastStrandedIndex(parts) === undefined || log.raft.term(lastIndex) !== lastTerm) return false;
    const entries = log.raft.entries(index, (index + 1) as Index, 0);
    if (typeof entries === "string") return false;
    const { file, offset } = log.writer.locationOf(index);
    apply(entries[0]!, file, offset);
    return true;
  };
  for (let index = first; index <= lastIndex; index++)
    if (!(await repeatWhileCold(() => timeBudget.run("backup", () => step(index as Index)))))
      return undefined;
  return { tables, store, reader, lastIndex, lastTerm };
}

/** Captures the state before its first pause, as a checkpoint does. */
async function copyState(parts: Parts, seed: number): Promise<Pick<StoppedState, "tables" | "store">> {
  const { store, engine, applyContext, timeBudget, clock, options } = parts;
  const rows = backendTables({ ...applyContext, applyContext, engine });
  const image = store.checkpoint();
  const restorer = new Restorer({ seed });
  const copyBlock = (): boolean => {
    const block = image.next();
    return block !== undefined && restorer.push(block);
  };
  try {
    while (await timeBudget.run("backup", copyBlock));
  } finally {
    image.cancel();
  }
  const restored = restorer.finish();
  assert(restored.ok, "the image of a running store is valid");
  const { clusterId, localId } = applyContext.membership;
  const { learnersMax } = options;
  const tables = await smallTables(rows, {
    clusterId,
    localId,
    learnersMax,
    leaseSecondsMin: leaseSecondsMin(options),
    clock,
  });
  await attachLeases(tables.lessor, restored.store, clock);
  return { tables, store: restored.store };
}
