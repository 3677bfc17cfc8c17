// Advice for replicas on PostgreSQL. It never changes the membership and never deletes a directory. Commands for the
// database are in the texts, because an observation does not have its credentials.
import { troublesOf } from "../facts/journal-facts.ts";
import { nodeOf } from "../facts/node-facts.ts";
import { answers } from "../facts/path-facts.ts";
import type { Step } from "../model/finding.ts";
import type { Observation } from "../model/observation.ts";
import { disarmSteps, startStep, stopStep } from "./member-commands.ts";

export const RECOVER_STEPS: readonly Step[] = [
  { text: "keep every replica's data directory: it may have the only copy of the last writes." },
  { text: "make sure that only one PostgreSQL server is primary, and that --journal-url leads to it." },
  {
    text: "stop all replicas, and find the one that knows most: `cairn journal status --journal-url URL`, and `cairn inspect DIR` for those that it does not list.",
  },
  {
    text: "on that replica's machine, run `cairn journal recover --journal-url URL --data-dir DIR`. Only if no directory is left, follow what `cairn journal status` says about the data in the database.",
  },
  { text: "start all replicas." },
];

/** For replicas whose local copy is wrong. `names` is empty if it is not known which replicas those are. */
export function rebuildSteps(observation: Observation, names: readonly string[]): Step[] {
  if (troublesOf(observation, "stopped").length > 0) return [...RECOVER_STEPS];
  const check = { text: "go on only if `cairn journal status --journal-url URL` shows no alarm." };
  if (names.length === 0)
    return [
      check,
      {
        text: "start one more replica on an empty directory, and run the doctor again: it has the journal's data.",
      },
    ];
  const rebuild = (on: string): Step[] => {
    const node = nodeOf(observation, on);
    if (!answers(observation, on) && node?.directory?.condition === "damaged")
      return [
        startStep(observation, on, `start ${on}: it moves the damaged files aside, and loads the journal.`),
      ];
    return [
      stopStep(observation, on),
      { text: `rename ${node?.dataDirectory ?? "DATA-DIR"}/member, and keep it.`, on },
      startStep(observation, on, `start ${on}: it loads the journal.`),
    ];
  };
  return [check, ...names.flatMap(rebuild), ...disarmSteps(observation)];
}
