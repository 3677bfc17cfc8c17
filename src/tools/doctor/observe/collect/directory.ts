// Reads the data directory of a local member into an observation.

import { existsSync } from "node:fs";
import { hexId } from "../../../../core/cluster/ids.ts";
import { REBUILDING_NAME, WAITING_NAME } from "../../../../member/damage/rebuild/set-aside.ts";
import { readRecord } from "../../../../node/guarded/files.ts";
import { logDirectory } from "../../../../storage/log/files/paths.ts";
import { readHistory } from "../../../host/copies/read-copy.ts";
import type { MemberDirectories } from "../../../host/data-directory/facts.ts";
import type { DirectoryView } from "../../model/observation.ts";

/** `directories` has the paths as this process reaches them, and `shown` the paths as the machine's operator sees them. */
export async function directoryView(
  directories: MemberDirectories,
  shown: MemberDirectories,
): Promise<DirectoryView> {
  const { facts: found, history, salvaged } = await readHistory(directories);
  const { loss, needsLaterWrites = false } = salvaged ?? {};
  const facts = {
    ...found,
    ...salvaged?.contents,
    ...shown,
    // The lost part of the log may have added members, which other files still show.
    members: found.members?.length ? found.members : (salvaged?.contents.members ?? found.members),
    users: undefined,
    data: history,
    salvage: loss && {
      needsLaterWrites,
      mayLackKeys:
        needsLaterWrites || !(loss.isOnlyEndLost ?? loss.unreadableKeys.length + loss.notes.length === 0),
    },
    waiting: waitingIn(directories),
  };
  return JSON.parse(JSON.stringify(facts, (_, value) => (typeof value === "bigint" ? hexId(value) : value)));
}

/** Undefined unless the member has set its damaged log aside, and has then waited some seconds for a leader. */
export function waitingIn({ dataDirectory, walDirectory }: MemberDirectories): DirectoryView["waiting"] {
  const directory = logDirectory(dataDirectory, walDirectory);
  if (!existsSync(`${directory}/${REBUILDING_NAME}`)) return undefined;
  try {
    const {
      why,
      command,
      "best-member": name,
      "not-compared": absent,
    } = JSON.parse(readRecord(`${directory}/${WAITING_NAME}`));
    return {
      why: String(why),
      notCompared: [...absent].map(String),
      ...(name && { best: { name, command } }),
    };
  } catch {
    return undefined;
  }
}
