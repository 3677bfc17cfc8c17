// Runs the whole doctor on a machine whose files are in a directory.

import type { Problem } from "../causes/chains.ts";
import { diagnose } from "../causes/diagnose.ts";
import { look } from "../observe/look.ts";
import { findOnMachine } from "../observe/target.ts";
import { allFindings } from "../rules/findings/all.ts";
import { asking, lookOptions } from "./defaults.ts";

/** Nothing listens here. No process of a test may advertise it either, because the doctor sees the host's processes. */
export const CLOSED_URL = "http://127.0.0.1:1";

export async function problemsOf(root: string): Promise<readonly Problem[]> {
  const observation = await look(await findOnMachine(asking([CLOSED_URL]), root), lookOptions(100, root));
  return diagnose(observation, allFindings()).problems;
}
