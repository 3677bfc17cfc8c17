// Keeps the condition `restored` while the log's directory has a restore note, also across restarts.
import type { Timer } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import { namesIn } from "../directory/layout.ts";
import { restoreNotesIn } from "../directory/restore-note.ts";
import { every, type Job } from "../job.ts";
import type { Replica } from "../replica.ts";
import { EFFECTS } from "./conditions.ts";

const INTERVAL_MILLIS = 2000;

/** Sets the condition at once. The job ends it when an operator has deleted the note. */
export async function watchRestoreNote(replica: Replica, disk: Disk, directory: string): Promise<Job> {
  const { clock, conditions } = replica;
  let timer: Timer | undefined;
  const look = async (): Promise<void> => {
    // A directory that cannot be read has a condition of its own.
    const names = await namesIn(disk, directory).catch(() => undefined);
    if (names === undefined) return;
    const [note] = restoreNotesIn(names);
    const figures = note && `: its data ended at revision ${note.endedAt}, and continues at ${note.raisedTo}`;
    conditions.set("restored", figures !== undefined && EFFECTS.restored.summary + figures);
    if (note === undefined) timer?.cancel();
  };
  await look();
  return {
    start() {
      if (conditions.has("restored"))
        timer = every(clock, INTERVAL_MILLIS, look, (error) => replica.fatal(error));
    },
    stop: () => timer?.cancel(),
  };
}
