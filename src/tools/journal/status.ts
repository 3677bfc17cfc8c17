// `cairn journal status`: what the database holds, and the next step after an alarm. It needs no replica, and
// never writes.

import { humanBytes } from "../../base/go/human-bytes.ts";
import { printable } from "../../base/printable.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { PostgresJournal } from "../../node/postgres/journal.ts";
import type { JournalAlarm } from "../../ports/journal.ts";
import { readHead } from "./content.ts";
import type { Task } from "./task.ts";

export const NO_JOURNAL: string =
  "the database has no journal: check --journal-url and --journal-schema. " +
  "If it had one, stop the replicas and run cairn journal recover --data-dir DIR";

export function newestAlarm(alarms: readonly JournalAlarm[]): JournalAlarm | undefined {
  return alarms.toSorted((a, b) => b.index - a.index)[0];
}

export async function printStatus(journal: PostgresJournal, asJson: boolean, { print }: Task): Promise<void> {
  const { identity, first, last, newest, alarms } = (await readHead(journal)) ?? fail(Exit.Error, NO_JOURNAL);
  const snapshots = (await journal.snapshots.list()).map(({ id, seq, bytes }) => ({ id, seq, bytes }));
  const usage = await journal.snapshots.usage();
  const standbys = await journal.standbys();
  const isBlocked = standbys.names !== "" && standbys.connected === 0;
  const [clusterId, { generation }] = [hexId(identity.clusterId), identity];
  const tail = newest && { epoch: newest.epoch, index: newest.index, writer: hexId(newest.writer) };
  if (asJson)
    print(
      JSON.stringify({ clusterId, generation, first, last, ...tail, snapshots, ...usage, standbys, alarms }),
    );
  else {
    print(`cluster    ${clusterId}, generation ${generation}`);
    print(`rows       ${last < 0 ? "none" : `${first} to ${last}`}`);
    if (tail !== undefined)
      print(`last row   entry ${tail.index}, epoch ${tail.epoch}, writer ${tail.writer}`);
    print(
      `snapshots  ${snapshots.map(({ seq, bytes }) => `${humanBytes(bytes)} at row ${seq}`).join(", ") || "none"}`,
    );
    print(
      `on disk    ${humanBytes(usage.logBytes)} of rows, ${humanBytes(usage.snapshotBytes)} of snapshots`,
    );
    print(`standbys   ${standbys.connected} connected; synchronous_standby_names is '${standbys.names}'`);
    if (isBlocked) print("           no write can commit until a standby connects");
    if (alarms.length === 0) print("alarms     none");
    for (const { replica, index, revision, problem } of alarms)
      print(
        `alarm      ${replica} has entry ${index}, revision ${revision}: ${problem || "stopped by another replica's alarm"}`,
      );
  }
  const best = newestAlarm(alarms);
  if (best === undefined && newest !== undefined) return;
  fail(
    Exit.Error,
    `${best ? "an alarm has stopped the cluster" : "the last row is missing or damaged"}. Keep every data directory.
Start each replica that is not listed, so that it reports its state. Then stop all replicas, and run one of:
  cairn journal recover --data-dir DIR   keeps the writes of the most up-to-date replica${best ? `, so far ${printable(best.replica)}` : ""}
  cairn journal recover                  shows what is lost if the cluster continues from the database
The first command fails if the database has writes that the replica does not have.`,
  );
}
