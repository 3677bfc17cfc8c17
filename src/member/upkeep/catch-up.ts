// Keeps the entries that a follower still needs, so that it does not have to take a snapshot. The wait for a follower that
// does not advance is bounded.
import type { Index, MemberId } from "../../base/brand.ts";
import type { Replica } from "../replica.ts";

/** How long entries are kept for a member that does not advance. etcd keeps them as long after a snapshot. */
export const KEEP_MILLIS = 30_000;

type Host = Pick<Replica, "clock" | "engine" | "log" | "options" | "stopped">;

/**
 * Takes over the retention of the entries after `index`, which `release` ends, and moves it along with the receiver until
 * that has caught up or stopped advancing. On a link that is barely faster than the writes, catching up takes much longer
 * than the snapshot did. The log's disk budget still limits what is retained.
 */
export function keepWhileCatchingUp(replica: Host, to: MemberId, index: number, release: () => void): void {
  const { clock, engine, log, options } = replica;
  let kept = { index, release, since: clock.now() };
  const check = (goal: number): void => {
    const match = replica.stopped ? undefined : engine.progress().get(to)?.match;
    if (match === undefined || match >= goal || clock.now() - kept.since > KEEP_MILLIS) {
      kept.release();
      return;
    }
    if (match > kept.index) {
      kept.release();
      kept = { index: match, release: log.keepEntriesAfter(match as Index), since: clock.now() };
    }
    const { appliedIndex } = engine;
    clock.after(options.electionMillis, () => check(appliedIndex));
  };
  check(engine.appliedIndex);
}
