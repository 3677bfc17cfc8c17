// `cairn member clean`: deletes etcd's files from before a move, and the copies that repairs have kept. It is the only member
// command that deletes data, so it must never run unless this directory's member serves in a healthy cluster.
import { dirname } from "node:path";
import { fileCall } from "../../cli/exit.ts";
import { rmSync, syncDirectory } from "../../node/guarded/files.ts";
import { directoriesBeside } from "../host/copies/search.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { oldCopiesOf } from "../host/data-directory/old-copies.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { requireOwnDirectories } from "../host/procedure/local-checks.ts";
import { Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { checkMembers } from "./list.ts";

export async function clean(procedure: Procedure): Promise<void> {
  const { local, print } = procedure;
  if (local.peerUrls.length === 0) throw new Refusal("this node's member was not found: name its --data-dir");
  requireOwnDirectories(local, procedure.invocation.flags);
  const { superseded, linked, notes, ...kept } = fileCall("open", local.dataDirectory, () =>
    oldCopiesOf(local),
  );
  const setAside = [...kept.setAside, ...kept.later];
  const steps = [
    ...superseded.map((path) => deletion(path, "which the member's present data has replaced")),
    ...setAside.map((path) => deletion(path, "which a repair or a start has kept")),
    ...notes.map((path) =>
      deletion(path, "which makes the member report a start without some acknowledged writes"),
    ),
  ];
  const outside = [...linked, ...directoriesBeside({ ...local.settings, ...local })];
  for (const path of outside)
    print(
      `${path} has data too, and is outside the data directory. If it is an old copy that nothing uses, delete it yourself.`,
    );
  if (steps.length + outside.length === 0) print(`${local.dataDirectory} has no old copies of the data.`);
  if (steps.length > 0) {
    await checkMembers(procedure);
    await requireSoundData(procedure);
  }
  const loss = `any writes that exist only in ${setAside.join(", ")}. That data was not compared with the cluster's. If you are not sure, move it to a safe place instead.`;
  await runPlan({ steps, loss: setAside.length > 0 ? loss : undefined, next: () => [] }, procedure);
}

/** Without another sound copy, an old one may be all that is left. */
async function requireSoundData({ local }: Procedure): Promise<void> {
  const { condition, problem, use } = await inspectDirectory(local);
  const refuse = (reason: string): never => {
    throw new Refusal(`the old copies may still be needed, because ${reason}`, doctorOn(local.name));
  };
  if (use.state === "free") refuse(`no member runs on ${local.dataDirectory}`);
  // A busy directory is one that its member is writing to.
  if (condition !== "whole" && condition !== "busy")
    refuse(`${local.dataDirectory} is ${condition}${problem ? `: ${problem}` : ""}`);
}

function deletion(path: string, what: string): Step {
  const remove = (): void => {
    rmSync(path, { recursive: true, force: true });
    syncDirectory(dirname(path));
  };
  return { text: `Delete ${path}, ${what}.`, run: async () => fileCall("remove", path, remove) };
}
