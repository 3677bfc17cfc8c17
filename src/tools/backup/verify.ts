// Verifies a backup store without the cluster: no object is modified, and the retention window has no missing objects.
import { Catalog, HEARTBEATS_KEPT } from "./catalog.ts";
import { DamageError, isStoreError } from "./errors.ts";
import { deltaName, type FullSnapshot, RECORD_NAME, type Stored } from "./format/records.ts";
import type { Work } from "./progress.ts";
import type { Repository } from "./repository.ts";

const ATTEMPTS_MAX = 5;

/** Returns one line for each problem. */
export async function verify(
  repository: Repository,
  work: Work,
): Promise<{ catalog: Catalog; problems: string[] }> {
  let catalog = await Catalog.existing(repository);
  for (let attempt = 1; ; attempt++) {
    const problems = await allProblems(catalog, work);
    if (problems.length === 0 || attempt === ATTEMPTS_MAX) return { catalog, problems };
    // Objects that a running backup has pruned in the meantime are not missing.
    const later = await Catalog.load(repository);
    const isSame = later.nextNumber("windows") === catalog.nextNumber("windows");
    if (isSame && [...catalog.sizes.keys()].every((name) => later.sizes.has(name)))
      return { catalog, problems };
    catalog = later;
  }
}

/** Reads the retention window's deltas, but not its snapshots. Adds the names of the intact deltas to `seen`. */
export async function windowProblems(
  catalog: Catalog,
  work: Work,
  seen = new Set<string>(),
): Promise<string[]> {
  const problems = [...catalog.damage, ...catalog.missing().map((name) => `${name} is missing`)];
  const follow = async ({ timeline, revision }: Stored<FullSnapshot>, until?: number): Promise<void> => {
    const end = until ?? catalog.witnessed(timeline);
    for await (const { first } of catalog.log(timeline, revision, until)) {
      work.signal.throwIfAborted();
      work.progress(`checking the deltas of timeline ${timeline}`, first - revision, end - revision);
      seen.add(deltaName(timeline, first));
    }
  };
  for (const full of catalog.windowStarts) await follow(full).catch(noteIn(problems));
  for (const full of catalog.records.bases.filter((each) => !catalog.hasLog(each)))
    await follow(full, catalog.keptUntil(full)).catch(noteIn(problems));
  return problems;
}

async function allProblems(catalog: Catalog, work: Work): Promise<string[]> {
  const { repository, records } = catalog;
  const seen = new Set<string>();
  const problems = await windowProblems(catalog, work, seen);
  if (records.bases.length === 0) problems.push("there is no full snapshot, so nothing can be restored");
  for (const full of records.bases)
    await repository.readSnapshot(full, () => {}, work).catch(noteIn(problems));
  // The catalog has read only the newest heartbeats.
  for (const name of catalog.sizes.keys()) {
    const [, kind, number] = RECORD_NAME.exec(name) ?? [];
    if (kind !== "heartbeats" || Number(number) >= catalog.nextNumber("heartbeats") - HEARTBEATS_KEPT)
      continue;
    await repository
      .readRecord("heartbeats", Number(number))
      .catch((error: unknown) => isStoreError(error, "missing") || noteIn(problems)(error));
  }
  for (const [timeline, firsts] of catalog.deltas) {
    for (const first of firsts.filter((each) => !seen.has(deltaName(timeline, each))))
      await repository.readDelta(timeline, first).catch(noteIn(problems));
  }
  return [...new Set(problems)];
}

function noteIn(problems: string[]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof DamageError)) throw error;
    problems.push(error.message);
  };
}
