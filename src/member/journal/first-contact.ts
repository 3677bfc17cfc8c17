// Determines at startup which journal a data directory belongs to. If the database is empty, creates the journal, but
// only if the directory is empty too. Otherwise the database has lost its content or is the wrong database.
import { sh } from "../../base/shell.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { sleep } from "../../ports/clock.ts";
import { type Journal, JournalError, type JournalIdentity } from "../../ports/journal.ts";
import type { Random } from "../../ports/random.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import type { Log } from "../../storage/log/log.ts";
import { recover } from "../../storage/log/recovery/copy.ts";
import { RepairHistory } from "../damage/repair/repair-history.ts";
import { layoutOf } from "../directory/start-check.ts";
import { advice, CannotContinueError } from "../membership/advice.ts";
import type { World } from "../world.ts";
import { backoffMillis } from "./backoff.ts";
import { hasFewerEntries, rowStatus } from "./chain.ts";
import { readJournalFile, type SetAsideReason, setAside, writeJournalFile } from "./directory.ts";
import { storedPosition } from "./local-log.ts";
import { firstRow } from "./row.ts";

/** A starting replica cannot know how long the database has been failing. It begins with waits of about a second. */
const ASSUMED_OUTAGE_MILLIS = 5000;
/**
 * Creating the journal may take several attempts: it fails if another replica creates it concurrently, and that
 * replica's journal may then be lost in a failover.
 */
const CREATIONS_MAX = 5;

export function random64(random: Random): bigint {
  return new DataView(Uint8Array.from(random.bytes(8)).buffer).getBigUint64(0);
}

/** Waits for the database. On return, the data directory is either empty or belongs to the returned journal. */
export async function joinJournal(
  journal: Journal,
  data: string,
  world: World,
  mayCreate = true,
): Promise<JournalIdentity> {
  const { disk } = world;
  const file = await readJournalFile(disk, data);
  const layout = await layoutOf(disk, data, "");
  if (file === undefined && layout.format !== undefined)
    throw refusal(`${data} contains the data of a member of a Raft cluster`, [
      "give the replica an empty --data-dir, also if this is a replica that has lost its file member/journal",
      "to move that cluster's data into the journal: etcdctl snapshot save FILE, then cairn journal import FILE",
    ]);
  const hasData = (): Promise<boolean> =>
    layout.format === undefined ? Promise.resolve(false) : holdsEntries(data, world);
  const found = await retryUntilReachable(world, async () => {
    const page = await journal.read(0, 1);
    return page?.identity ?? (!mayCreate || (await hasData()) ? undefined : create(journal, world));
  });
  if (found === undefined && !(await hasData()))
    throw new CannotContinueError(
      "cannot use the journal",
      advice(
        "--initial-cluster-state is existing, but the database contains no journal. Nothing was changed",
        [
          "check --journal-url and --journal-schema",
          "if the database has lost its content: run cairn journal recover --data-dir on a replica that has data, or cairn journal import on a backup",
          "only to create an empty cluster: start once with --initial-cluster-state=new",
        ],
      ),
    );
  const own = file === "unreadable" ? undefined : file;
  const isForeign = own !== undefined && own.clusterId !== found?.clusterId;
  if (found === undefined || (isForeign && (await hasData()))) {
    const there =
      found === undefined ? "no journal" : `the journal of another cluster, ${hexId(found.clusterId)}`;
    throw refusal(`${data} contains a replica's data, but the database contains ${there}`, [
      "check --journal-url and --journal-schema",
      found === undefined
        ? `if the database has lost its content: ${sh`cairn journal recover --data-dir ${data}`}`
        : "if the database lost its content and a new replica created a cluster in it: stop that replica, run cairn journal " +
          `${sh`recover --data-dir ${data} --journal-schema NEW`}, and start the old replicas with that schema`,
      `only if you do not need this data, which may be the last copy: move ${data} away`,
    ]);
  }
  if (file === undefined) await writeJournalFile(disk, data, found);
  else if (own === undefined) await resetDirectory(data, found, "damaged", world);
  else if (isForeign || own.generation < found.generation)
    await resetDirectory(data, found, "replaced", world);
  else {
    // If the directory's generation is later than the database's, the engine raises the alarm that stops the cluster.
    const identity = { clusterId: own.clusterId, generation: own.generation };
    if (own.isDamaged || layout.problem !== undefined) await resetDirectory(data, identity, "damaged", world);
    return identity;
  }
  return found;
}

/** Rejects if the journal can neither confirm nor contradict the log's last row. The engine handles all other cases. */
export async function requireVerifiable(
  log: Log,
  { journal, identity }: { readonly journal: Journal; readonly identity: JournalIdentity },
  data: string,
  world: World,
): Promise<void> {
  const position = storedPosition(log);
  if (position === undefined) return;
  const page = await retryUntilReachable(world, () => journal.read(position.seq, 1));
  if (page?.identity.clusterId !== identity.clusterId || page.identity.generation !== identity.generation)
    return;
  const index = Math.max(log.hardState?.commit ?? 0, log.checkpointMeta?.appliedIndex ?? 0);
  if (rowStatus(position, page) !== "unknown" || hasFewerEntries(page, index)) return;
  throw new CannotContinueError(
    "this replica is too far behind to compare its data with the journal",
    advice(
      "if the database has failed over or was restored since this replica last ran, its directory may be the only copy of acknowledged writes. Nothing was changed",
      [
        `in that case, save them: ${sh`cairn export --data-dir ${data} saved.db`}`,
        `move ${data} away, and start this replica again. It then rebuilds from the journal`,
      ],
    ),
  );
}

export async function resetDirectory(
  data: string,
  identity: JournalIdentity,
  why: SetAsideReason,
  { disk, clock, logger }: World,
): Promise<void> {
  const history = why === "damaged" ? await RepairHistory.read(data, disk, clock) : undefined;
  const refused = history?.refusal("copy");
  if (refused !== undefined) throw refused;
  const path = await setAside(disk, data, why);
  await history?.add("copy");
  logger.warn("moved the local data aside; rebuilding from the journal", {
    why,
    path,
    "next-step": "delete that path once the cluster is healthy",
  });
  await writeJournalFile(disk, data, identity);
}

/** An unreadable log counts as having entries. */
async function holdsEntries(data: string, { disk, digest }: World): Promise<boolean> {
  const log = await recover({ directory: logDirectory(data, ""), disk, digest, expected: undefined }).catch(
    () => undefined,
  );
  if (log === undefined) return true;
  for (const file of [...log.files, log.active, log.spare]) await file?.disk.close();
  return log.table.lastIndex > 0;
}

async function create(journal: Journal, { clock, random, digest, logger }: World): Promise<JournalIdentity> {
  for (let attempt = 0; attempt < CREATIONS_MAX; attempt++) {
    await journal.prepare();
    const identity = { clusterId: random64(random), generation: Math.trunc(clock.wall()) };
    const row = firstRow(identity.generation, 0, 0, digest);
    if (await journal.initialize({ identity, row, snapshot: undefined }, undefined)) {
      logger.info("created the journal of a new cluster", { "cluster-id": hexId(identity.clusterId) });
      return identity;
    }
    const page = await journal.read(0, 1);
    if (page !== undefined) return page.identity;
  }
  throw new JournalError("format", "the journal has rows, but its meta table is empty");
}

/** Retries `attempt` until the database responds. A configuration error aborts the start. */
async function retryUntilReachable<T>(
  { clock, random, logger }: World,
  attempt: () => Promise<T>,
): Promise<T> {
  const since = clock.now() - ASSUMED_OUTAGE_MILLIS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof JournalError)) throw error;
      if (["denied", "durability", "format"].includes(error.reason))
        throw new CannotContinueError("cannot use the journal", { error: error.message });
      logger.warn("waiting for the journal", { error: error.message });
      await sleep(clock, backoffMillis(clock.now() - since, random));
    }
  }
}

function refusal(why: string, steps: readonly string[]): CannotContinueError {
  return new CannotContinueError(
    "the data directory does not belong to this journal",
    advice(`${why}. Nothing was changed`, steps),
  );
}
