// Saves the snapshot with which an upgrade begins. It has every Secret, so only root can read it.

import { closeSync, existsSync, fsyncSync } from "node:fs";
import { dirname } from "node:path";
import { checkedSnapshot } from "../../../client/snapshot.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { writeAll } from "../../datafile/database.ts";
import { withClient } from "../../host/cluster/ask.ts";
import { probe } from "../../host/cluster/survey.ts";
import { listedOf } from "../../host/procedure/caller.ts";
import { Refusal, runPlan } from "../../host/procedure/plan.ts";
import type { Procedure } from "../../host/procedure/procedure.ts";
import { LOG_BYTES, lackOfRoom } from "../../host/procedure/room.ts";

export async function saveSnapshot(procedure: Procedure): Promise<void> {
  const { local, access, invocation } = procedure;
  const path = invocation.args[0]!;
  if (invocation.flags.bool("keep") && existsSync(path)) return;
  const { status, endpoint, failure } = await probe(listedOf(local), access);
  if (status === undefined) throw new Refusal(`${local.name} does not serve: ${failure?.text}`);
  // The member may be on the same volume, and must keep its room.
  const lack = lackOfRoom(
    { dataDirectory: path, walDirectory: "" },
    { data: 2 * status.dbSize, log: LOG_BYTES },
  );
  if (lack !== undefined)
    throw new Refusal(`${lack} for the snapshot. Free some space, or name another --snapshot-dir`);
  const run = async (): Promise<void> => {
    const part = `${path}.part`;
    guarded.createDirectories(dirname(path));
    guarded.rmSync(part, { force: true });
    const fd = guarded.openSync(part, "wx");
    try {
      await withClient(access, endpoint!, async ({ maintenance }) => {
        for await (const bytes of checkedSnapshot(maintenance.snapshot({ requireLeader: true })))
          writeAll(fd, bytes);
      });
      fsyncSync(fd);
      guarded.renameSync(part, path);
      guarded.syncDirectory(dirname(path));
    } finally {
      closeSync(fd);
      guarded.rmSync(part, { force: true });
    }
  };
  await runPlan({ steps: [{ text: `Save ${path}.`, run }], next: () => [] }, procedure);
}
