// Tests the commands of every finding against the same precondition checks that those commands run. It has no rule of
// its own, and never tests a command after an earlier step may have changed the state.

import { type Shell, sh } from "../../../base/shell.ts";
import { clusterOf } from "../../host/cluster/rules.ts";
import type { Caller } from "../../host/procedure/caller.ts";
import { checkRestart, checkStop } from "../../host/procedure/checks.ts";
import { startsMember, type Unmet, unmetFor, type Way } from "../../host/procedure/preconditions.ts";
import { cluster } from "../facts/cluster-facts.ts";
import { isJournal } from "../facts/journal-facts.ts";
import { nodeOf } from "../facts/node-facts.ts";
import type { Occurrence, Step } from "../finding.ts";
import type { Observation } from "../observation.ts";
import { cairnCommand } from "./member-commands.ts";

export function withCheckedSteps(observation: Observation, occurrence: Occurrence): Occurrence {
  const fix = occurrence.fix.flatMap((step, at, all): Step[] => {
    const { on, verb, stopsOnFailure } = step;
    if (on === undefined || verb === undefined) return [step];
    const earlier = all.slice(0, at).flatMap((one) => ((one.on ?? on) === on ? [one.verb] : []));
    if (earlier.some(startsMember)) return [step];
    const unmet =
      unmetOnNode(observation, on, verb) ??
      (at === 0 && !step.command?.includes(" --accept-outage")
        ? unmetInCluster(observation, on, verb)
        : undefined);
    if (unmet?.instead !== undefined)
      return switchSteps(observation, on, unmet.instead).map((one) => ({
        ...one,
        ...(stopsOnFailure && { stopsOnFailure }),
      }));
    // An earlier manual step, or another program, may already have met the precondition.
    if (unmet === undefined || earlier.includes(undefined)) return [step];
    return [{ text: `resolve this first, or the next command refuses: ${unmet.message}.`, on }, step];
  });
  const at = fix.findIndex(({ needsSpare }) => needsSpare);
  return { ...occurrence, fix: at < 0 ? fix : fix.toSpliced(at, 0, ...spareSteps(observation, fix[at]!.on)) };
}

/** Brings back the other members, if the quorum needs every one that is left. */
function spareSteps(observation: Observation, on: string | undefined): Step[] {
  const { voters, counting, spare } = cluster(observation);
  const absent = voters.filter(({ id, name }) => name !== on && !counting.some((one) => one.id === id));
  if (spare !== 0 || voters.length < 3 || absent.length === 0) return [];
  const names = absent.map(({ name, id }) => name || id).join(", ");
  return [
    {
      text: `bring ${names} back if you can, because the next step interrupts a member that the quorum needs now.`,
    },
  ];
}

export function switchSteps(observation: Observation, on: string, { preparation, words }: Way): Step[] {
  return [
    ...(preparation === undefined ? [] : [{ text: `${preparation}.`, on }]),
    {
      text: `let ${on} start with Cairn. Its data stays as it is.`,
      command: cairnCommand(observation, on, words),
      verb: "switch",
      on,
    },
  ];
}

function unmetOnNode(observation: Observation, name: string, verb: string): Unmet | undefined {
  const node = nodeOf(observation, name);
  if (node === undefined) return undefined;
  const { nextFlags: flags = node.flags, settings, obstacles: blockers = [], installation } = node;
  return unmetFor(verb, { name, flags, source: settings?.path ?? "its flags", blockers, installation });
}

function unmetInCluster(observation: Observation, on: string, verb: string): Unmet | undefined {
  const { survey = [] } = observation;
  const own = survey.find(({ name, state }) => name === on && state === "serving");
  if (own === undefined || isJournal(observation)) return undefined;
  // Only the message of a refusal is used, and not its commands.
  const line = (): { on: string; command: Shell } => ({ on, command: sh`` });
  const local = { ...own, dataDirectory: "" };
  const caller: Caller = { local, endpoints: [], gone: [], again: line, here: line, there: line };
  const found = { own, others: survey.filter((peer) => peer !== own) };
  if (verb === "restart") return checkRestart(caller, found, clusterOf(survey), []);
  return verb === "stop" ? checkStop(caller, found) : undefined;
}
