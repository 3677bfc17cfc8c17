// The part of `cairn cluster upgrade` that runs on a node: a restart with another executable. It is one command, so that
// the former executable comes back even if the driver has gone.
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { errorText } from "../../base/error-text.ts";
import { linkSync, renameSync, rmSync, syncDirectory } from "../../node/guarded/files.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { outliveTerminal } from "../host/procedure/hang-up.ts";
import { INSTALLED, install } from "../host/procedure/install.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { startSteps } from "../host/procedure/stop-and-start.ts";
import { restart } from "./lifecycle.ts";

/** It exists only until the member has served. So a run that follows a killed one still knows what to put back. */
const FORMER = `${dirname(INSTALLED)}/.former`;

export async function upgrade(procedure: Procedure): Promise<void> {
  const { applies, invocation, print } = procedure;
  const seconds = invocation.flags.durationMillis("start-timeout") / 1000;
  if (!applies) return await restart(procedure, seconds);
  outliveTerminal();
  let hasBegun = false;
  const onStep = (): void => {
    hasBegun = true;
    procedure.onStep();
  };
  if (!existsSync(FORMER)) linkSync(INSTALLED, FORMER);
  try {
    await install(invocation.flags.string("install"));
    await restart({ ...procedure, onStep }, seconds);
  } catch (error) {
    moveFormer(INSTALLED);
    if (!hasBegun) throw error;
    const outcome = await startFormer(procedure, (line) => print(line, "progress"));
    const problem = errorText(error).replace(/\. Once the cause is resolved.*/, "");
    throw new Refusal(`with the new executable, ${problem}. ${outcome}`, doctorOn(procedure.local.name));
  }
  moveFormer(`${INSTALLED}.previous`);
}

function moveFormer(to: string): void {
  renameSync(FORMER, to);
  // A rename does nothing if both are names of one file.
  rmSync(FORMER, { force: true });
  syncDirectory(dirname(to));
}

/** Returns a sentence with the outcome. */
async function startFormer(procedure: Procedure, report: Print): Promise<string> {
  const { name, service, settings } = procedure.local;
  const log = `"journalctl -u ${settings.unit}" there shows why`;
  report(`Starting ${name} with its former executable.`);
  try {
    await service!.stop(report);
    for (const { run } of startSteps(procedure)) await run(report);
    return `It has its former executable back, and serves. ${log}`;
  } catch (error) {
    return `It has its former executable back, but ${errorText(error)}. ${log}`;
  }
}
