// Says which data of a life is the newest true data that still exists. It uses only what the generator knows: who
// wrote what, and when. File times, ids, revisions and the contents of rows play no part.
import { type Copy, DATA, type Life } from "./life.ts";
import { type Data, dataAt, descendsFrom, endOf, keysOf, type Moment } from "./run.ts";

/** The newest whole state that is sure to be readable in a copy. A salvage may get more. */
export function readableIn(copy: Copy): Moment | undefined {
  const { run, damage } = copy;
  const isRestored = run.states[0]!.revision > 1;
  switch (damage?.kind) {
    case undefined:
    case "no-wal":
      return copy;
    case "record":
      // etcd's database has the write too.
      return run.server === "etcd" ? copy : { run, count: damage.at };
    case "no-database":
      // The WAL of a restored member lacks the restored keys.
      return isRestored ? undefined : copy;
    default:
      return undefined;
  }
}

/** The member's own WAL, if that has all the writes after a snapshot file which the damaged member lacks. */
export function logAfter(snapshot: Copy, { copies }: Life): Copy | undefined {
  const log = copies.find(({ path, machine }) => path === DATA && machine === snapshot.machine);
  if (log === undefined || snapshot.form !== "snapshot" || snapshot.damage || snapshot.run !== log.run)
    return undefined;
  const { kind, at = 0 } = log.damage ?? {};
  const reachesBack = kind === "no-database" || (kind === "purged" && at <= snapshot.count);
  return reachesBack && log.count > snapshot.count ? log : undefined;
}

/** Each copy of the operator's clusters, with the newest data that it can bring back. */
function sourcesOf(life: Life): { copy: Copy; data: Data }[] {
  return life.copies.flatMap((copy) => {
    const moment = logAfter(copy, life) ?? readableIn(copy);
    const isOwn = copy.run.role === "own" && moment !== undefined && dataAt(moment).lastWrite !== undefined;
    return isOwn ? [{ copy, data: dataAt(moment) }] : [];
  });
}

export type Truth = {
  /** The copies of which a question must list one. Empty if no data is left. */
  readonly copies: readonly Copy[];
  /** Whether the cluster may go on from this moment. */
  accepts(moment: Moment): boolean;
  /** The same, for the keys that a real restore has left. */
  acceptsKeys(keys: ReadonlyMap<string, string>): boolean;
};

/**
 * The true data is that of the last cluster, as far as any copy has it. If no write of its last run is left, the files
 * are those of a life in which that run never began. The latest data of an earlier run is then right too.
 */
export function truthOf(life: Life): Truth {
  const sources = sourcesOf(life).sort((a, b) => b.data.lastWrite!.order - a.data.lastWrite!.order);
  const end = dataAt(endOf(life.last));
  const newest = [sources[0], sources.find(({ data }) => descendsFrom(end, data.lastWrite))];
  const writes = newest.flatMap((source) => source?.data.lastWrite ?? []);
  const best = sources.filter(({ data }) => writes.includes(data.lastWrite!));
  // A salvage may go on beyond the damaged record, and then lacks the key of that record.
  const salvages = life.copies.flatMap(({ run, count, damage }) =>
    damage?.kind === "record" && run.role === "own" && best.some(({ copy }) => copy.run === run)
      ? run.states
          .slice(0, count + 1)
          .map((data) => ({ data, lost: (run.requests[damage.at] as { key: string }).key }))
      : [],
  );
  const results = [
    ...best.map(({ data }) => ({ data, lost: "" })),
    ...salvages.filter(({ data }) => writes[0] !== undefined && descendsFrom(data, writes[0])),
  ];
  return {
    copies: best.map(({ copy }) => copy),
    accepts: (moment) =>
      writes.includes(dataAt(moment).lastWrite!) || descendsFrom(dataAt(moment), writes[0]),
    acceptsKeys: (keys) =>
      results.some(({ data, lost }) => {
        const expected = keysOf(data);
        return [...expected.keys(), ...keys.keys()].every(
          (key) => key === lost || expected.get(key) === keys.get(key),
        );
      }),
  };
}
