// A recorded observation, and the reports that the doctor makes of it.
import { diagnose } from "../../../src/tools/doctor/diagnose.ts";
import { allFindings } from "../../../src/tools/doctor/findings/all.ts";
import type { Observation } from "../../../src/tools/doctor/observation.ts";
import { jsonReport } from "../../../src/tools/doctor/report/json.ts";
import { terminalReport } from "../../../src/tools/doctor/report/terminal.ts";
import type { Truth } from "./cell.ts";

export type Recorded = { readonly truth: Truth; readonly observation: Observation };

/** What `cairn doctor` would have printed into a pipe on that machine, with `--output json` and without. */
export function reportsOf(observation: Observation): { json: string; text: string } {
  const diagnosis = diagnose(observation, allFindings());
  const { node, target } = observation;
  const look = { width: 100, colours: false, all: false, here: node?.memberName, target };
  return { json: jsonReport(diagnosis, observation), text: terminalReport(diagnosis, look) };
}
